import type { PlacementNode } from "../placement.ts";
import type { Policy, Slot } from "./policy.ts";

/** Picks instances in ID order, ignoring weights. Adding or removing an instance does not restart the cycle. */
export function roundRobin<T extends PlacementNode>(): Policy<T> {
  let last = "";
  return {
    choose(available) {
      const first = available[0] as Slot<T>;
      const slot = available.find(({ instance }) => instance.id > last) ?? first;
      last = slot.instance.id;
      return slot;
    },
  };
}

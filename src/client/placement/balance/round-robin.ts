import { type PlacementNode, weightOf } from "../placement.ts";
import type { Policy, Slot } from "./policy.ts";

/** Picks instances in the pool's order, ignoring weights. Adding or removing an instance does not restart the cycle. */
export function roundRobin<T extends PlacementNode>(): Policy<T> {
  let last = "";
  /** An instance in slow start earns a fraction of a call in each cycle, and is skipped until it has a whole one. */
  const credit = new WeakMap<Slot<T>, number>();
  const partOf = (slot: Slot<T>): number => slot.weight / weightOf(slot.instance);
  return {
    ignoresLoad: true,
    choose(available) {
      // Fractions are relative to the largest, so that one cycle always finds an instance.
      const largest = available.reduce((most, slot) => Math.max(most, partOf(slot)), 0);
      for (
        let n = Math.max(
          0,
          available.findIndex(({ sortKey }) => sortKey > last),
        );
        ;
        n++
      ) {
        const slot = available[n % available.length] as Slot<T>;
        const earned = (credit.get(slot) ?? 0) + partOf(slot) / largest;
        credit.set(slot, earned % 1);
        if (earned < 1) continue;
        last = slot.sortKey;
        return slot;
      }
    },
  };
}

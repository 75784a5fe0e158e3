import type { PlacementNode } from "../placement.ts";
import type { Policy, Slot } from "./policy.ts";

/** Picks the instance with the fewest calls in flight relative to its weight. Ties go to the least recently picked. */
export function leastLoaded<T extends PlacementNode>(): Policy<T> {
  const chosenAt = new Map<Slot<T>, number>();
  let count = 0;
  return {
    choose(available) {
      let best = available[0] as Slot<T>;
      for (const slot of available) {
        const difference = (slot.calls + 1) / slot.weight - (best.calls + 1) / best.weight;
        const isOlder = (chosenAt.get(slot) ?? 0) < (chosenAt.get(best) ?? 0);
        if (difference < 0 || (difference === 0 && isOlder)) best = slot;
      }
      chosenAt.set(best, ++count);
      return best;
    },
    onRemoved(slot) {
      chosenAt.delete(slot);
    },
  };
}

import type { PlacementNode } from "../placement.ts";
import { haveEqualWeights, type Policy, type Slot, totalWeight } from "./policy.ts";

const MAX_CREDIT = 4;

/**
 * Picks the instance with the fewest calls in flight relative to its weight. Ties go to the least recently picked.
 *
 * If it is proportional and the weights differ, it
 * rotates by weight over the instances that have less than their share of the calls in flight, because the minimum of
 * load by weight would starve a small instance under light load.
 */
export function leastLoaded<T extends PlacementNode>(isProportional: boolean): Policy<T> {
  const chosenAt = new Map<Slot<T>, number>();
  let count = 0;
  /** The number of calls that each instance is owed. It is bounded, so that a busy period is not made up later. */
  const credit = new WeakMap<Slot<T>, number>();
  const creditOf = (slot: Slot<T>): number => credit.get(slot) ?? 0;

  function chooseByWeight(available: readonly Slot<T>[]): Slot<T> {
    const weights = totalWeight(available);
    const calls = available.reduce((sum, slot) => sum + slot.calls, 1);
    for (const slot of available) credit.set(slot, Math.min(MAX_CREDIT, creditOf(slot) + slot.weight / weights));
    const best = available
      .filter((slot) => slot.calls * weights < calls * slot.weight)
      .reduce((one, other) => (creditOf(other) > creditOf(one) ? other : one));
    credit.set(best, Math.max(-MAX_CREDIT, creditOf(best) - 1));
    return best;
  }

  return {
    choose(available) {
      if (isProportional && !haveEqualWeights(available)) return chooseByWeight(available);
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

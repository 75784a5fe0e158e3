import type { PlacementNode } from "../placement.ts";
import type { Policy, Slot } from "./policy.ts";

/**
 * nginx's smooth weighted round robin, which interleaves instances in proportion to their weights: weights 5, 1, 1 give
 * a a b a c a a. On each pick, every instance gains its weight in credit. The one with the most credit is chosen, and
 * the sum of the weights is subtracted from its credit.
 */
export function smoothWeighted<T extends PlacementNode>(): Policy<T> {
  const credit = new Map<Slot<T>, number>();
  return {
    ignoresLoad: true,
    choose(available) {
      let total = 0;
      let best = available[0] as Slot<T>;
      let maxCredit = Number.NEGATIVE_INFINITY;
      for (const slot of available) {
        const current = (credit.get(slot) ?? 0) + slot.weight;
        credit.set(slot, current);
        total += slot.weight;
        if (current <= maxCredit) continue;
        maxCredit = current;
        best = slot;
      }
      credit.set(best, maxCredit - total);
      return best;
    },
    onRemoved(slot) {
      credit.delete(slot);
    },
  };
}

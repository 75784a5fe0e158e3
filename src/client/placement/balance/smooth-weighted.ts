import type { PlacementNode } from "../placement.ts";
import type { Policy, Slot } from "./policy.ts";

/**
 * In turn, as often as the weights say, and not in bursts: with weights 5, 1, 1 the round is a a b a c a a. Each gains
 * its weight in credit, and who has most pays for all (nginx's smooth weighted round robin).
 */
export function smoothWeighted<T extends PlacementNode>(): Policy<T> {
  const credit = new Map<Slot<T>, number>();
  return {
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

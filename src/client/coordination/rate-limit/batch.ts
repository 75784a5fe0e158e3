/** Chooses the calls of a batch that one count admits. */

import { WithdrawnError } from "../../context/caller.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { Admission } from "./callers.ts";

/**
 * How a batch relates to the wait queue.
 *
 * - `unordered` ignores it, and each call that fits is admitted.
 * - `arriving` has no tickets, and leaves capacity for the whole queue.
 * - `queued` has its client's turn, and each call leaves capacity for its `costAhead`.
 *
 * In the last two, no call passes an earlier one of the batch.
 */
export type Order = "unordered" | "arriving" | "queued";

export interface Batch {
  readonly calls: readonly Admission[];
  readonly order: Order;
  readonly ctx: OperationContext;
}

/**
 * Returns the capacity that the batch needs to admit any call.
 * @throws WithdrawnError if all calls have given up
 */
export function neededCapacity({ calls, order }: Batch): number {
  let least = Infinity;
  for (const { caller, cost, costAhead } of calls) {
    if (caller.isDone) continue;
    if (order !== "unordered") return cost + costAhead;
    least = Math.min(least, cost);
  }
  if (least === Infinity) throw new WithdrawnError();
  return least;
}

/** @throws WithdrawnError if the calls that fitted have given up */
export function callsThatFit({ calls, order }: Batch, free: number): Admission[] {
  const chosen: Admission[] = [];
  for (const call of calls) {
    if (call.caller.isDone) continue;
    if (call.cost + call.costAhead <= free) {
      chosen.push(call);
      free -= call.cost;
    } else if (order !== "unordered") break;
  }
  if (chosen.length === 0) throw new WithdrawnError();
  return chosen;
}

/** False if a call has `timeoutMs: 0`. Such a call must race until it wins, or it would fail below the limit. */
export function canWait({ calls }: Batch): boolean {
  return calls.every(({ caller }) => caller.isDone || !caller.isNonBlocking);
}

/**
 * Suspends a task: its message leaves the queue until its earliest wait is due, and its attempt is not counted. The same
 * transaction looks for a notice that the holder has not seen, or a cancellation, and then makes the message due at once.
 */
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import { comparison, deleteOp, deletePrefixOp, isAbsent, prefixEnd, putOp } from "../../../kv/requests.ts";
import type { Delivery } from "../../queue/delivery.ts";
import type { MessageLocation } from "../../queue/sender.ts";
import { encodeLimitKey } from "../state/keys.ts";
import { delayTarget } from "../state/location.ts";
import { type Job, MAX_LISTED_WAITS, type Suspension } from "../state/record.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

interface Suspending {
  readonly suspension: Suspension;
  /** See `StepLog`. */
  readonly seenRevision: number;
  /** Whether this worker has seen a notice. Deleting a range is slow in a batch, and a resumer acts on any other notice. */
  readonly hasNotices: boolean;
}

export async function suspendTask(
  typeContext: TaskTypeContext,
  delivery: Delivery<Job>,
  { suspension, seenRevision, hasNotices }: Suspending,
  putRecord: (location: MessageLocation & Partial<Suspension>) => RequestOp,
): Promise<void> {
  const { store, keys } = typeContext;
  const { location } = delivery;
  const { id, key } = delivery.value;
  const notices = keys.notices(id);
  const compare = [isAbsent(keys.cancellation(id))];
  if (suspension.waits.some(({ kind }) => kind !== "sleep") || suspension.waits.length === MAX_LISTED_WAITS) {
    compare.push(comparison(notices, { modRevision: seenRevision + 1 }, "<", prefixEnd(notices)));
  }
  const now = store.clock.wallClock();
  const delayed = delayTarget(typeContext, { ...location, key }, suspension.dueMs);
  const due = delayTarget(typeContext, { ...location, key }, now);
  await delivery.moveOut((message) => {
    const success = [putOp(delayed.key, message), putRecord({ ...location, ...suspension })];
    const failure = [putOp(due.key, message), putRecord({ ...location, dueMs: now })];
    return [
      { type: "txn", request: { compare, success, failure } },
      ...(hasNotices ? [deletePrefixOp(notices)] : []),
      ...(key === undefined ? [] : [deleteOp(keys.slot(encodeLimitKey(key), id))]),
    ];
  }, delayed.wakeKeys);
}

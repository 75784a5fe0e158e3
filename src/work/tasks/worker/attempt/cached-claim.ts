/**
 * Decides whether a claim may continue a cached run. The store decides it: the task's attempt count must still be the one
 * that the run's suspension wrote. In every release, a start, a rewind and a continuation rewrite that key, and the end of
 * a task deletes it. So only the task's mailbox can have changed, as it can while a handler runs.
 */

import { opsOf, resultsOf } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import type { TaskKeys } from "../../format/task/keys.ts";
import { type Job, MAX_LISTED_WAITS, type Suspension } from "../../format/task/record.ts";
import type { StepLog } from "../../run/log/step-log.ts";
import { firstPageOf } from "../../store/steps/read-steps.ts";

/** What a run has left at its suspension. */
export interface Suspended {
  readonly delivery: Delivery<Job>;
  readonly log: StepLog;
  readonly waits: Suspension["waits"];
}

/** What a run needs of the store to continue. */
export interface Resumed {
  readonly record: Pick<KeyValue, "key" | "value">;
  /** The first page of the mailbox. */
  readonly mailbox: readonly KeyValue[];
}

/** Returns null if the task must be replayed. */
export async function readResumed(keys: TaskKeys, delivery: Delivery<Job>, last: Suspended): Promise<Resumed | null> {
  const { settledAt, claim, messageId } = last.delivery;
  // Revisions can repeat in a store that is restored or has failed over, which ends the session.
  const isSameHistory = delivery.claim.session === claim.session && delivery.messageId === messageId;
  if (!isSameHistory || settledAt === null || delivery.priorCountRevision !== settledAt || last.log.hasFailed)
    return null;
  const { id } = delivery.value;
  const reads = {
    record: getOp(keys.record(id)),
    cancellation: getOp(keys.cancellation(id)),
    mailbox: { type: "range", request: firstPageOf(keys.steps(id), PATHS.mailbox) },
  } as const;
  const found = resultsOf(reads, await delivery.claim.readAll(opsOf(reads)));
  const [[record], mailbox] = [found.record.kvs, found.mailbox.kvs];
  if (record === undefined || found.cancellation.kvs.length > 0) return null;
  // A timer leaves the record alone. If no message or outcome explains its change, `wake()` has asked for a replay.
  const hasResumed = ({ key, modRevision }: KeyValue): boolean =>
    settledAt < modRevision &&
    modRevision <= record.modRevision &&
    isAwaited(key.slice(keys.steps(id).length), last.waits);
  return record.modRevision === settledAt || mailbox.some(hasResumed) ? { record, mailbox } : null;
}

function isAwaited(path: string, waits: Suspension["waits"]): boolean {
  if (waits.length === MAX_LISTED_WAITS) return path !== PATHS.totals;
  return waits.some(({ kind, name, child }) =>
    kind === "receive"
      ? path.startsWith(PATHS.messages(name))
      : child !== undefined && path === PATHS.outcome(child.id),
  );
}

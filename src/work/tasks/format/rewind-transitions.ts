/**
 * The transitions of a rewind. They are the only ones in which a client that is not the holder changes a claim.
 *
 *     claimed ─interrupt─▶ unclaimed ─────────restart─────────▶ due now
 *                              └──lock──▶ locked ──unlock──▶
 *
 * The lock is a claim without a lease. Every release therefore treats the task as running: it stores messages, outcomes and
 * cancellation requests, and does nothing else. A task keeps its message ID and its slot throughout.
 */

import { deleteOp, deletePrefixOp, putOp } from "../../../client/kv/requests.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import { resetCountOp } from "../../queue/store/attempt-count.ts";
import type { Change } from "./events.ts";
import { claimKeyOf, type KeySpace, type StoredTask } from "./stage.ts";
import { JOURNAL, lockOp, type RewindLock } from "./steps/rewind-format.ts";
import { encodeOpen } from "./task/format.ts";
import type { OpenRecord } from "./task/record.ts";
import { delayTarget, queueTarget } from "./transitions.ts";

/** An unfinished task, read with its values. */
export type Unfinished = StoredTask & { readonly record: OpenRecord };

/**
 * Ends any claim without counting its attempt, and keeps the workers away until `dueMs`.
 * @param attempts the stored attempt count
 */
export function interrupt(space: KeySpace, task: Unfinished, attempts: number, dueMs: number): Change {
  const { keys, layout } = space;
  const { id, record, position } = task;
  const fence = [
    deleteOp(claimKeyOf(space, record)),
    deleteOp(keys.startTime(id)),
    resetCountOp(layout.attempts(record.messageId), Math.max(0, attempts - 1)),
    putOp(keys.interruption(id), ""),
  ];
  const next = awake(record);
  return delay(space, task, next, Math.max(dueMs, next.dueMs ?? 0), position === "claimed" ? fence : []);
}

/** Makes the task due, without its attempts, errors, checkpoint and progress. */
export function restart(space: KeySpace, task: Unfinished, now: number, others: readonly RequestOp[]): Change {
  const { keys, layout } = space;
  const { id, record, position } = task;
  const next = { ...awake(record), reason: undefined, errors: undefined, postponed: undefined };
  const writes = [
    resetCountOp(layout.attempts(record.messageId)),
    deleteOp(keys.checkpoint(id)),
    deletePrefixOp(keys.checkpointChunks(id)),
    deleteOp(keys.progress(id)),
    ...others,
  ];
  return position === "queue" || position === "limits"
    ? move(space, task, next, undefined, writes)
    : delay(space, task, next, now, writes);
}

/** The message moves to the queue, where that of every claimed task is. */
export function lock(space: KeySpace, task: Unfinished, token: ByteString): Change {
  const { id, record } = task;
  return move(space, task, awake(record), queueTarget(space, record).messageKey, [
    putOp(claimKeyOf(space, record), "rewind"),
    lockOp(space.keys, id, { phase: "staging", token }),
  ]);
}

/** Ends a rewind that is applied, or gives up one that is still staging. The task replays in both cases. */
export function unlock(space: KeySpace, task: Unfinished, { phase }: RewindLock, now: number): Change {
  const { keys } = space;
  const { id, record } = task;
  const writes = [
    deleteOp(claimKeyOf(space, record)),
    deleteOp(keys.rewinding(id)),
    deletePrefixOp(keys.steps(id) + JOURNAL),
  ];
  return phase === "applying"
    ? restart(space, task, now, writes)
    : delay(space, task, record, Math.max(now, record.dueMs ?? 0), writes);
}

/** A holder that finds waits in the record takes their due time for the present. */
function awake({ waits, ...record }: OpenRecord): OpenRecord {
  return waits === undefined ? record : { ...record, dueMs: undefined };
}

function delay(space: KeySpace, task: Unfinished, record: OpenRecord, dueMs: number, others: RequestOp[]): Change {
  const { messageKey, wakeKeys } = delayTarget(space, task.slot ? { ...record, key: undefined } : record, dueMs);
  return { ...move(space, task, task.blocked ? record : { ...record, dueMs }, messageKey, others), wakeKeys };
}

/** A task that waits for its dependencies stays where it is. */
function move(
  { keys }: KeySpace,
  { id, message, blocked, unchanged }: Unfinished,
  record: OpenRecord,
  to: ByteString | undefined,
  others: readonly RequestOp[],
): Change {
  const stays = message === undefined || blocked !== undefined || to === undefined || to === message.key;
  const moves = stays ? [] : [deleteOp(message.key), putOp(to, message.value)];
  return {
    compare: unchanged,
    success: [...moves, putOp(keys.record(id), encodeOpen(record)), ...others],
    wakeKeys: [],
  };
}

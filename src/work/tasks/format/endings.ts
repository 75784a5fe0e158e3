/**
 * The transitions that end a task, and the lists of its keys. A finished task has only these, all on one lease:
 *
 *     t/<id>            the record; holds a successful task's result and history if they are small, which saves writes
 *     r/<id>, r/<id>/   any other result, and its chunks
 *     n/<state>/<id>    any other history; these keys also index the failed and cancelled tasks
 *     n/label/…/<id>    its entries in the index of labels
 *     n/cleanup/<id>    marks a task that failed after its cancellation
 *     y/<msg>/          chunks of a failed task's large input
 *     archive/<id>/     its steps
 *     unique/…/<msg>    its entry as a former holder, or its retry permit; see `unique-marker.ts`
 */

import { hex } from "../../../client/kv/ordered-ids.ts";
import { deleteOp, deletePrefixOp, putOp } from "../../../client/kv/requests.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import { decodeLenient, encodeStored } from "../../queue/store/envelope.ts";
import { CHUNK_BYTES } from "../../storage/chunks.ts";
import { childOutcome, reportWrites } from "./child-outcome.ts";
import type { Finishing, Removal, Unreadable, Writes } from "./events.ts";
import type { KeySpace, OptionalKey, Task } from "./stage.ts";
import { discardRestoredOp } from "./steps/kept-checkpoint.ts";
import { discardOps } from "./steps/step-archive.ts";
import type { ChildOutcome } from "./steps/step-format.ts";
import { followerIdOf, noticeOp } from "./task/ending-notice.ts";
import { decodeHistory, encodeFinished, encodeHistory, knownHistory } from "./task/format.ts";
import { recountOps } from "./task/group-format.ts";
import { encodeLimitKey } from "./task/keys.ts";
import { indexOps, type TaskLabels } from "./task/labels.ts";
import { generationOf, notStoredOf, splitValue } from "./task/large-value.ts";
import {
  encodeJson,
  type FinishedRecord,
  type History,
  MAX_INLINE_BYTES,
  MAX_VALUE_BYTES,
  type OpenRecord,
  type TaskReference,
} from "./task/record.ts";
import { deleteRemainsOps, freeKeyOp, type KeyRemains } from "./unique-marker.ts";

/** What a done or cancelled task retains. A failed task retains its whole input and dependencies, because a retry needs them. */
const MAX_INPUT_BYTES = 4_096;
const MAX_DEPENDENCY_BYTES = 131_072;

/** Returns the labels in the task's record or history. */
export function labelsOf({ record, history }: Pick<Task, "record" | "history">): TaskLabels | undefined {
  return record === null ? undefined : knownHistory(record, history).labels;
}

/** Returns the deletions of all keys of an unfinished task, except its record, its steps and its labels' entries. */
export function deleteUnfinished(
  { keys, layout }: KeySpace,
  task: Task,
  record: OpenRecord,
  remains?: KeyRemains,
): RequestOp[] {
  const { id, message, blocked, holder } = task;
  const mayHave = (name: OptionalKey): boolean => holder?.mayHave[name] ?? true;
  const ops = [deleteOp(layout.attempts(record.messageId)), deleteOp(keys.cancellation(id))];
  if (message !== undefined) ops.push(deleteOp(message.key));
  if (blocked !== undefined) ops.push(deleteOp(blocked.key));
  if (record.key !== undefined) ops.push(deleteOp(keys.slot(encodeLimitKey(record.key), id)));
  if (record.unique !== undefined) ops.push(freeKeyOp(keys, id, record, record.unique, remains));
  if (mayHave("inputChunks")) ops.push(deletePrefixOp(layout.chunks(record.messageId)));
  if (mayHave("state")) ops.push(deleteOp(keys.checkpoint(id)), deleteOp(keys.progress(id)));
  if (mayHave("checkpointChunks")) ops.push(deletePrefixOp(keys.checkpointChunks(id)));
  if (mayHave("deadline")) ops.push(deleteOp(keys.queueTimeout(id)));
  if (mayHave("dependencies")) ops.push(deleteOp(keys.after(id)));
  if (mayHave("startTime")) ops.push(deleteOp(keys.startTime(id)));
  return ops;
}

/** Returns the deletions of all keys of a finished task, except its record and its labels' entries. */
export function deleteOutcome({ keys }: KeySpace, { id, history }: Task, record: FinishedRecord): RequestOp[] {
  // Only the history of a failed task describes keys that are deleted by name.
  const { chunks, stepBytes, isCancelled } = decodeHistory(record.state === "failed" ? history : undefined);
  const ops = [deleteOp(keys.history(record.state, id))];
  if (record.state !== "failed" || history === undefined || stepBytes !== undefined)
    ops.push(deletePrefixOp(keys.archive(id)));
  if (isCancelled === true) ops.push(deleteOp(keys.failedCleanup(id)));
  const { unique } = knownHistory(record, history);
  if (unique !== undefined) ops.push(...deleteRemainsOps(keys, unique));
  if (chunks !== undefined) ops.push(deletePrefixOp(keys.inputChunks(chunks.messageId)));
  if (record.state === "done" && record.apart === true) {
    ops.push(deleteOp(keys.result(id)), deletePrefixOp(`${keys.result(id)}/`));
  }
  return ops;
}

export function remove(space: KeySpace, task: Task, { parent, isUncounted }: Removal, now: number): Writes | null {
  const { keys } = space;
  const { id, record } = task;
  if (record === null) return null;
  const success = [
    deleteOp(keys.record(id)),
    ...discardOps(keys, id),
    ...indexOps(keys, id, undefined, labelsOf(task)),
  ];
  if (record.state === "open" || (record.state === "failed" && decodeHistory(task.history).after?.length))
    success.push(deletePrefixOp(keys.outcomeCopies(id)));
  if (record.state === "open") {
    const { commit } = reportWrites(parent, id, () => ({ ...childOutcome(id, null, now), isReplaceable: true }));
    if (isUncounted !== true) success.push(...recountOps(keys, id, "cancelled"));
    return { success: [...success, ...deleteUnfinished(space, task, record), ...commit] };
  }
  // A legacy task can still have these after its end.
  const leftOver = [keys.queueTimeout(id), keys.checkpoint(id), keys.progress(id), keys.after(id)];
  if (knownHistory(record, task.history).hasCheckpoint === true) success.push(discardRestoredOp(keys, id));
  return { success: [...success, ...deleteOutcome(space, task, record), ...leftOver.map((key) => deleteOp(key))] };
}

export function finish(space: KeySpace, task: Task, open: OpenRecord, event: Finishing, now: number): Writes | null {
  const { keys } = space;
  const { id, holder } = task;
  const { record, lease, archive, parent, result, effects } = event;
  if (record.state === "done" && holder === undefined) return null;
  const chunks: RequestOp[] = [];
  const putInput = (at: number, part: ByteString): number =>
    chunks.push(putOp(keys.inputChunks(open.messageId) + hex(at, 4), part, lease));
  const { finishedAt, stepBytes } = event.history;
  const isWhole = finishedAt !== undefined && stepBytes === archive?.stepBytes;
  // A history can be incomplete, but must have the labels under which the task is indexed.
  const { labels = open.labels } = event.history;
  const whole =
    isWhole && labels === event.history.labels
      ? event.history
      : { ...event.history, labels, finishedAt: finishedAt ?? now, stepBytes: archive?.stepBytes };
  let history = retained(whole, record.state === "failed", open.messageId, putInput);
  const remains = remainsOf(open, event);
  if (open.unique !== undefined && remains !== undefined) {
    const { name, isReplaceable } = open.unique;
    history = { ...history, unique: { name, isReplaceable, messageId: open.messageId } };
  }
  const success = deleteUnfinished(space, task, open, remains);
  const wakeKeys: ByteString[] = [];
  if (record.state !== "done" && event.follower !== undefined) {
    history = { ...history, follower: { type: event.follower, id: followerIdOf(event.follower, open.messageId) } };
    success.push(noticeOp(keys, id, open.messageId, record, { ...history, key: history.key ?? open.key }));
    wakeKeys.push(keys.endingMarker);
  }
  success.push(...indexOps(keys, id, labels, undefined, lease));
  success.push(...recountOps(keys, id, record.state, event.history.run !== undefined));
  // A failed task keeps them for a retry.
  if (record.state !== "failed" && history.after?.length) success.push(deletePrefixOp(keys.outcomeCopies(id)));
  const inline = record.state === "done" ? encodeFinished({ ...record, history }) : null;
  if (inline !== null && inline.length <= MAX_INLINE_BYTES) {
    success.push(putOp(keys.record(id), inline, lease));
  } else {
    success.push(putOp(keys.record(id), encodeFinished(record), lease));
    success.push(putOp(keys.history(record.state, id), encodeHistory(history), lease));
  }
  if (record.state === "failed" && history.isCancelled === true)
    success.push(putOp(keys.failedCleanup(id), "{}", lease));
  if (result !== undefined) {
    const maxBytes = notStoredOf(result) === null ? MAX_VALUE_BYTES - (effects?.bytes ?? 0) : result.length;
    const split = splitValue(keys.result(id), result, generationOf(holder?.fence ?? 0n), maxBytes);
    for (const [key, value] of split.chunks) chunks.push(putOp(key, value, lease));
    success.push(putOp(keys.result(id), split.head, lease));
  }
  // The holder knows whether the task was sent messages.
  success.push(
    ...(effects?.operations ?? []),
    ...(archive?.commit ?? (holder === undefined ? discardOps(keys, id) : [])),
  );
  chunks.push(...(archive?.chunks ?? []));
  const failure = record.state === "failed" ? event.failure : undefined;
  const { cause = history.errors?.at(-1)?.error, thrownCause } = failure ?? {};
  // A continuation appends a number to the run.
  const hasContinued = history.run?.includes("-") === true;
  const isReplaceable = (record.state === "failed" && !hasContinued && archive?.hasWorked !== true) || undefined;
  const outcome = (): ChildOutcome => ({
    ...childOutcome(id, record, now, { result, cause }),
    thrownCause,
    isReplaceable,
  });
  const report = reportWrites(parent, id, outcome, holder);
  success.push(...report.commit);
  const attempt = holder === undefined ? undefined : "deleted";
  return {
    compare: archive?.unchanged ?? [],
    success,
    wakeKeys,
    chunks,
    parentChunks: report.largeResult,
    attempt,
  };
}

function remainsOf({ unique }: OpenRecord, { record, history, archive, lease }: Finishing): KeyRemains | undefined {
  const [isFailed, hasChildren] = [record.state === "failed", archive?.hasChildren === true];
  if (unique?.until !== "finished" || !(isFailed || hasChildren)) return undefined;
  const isCancelled = record.state === "cancelled" || history.isCancelled === true;
  return { lease, isCancelled, isFailed, hasChildren, replacedBy: history.replacedBy };
}

/** The dead letter and its chunks have no lease, because they are the only copy of the input. */
export function unreadable(
  space: KeySpace,
  task: Task,
  open: OpenRecord,
  event: Unreadable,
  now: number,
): Writes | null {
  const { layout } = space;
  const { record } = event;
  const writes = finish(space, task, open, { ...event, type: "finish" }, now);
  if (writes === null || task.message === undefined || record.state !== "failed") return null;
  const { envelope, payload } = decodeLenient(task.message.key, task.message.value, open.partition);
  const dead = { reason: record.reason, at: now, attempts: record.attempts };
  const chunks = layout.chunks(open.messageId);
  const success = writes.success.filter((op) => op.type !== "deleteRange" || op.request.key !== chunks);
  success.push(putOp(layout.dead(open.messageId), encodeStored({ envelope: { ...envelope, dead }, payload })));
  return { ...writes, success };
}

/** Returns the part of a history that is kept. Calls `putChunk` for each part of a large input that is. */
export function retained(
  history: History,
  isFailed: boolean,
  messageId: ByteString,
  putChunk: (at: number, part: ByteString) => unknown,
): History {
  const { input = "", after } = history;
  if (input.length > MAX_INPUT_BYTES || byteStringOfText(input).length > MAX_INPUT_BYTES) {
    const bytes = isFailed ? byteStringOfText(input) : "";
    const count = Math.ceil(bytes.length / CHUNK_BYTES);
    for (let at = 0; at < count; at++) putChunk(at, bytes.slice(at * CHUNK_BYTES, (at + 1) * CHUNK_BYTES));
    history = { ...history, input: undefined, chunks: isFailed ? { messageId, count } : undefined };
  }
  if (isFailed) return { ...history, run: history.run ?? messageId };
  if (history.trace === undefined && history.run === undefined && after === undefined) return history;
  let bytes = 0;
  const fits = (reference: TaskReference): boolean => (bytes += encodeJson(reference).length) <= MAX_DEPENDENCY_BYTES;
  return { ...history, trace: undefined, run: undefined, after: after?.filter(fits) };
}

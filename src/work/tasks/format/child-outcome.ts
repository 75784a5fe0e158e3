/** Reports the outcome of a child to its parent's mailbox, in the transaction that ends the child. */

import { namePrefix } from "../../../client/kv/names.ts";
import { comparison, deleteOp, deletePrefixOp, isAbsent, putOp } from "../../../client/kv/requests.ts";
import { type NotStored, resultNotStored } from "../../../shared/arguments/result.ts";
import { CANNOT_BE_KEPT } from "../../../shared/arguments/survey.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { taskCancelled, taskFailed } from "./errors.ts";
import type { Change } from "./events.ts";
import type { Holder, StoredTask } from "./stage.ts";
import { lateOutcomes, packItem } from "./steps/step-archive.ts";
import { type ChildOutcome, encodeItem, PATHS } from "./steps/step-format.ts";
import { mayRunAt } from "./task/format.ts";
import { TaskKeys } from "./task/keys.ts";
import { generationOf, notStoredOf, type SplitValue, splitValue } from "./task/large-value.ts";
import { encodeJson, type FinishedRecord, type TaskReference } from "./task/record.ts";
import { libraryError, type StoredError, type TaskError } from "./task/task-error.ts";

/** Bounds the size of a parent's mailbox, which is read as a whole. */
const MAX_INLINE_BYTES = 8 << 10;

/**
 * @param record null if the child no longer exists
 * @param result the result, if the record does not hold it
 */
export function childOutcome(
  id: string,
  record: FinishedRecord | null,
  at: number,
  { result, cause }: { readonly result?: ByteString | undefined; readonly cause?: StoredError | undefined } = {},
): ChildOutcome {
  if (record?.state === "done") {
    const notStored = notStoredOf(result ?? "");
    if (notStored === null) return { at, value: result ?? encodeJson(record.result) };
    return { at, error: notStoredError(id, notStored), value: "" };
  }
  const { code, message } =
    record === null
      ? { code: "TASK_UNKNOWN", message: `the task ${id} no longer exists: it was purged, or its keepMs is too short` }
      : record.state === "failed"
        ? taskFailed(id, record.reason)
        : taskCancelled(id);
  return { at, error: libraryError({ name: "QuorateError", code, message, ...(cause && { cause }) }), value: "" };
}

export function notStoredError(id: string, notStored: NotStored): StoredError {
  const { code, message } = resultNotStored(`the result of task ${id}`, notStored);
  return libraryError({ name: "QuorateError", code, message });
}

/** Returns the problem if `notStoredError` reports a result for its contents. One that is too large stays an error. */
export function unkeptResult({ code, message }: TaskError): string | undefined {
  if (code !== "RESULT_NOT_STORED" || !message.includes(CANNOT_BE_KEPT)) return undefined;
  return /because it (.*);/s.exec(message)?.[1];
}

/** The writes that report an outcome. */
export interface Report {
  /** Must be written before `commit`, each in its own request. */
  readonly largeResult: SplitValue["chunks"];
  readonly commit: readonly RequestOp[];
}

/**
 * Returns the writes that report an outcome. Their condition is nested, so children never conflict with their parent. A
 * done or cancelled parent gets nothing. For a failed one, see `../store/steps/late-outcomes.ts`.
 * @param holder omitted if no worker holds the child
 */
export function reportWrites(
  parent: TaskReference | undefined,
  id: string,
  outcome: () => ChildOutcome,
  holder: Pick<Holder, "fence" | "hasRunBefore"> = { fence: 0n, hasRunBefore: true },
): Report {
  if (parent === undefined) return { largeResult: [], commit: [] };
  const keys = keysOf(parent);
  const root = keys.steps(parent.id);
  const { value, ...header } = outcome();
  const isLarge = value.length > MAX_INLINE_BYTES;
  // An earlier attempt may have written a result, even if this one has none.
  const resultKey = root + PATHS.largeResult(id);
  const { head, chunks } = splitValue(resultKey, value, generationOf(holder.fence));
  const mayHaveChunks = chunks.length > 0 || holder.hasRunBefore;
  const discard = [deleteOp(resultKey), ...(mayHaveChunks ? [deletePrefixOp(`${resultKey}/`)] : [])];
  const success = [
    putOp(root + PATHS.outcome(id), encodeItem({ ...header, value: isLarge ? "" : value })),
    putOp(keys.childNotice(parent.id, id), ""),
    ...(isLarge ? [] : discard),
  ];
  const request = { compare: [mayRunAt(keys.record(parent.id))], success, failure: discard };
  return { largeResult: isLarge ? [...chunks, [resultKey, head]] : [], commit: [{ type: "txn", request }] };
}

/** Moves outcomes from the mailbox of a failed task to the lease of its archive. */
export function moveOutcomes(
  keys: TaskKeys,
  { id, unchanged, recordKv }: StoredTask,
  kvs: readonly KeyValue[],
): Change {
  const success: RequestOp[] = kvs.map(({ key, value }) => {
    const path = key.slice(keys.steps(id).length);
    return putOp(lateOutcomes(keys, id) + path.slice(PATHS.outcomes.length), packItem(path, value), recordKv.lease);
  });
  // The keys that a retry is restoring must stay.
  const deletion = { compare: [isAbsent(keys.restoring(id))], success: kvs.map(({ key }) => deleteOp(key)) };
  success.push({ type: "txn", request: { ...deletion, failure: [] } });
  const compare = [...unchanged, ...kvs.map(({ key, modRevision }) => comparison(key, { modRevision }))];
  return { compare, success, wakeKeys: [] };
}

export function keysOf({ type }: Pick<TaskReference, "type">): TaskKeys {
  return new TaskKeys(namePrefix("task", type));
}

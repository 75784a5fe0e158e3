/** Reports the outcome of a child to its parent's inbox, in the transaction that ends the child. */
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { namePrefix } from "../../../kv/names.ts";
import { deleteOp, putOp } from "../../../kv/requests.ts";
import { taskCancelled, taskFailed } from "../errors.ts";
import { TaskKeys } from "../keys.ts";
import { encodeJson, type FinishedRecord, isOpenAt, type TaskReference } from "../record.ts";
import type { TaskError } from "../task-error.ts";
import { type ChildOutcome, encodeItem, PATHS } from "./format.ts";

/** Bounds the size of a parent's inbox, which is read as a whole. */
const MAX_INLINE_BYTES = 8 << 10;

/**
 * @param record null if the child no longer exists
 * @param result the result, if the record does not hold it
 */
export function childOutcome(
  id: string,
  record: FinishedRecord | null,
  at: number,
  { result, cause }: { readonly result?: ByteString | null; readonly cause?: TaskError | undefined } = {},
): ChildOutcome {
  if (record?.state === "done") return { at, value: result ?? encodeJson(record.result) };
  const { code, message } =
    record === null
      ? { code: "TASK_UNKNOWN", message: `the task ${id} no longer exists: it was purged, or its keepMs is too short` }
      : record.state === "failed"
        ? taskFailed(id, record.reason)
        : taskCancelled(id);
  return { at, error: { name: "QuorateError", code, message, ...(cause && { cause }) }, value: "" };
}

/** The writes that report an outcome. */
export interface Report {
  /** Must be written before `commit`. */
  readonly largeResult: { readonly key: ByteString; readonly value: ByteString } | null;
  readonly commit: readonly RequestOp[];
}

/**
 * Returns the writes that report an outcome. Their condition is nested, so children never conflict with their parent. A
 * finished parent gets nothing: if it is retried, it reads its children's records.
 */
export function reportWrites(parent: TaskReference | undefined, id: string, outcome: () => ChildOutcome): Report {
  if (parent === undefined) return { largeResult: null, commit: [] };
  const keys = keysOf(parent);
  const root = keys.steps(parent.id);
  const { value, ...header } = outcome();
  const isLarge = value.length > MAX_INLINE_BYTES;
  // An earlier attempt may have written a result, even if this one has none.
  const resultKey = root + PATHS.largeResult(id);
  const success = [
    putOp(root + PATHS.outcome(id), encodeItem({ ...header, value: isLarge ? "" : value })),
    putOp(keys.childNotice(parent.id, id), ""),
    ...(isLarge ? [] : [deleteOp(resultKey)]),
  ];
  const request = { compare: [isOpenAt(keys.record(parent.id))], success, failure: [deleteOp(resultKey)] };
  return { largeResult: isLarge ? { key: resultKey, value } : null, commit: [{ type: "txn", request }] };
}

export function keysOf({ type }: TaskReference): TaskKeys {
  return new TaskKeys(namePrefix("task", type));
}

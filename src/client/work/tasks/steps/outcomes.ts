/** Reports the outcome of a child to its parent's inbox, in the transaction that ends the child. */
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { namePrefix } from "../../../kv/names.ts";
import { putOp } from "../../../kv/requests.ts";
import { taskCancelled, taskFailed } from "../errors.ts";
import { TaskKeys } from "../keys.ts";
import { encodeJson, type FinishedRecord, type TaskReference } from "../record.ts";
import type { TaskError } from "../task-error.ts";
import { type ChildOutcome, encodeItem, PATHS } from "./format.ts";

/** A larger result would not fit in one request twice. */
const MAX_INLINE_BYTES = 32 << 10;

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

/**
 * Returns the writes that report an outcome. They have no conditions, so children never conflict with their parent. If
 * the parent has finished, its workers delete them (`resumer.ts`).
 */
export function reportWrites(
  parent: TaskReference | undefined,
  id: string,
  outcome: () => ChildOutcome,
): { readonly chunks: readonly RequestOp[]; readonly commit: readonly RequestOp[] } {
  if (parent === undefined) return { chunks: [], commit: [] };
  const keys = new TaskKeys(namePrefix("task", parent.type));
  const root = keys.steps(parent.id);
  const { value, ...header } = outcome();
  const isLarge = value.length > MAX_INLINE_BYTES;
  return {
    chunks: isLarge ? [putOp(root + PATHS.largeResult(id), value)] : [],
    commit: [
      putOp(root + PATHS.outcome(id), encodeItem({ ...header, value: isLarge ? "" : value })),
      putOp(keys.childNotice(parent.id, id), ""),
    ],
  };
}

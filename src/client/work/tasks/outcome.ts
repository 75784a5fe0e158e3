import type { CallOptions, Store } from "../../connection/store.ts";
import { decodeJson } from "../../kv/codec.ts";
import { rangeRequest } from "../../kv/requests.ts";
import { taskUnknown } from "./errors.ts";
import { type TaskKeys } from "./keys.ts";
import type { FinishedRecord } from "./record.ts";

/**
 * Returns a task's result from its record, or from its separate key if it is large.
 * @throws QuorateError `TASK_UNKNOWN` if the result has expired
 */
export async function readResult(
  store: Store,
  keys: TaskKeys,
  id: string,
  record: Extract<FinishedRecord, { readonly state: "done" }>,
  options?: CallOptions,
): Promise<unknown> {
  if (record.apart !== true) return record.result;
  const kv = (await store.range(rangeRequest(keys.result(id)), options)).kvs[0];
  if (kv === undefined) throw taskUnknown(id);
  return decodeJson(kv.key, kv.value);
}

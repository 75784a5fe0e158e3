import type { CallOptions, Store } from "../../connection/store.ts";
import { decodeJson } from "../../kv/codec.ts";
import { rangeRequest } from "../../kv/requests.ts";
import type { FinishedRecord } from "./completion-watcher.ts";
import { taskUnknown } from "./errors.ts";
import { type TaskKeys } from "./record.ts";

/** A result, from the record or beside it. @throws QuorateError `TASK_UNKNOWN` if it is forgotten by now */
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

/** The writes that replace a value without changing the state of a task. */

import { comparison, putOp } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp, TxnRequest } from "../../../../shared/wire/kv.ts";

/** Replaces a type's settings, unless they have changed since `previous` was read. */
export function replaceSettings(key: ByteString, previous: KeyValue | undefined, settings: ByteString): TxnRequest {
  const compare = [comparison(key, { modRevision: previous?.modRevision ?? 0 })];
  return { compare, success: [putOp(key, settings)], failure: [] };
}

/** Replaces a task's progress with another encoding of it. Only the holder of its claim may do so. */
export function replaceProgress({ key }: KeyValue, progress: ByteString): RequestOp {
  return putOp(key, progress);
}

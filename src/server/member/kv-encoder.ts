/** Lets a call replace the protobuf encoding of the KV responses that can be as large as the store. */

import type { Call } from "../../shared/grpc/call.ts";
import type { DeleteRangeResult, RangeResult, ResponseHeader, TxnResult } from "../../shared/wire/kv.ts";
import { encodeDeleteRangeResponse, encodeRangeResponse, encodeTxnResponse } from "../../shared/wire/kv-codec.ts";

/** Encodes KV responses. Each method returns the bytes to pass to the call's response callback. */
export interface KvEncoder {
  range(header: ResponseHeader, result: RangeResult): Uint8Array;
  deleteRange(header: ResponseHeader, result: DeleteRangeResult): Uint8Array;
  txn(header: ResponseHeader, result: TxnResult): Uint8Array;
}

const PROTOBUF: KvEncoder = {
  range: encodeRangeResponse,
  deleteRange: encodeDeleteRangeResponse,
  txn: encodeTxnResponse,
};

export function encoderOf(call: Call & { readonly kvEncoder?: KvEncoder }): KvEncoder {
  return call.kvEncoder ?? PROTOBUF;
}

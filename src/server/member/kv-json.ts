/**
 * Generates KV responses as JSON, lazily, from the store's immutable records. A response that waits for its client
 * holds one reference per key, and no copy of the data.
 */
import type { KeyValue, ResponseHeader, ResponseOp } from "../../shared/wire/kv.ts";

const REFERENCE_BYTES = 8;
const OP_NAMES = {
  range: "response_range",
  put: "response_put",
  deleteRange: "response_delete_range",
  txn: "response_txn",
} as const;

/** Returns the bytes of memory that `kvJsonParts` retains, excluding the records. */
export function heldBytesOf(op: ResponseOp): number {
  switch (op.type) {
    case "range":
      return op.result.kvs.length * REFERENCE_BYTES;
    case "deleteRange":
      return op.result.prevKvs.length * REFERENCE_BYTES;
    case "put":
      return REFERENCE_BYTES;
    case "txn":
      return op.result.responses.reduce((sum, nested) => sum + heldBytesOf(nested), 0);
  }
}

/** @param header null inside a transaction, where a header has only the revision */
export function* kvJsonParts(header: ResponseHeader | null, op: ResponseOp): Generator<string> {
  const ids = int64("cluster_id", header?.clusterId) + int64("member_id", header?.memberId);
  yield `{"header":${object(ids + int64("revision", op.revision) + int64("raft_term", header?.raftTerm))}`;
  switch (op.type) {
    case "range":
      yield* keyValues("kvs", op.result.kvs, op.result.keysOnly);
      yield (op.result.more ? ',"more":true' : "") + int64("count", op.result.count);
      break;
    case "deleteRange":
      yield int64("deleted", op.result.deleted);
      yield* keyValues("prev_kvs", op.result.prevKvs, false);
      break;
    case "put":
      if (op.result.prevKv !== null) yield `,"prev_kv":${keyValue(op.result.prevKv, false)}`;
      break;
    case "txn":
      if (op.result.succeeded) yield ',"succeeded":true';
      yield* responses(op.result.responses);
      break;
  }
  yield "}";
}

function* responses(ops: readonly ResponseOp[]): Generator<string> {
  let separator = ',"responses":[';
  for (const op of ops) {
    yield `${separator}{"${OP_NAMES[op.type]}":`;
    yield* kvJsonParts(null, op);
    separator = "},";
  }
  if (ops.length > 0) yield "}]";
}

function* keyValues(name: string, kvs: readonly KeyValue[], keysOnly: boolean): Generator<string> {
  let separator = `,"${name}":[`;
  for (const kv of kvs) {
    yield separator + keyValue(kv, keysOnly);
    separator = ",";
  }
  if (kvs.length > 0) yield "]";
}

function keyValue(kv: KeyValue, keysOnly: boolean): string {
  return `{"key":"${btoa(kv.key)}"${
    int64("create_revision", kv.createRevision) +
    int64("mod_revision", kv.modRevision) +
    int64("version", kv.version) +
    (keysOnly || kv.value === "" ? "" : `,"value":"${btoa(kv.value)}"`) +
    int64("lease", kv.lease)
  }}`;
}

/** Formats an integer field with a leading comma. Returns an empty string for zero. */
function int64(name: string, value: number | bigint | undefined): string {
  return value ? `,"${name}":"${value}"` : "";
}

function object(fields: string): string {
  return `{${fields.slice(1)}}`;
}

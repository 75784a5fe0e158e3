/** Test helpers for a keyspace. A failed command throws the error that a client would receive. */
import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResult,
  KeyValue,
  PutRequest,
  PutResult,
  RangeRequest,
  RangeResult,
  RequestOp,
  TxnRequest,
  TxnResult,
} from "../../../shared/wire/kv.ts";
import { NO_RANGE } from "../../../shared/wire/request-codec.ts";
import { type Command, encodeCommand } from "../command.ts";
import { type CommandResult, Keyspace, KeyspaceLoader } from "../keyspace.ts";
import type { KeyspaceHash, KeyspaceImage } from "../snapshot-writer.ts";

export const DEFAULT_PUT: PutRequest = {
  key: "k",
  value: "",
  lease: 0n,
  prevKv: false,
  ignoreValue: false,
  ignoreLease: false,
};
const DEFAULT_DELETE: DeleteRangeRequest = { key: "k", rangeEnd: "", prevKv: false };
export const EMPTY_TXN: TxnRequest = { compare: [], success: [], failure: [] };
export const DEFAULT_COMPARE: Compare = {
  result: 0,
  target: 0,
  key: "k",
  rangeEnd: "",
  version: 0,
  createRevision: 0,
  modRevision: 0,
  value: "",
  lease: 0n,
};

export function putOp(request: Partial<PutRequest>): RequestOp {
  return { type: "put", request: { ...DEFAULT_PUT, ...request } };
}

export function deleteOp(request: Partial<DeleteRangeRequest>): RequestOp {
  return { type: "deleteRange", request: { ...DEFAULT_DELETE, ...request } };
}

export function rangeOp(request: Partial<RangeRequest>): RequestOp {
  return { type: "range", request: { ...NO_RANGE, key: "k", ...request } };
}

export function txnOp(request: Partial<TxnRequest>): RequestOp {
  return { type: "txn", request: { ...EMPTY_TXN, ...request } };
}

/** Returns only the client-visible fields of a record. */
export function plain({ key, createRevision, modRevision, version, value, lease }: KeyValue): KeyValue {
  return { key, createRevision, modRevision, version, value, lease };
}

/** Returns the code of the error that `run` throws, or "ok" if it does not throw. */
export function codeOf(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    return (error as { code?: string }).code ?? String(error);
  }
  return "ok";
}

/** Computes an image's hash synchronously. */
export function hashOf(image: KeyspaceImage, revision = 0): KeyspaceHash {
  const slices = image.hash(revision);
  for (;;) {
    const slice = slices.next();
    if (slice.done) return slice.value;
  }
}

/** Encodes an image as a snapshot in one buffer. */
export function bytesOf(image: KeyspaceImage, chunkBytes: number = 1 << 16): Uint8Array {
  const chunks: Uint8Array[] = [];
  for (const chunk of image.chunks(chunkBytes)) chunks.push(new Uint8Array(chunk));
  const bytes = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, offset);
    offset += chunk.length;
  }
  return bytes;
}

/** Loads a snapshot in chunks of a given size. */
export function loadSnapshot(bytes: Uint8Array, chunkBytes: number = bytes.length): Keyspace {
  const loader = new KeyspaceLoader();
  for (let offset = 0; offset < bytes.length; offset += chunkBytes)
    loader.push(bytes.subarray(offset, offset + chunkBytes));
  return loader.finish();
}

export class Driver {
  readonly keyspace: Keyspace;

  constructor(keyspace: Keyspace = new Keyspace()) {
    this.keyspace = keyspace;
  }

  apply(command: Command): CommandResult {
    const result = this.keyspace.apply(encodeCommand(command));
    if (result.type === "error") throw result.error;
    return result;
  }

  put(key: string, value = "", overrides: Partial<PutRequest> = {}): PutResult {
    const result = this.apply({ type: "put", request: { ...DEFAULT_PUT, key, value, ...overrides } });
    return result.type === "put" ? result.result : unexpected(result);
  }

  delete(key: string, overrides: Partial<DeleteRangeRequest> = {}): DeleteRangeResult {
    const result = this.apply({ type: "deleteRange", request: { ...DEFAULT_DELETE, key, ...overrides } });
    return result.type === "deleteRange" ? result.result : unexpected(result);
  }

  txn(request: Partial<TxnRequest>): TxnResult {
    const result = this.apply({ type: "txn", request: { ...EMPTY_TXN, ...request } });
    return result.type === "txn" ? result.result : unexpected(result);
  }

  compact(revision: number): void {
    this.apply({ type: "compact", revision });
  }

  grant(id: bigint, ttl = 60): number {
    const result = this.apply({ type: "leaseGrant", id, ttl });
    return result.type === "leaseGrant" ? result.ttl : unexpected(result);
  }

  revoke(id: bigint): void {
    this.apply({ type: "leaseRevoke", id });
  }

  range(request: Partial<RangeRequest>): RangeResult {
    return this.keyspace.range({ ...NO_RANGE, key: "\0", rangeEnd: "\0", ...request });
  }

  /** Returns the keys of a range, in result order. */
  keys(request: Partial<RangeRequest> = {}): string[] {
    return this.range(request).kvs.map(({ key }) => key);
  }

  get(key: string, revision = 0): KeyValue | null {
    const [kv] = this.range({ key, rangeEnd: "", revision }).kvs;
    return kv === undefined ? null : plain(kv);
  }

  /**
   * Formats the changes from a revision onwards as "key@revision". "!" after the key marks a deletion, and "<value"
   * gives the previous value if it is readable.
   */
  changesFrom(from: number): string[] {
    const changes: string[] = [];
    this.keyspace.forEachChange(from, (record) => {
      const previous = this.keyspace.previous(record);
      const before = previous === null ? "" : `<${previous.value}`;
      changes.push(`${record.key}${record.deleted ? "!" : ""}@${record.modRevision}${before}`);
      return true;
    });
    return changes;
  }
}

function unexpected(result: CommandResult): never {
  throw new Error(`a result of type ${result.type} was not expected`);
}

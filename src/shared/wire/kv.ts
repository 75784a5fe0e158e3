/**
 * In-memory types for the messages of etcd's KV and Watch services.
 *
 * Keys and values are *byte strings*: JavaScript strings with one character (0 to 255) per byte. V8 stores them with
 * one byte per character, compares them with `<` in byte order, hashes them natively and frees them individually. A
 * `Uint8Array` costs 100 more bytes and retains its whole buffer. `byte-string.ts` has the conversions.
 *
 * Revisions, versions and counts are numbers, which decoding checks to be below 2^53. Lease IDs are signed 64-bit
 * bigints. `proto/` defines the field names and numbers, and `kv-codec.ts` has the codecs.
 */

/** A string with one character (U+0000 to U+00FF) per byte. */
export type ByteString = string;

/** A lease ID: a signed 64-bit integer. `0n` means no lease. */
export type LeaseId = bigint;

/** One version of a key, with its value and metadata. */
export interface KeyValue {
  readonly key: ByteString;
  /** Revision at which the key was last created; 0 in a delete event. */
  readonly createRevision: number;
  /** Revision at which the key was last modified. */
  readonly modRevision: number;
  /** Starts at 1 and increases with each put; 0 in a delete event. */
  readonly version: number;
  readonly value: ByteString;
  readonly lease: LeaseId;
}

/** Sort direction of a range result. */
export const SortOrder = { none: 0, ascend: 1, descend: 2 } as const;
/** Sort direction of a range result. */
export type SortOrder = (typeof SortOrder)[keyof typeof SortOrder];

/** The field that a range result is sorted by. */
export const SortTarget = { key: 0, version: 1, create: 2, mod: 3, value: 4 } as const;
/** The field that a range result is sorted by. */
export type SortTarget = (typeof SortTarget)[keyof typeof SortTarget];

/** A request to read a key or a range of keys. */
export interface RangeRequest {
  readonly key: ByteString;
  /** Exclusive end of the range. `""` selects only `key`; `"\0"` selects all keys from `key` on. */
  readonly rangeEnd: ByteString;
  /** Maximum number of keys to return. 0 means no limit. */
  readonly limit: number;
  /** Revision to read at. 0 or less means the current revision. */
  readonly revision: number;
  /** A `SortOrder` value. The server rejects unknown values. */
  readonly sortOrder: number;
  /** A `SortTarget` value. */
  readonly sortTarget: number;
  /** Reads the member's local state, which may be stale, without contacting the leader. */
  readonly serializable: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  /**
   * Lets a store that counts by scanning, such as PostgreSQL, stop at this many keys and report that as `count`. Use 0 if
   * `count` is not needed. It is not sent to a cluster, whose counts are always exact. Default on PostgreSQL:
   * with a `limit`, 1,000 or just above the limit.
   */
  readonly maxCount?: number;
  /**
   * Lets the store leave out keys without a lease, which PostgreSQL can skip without visiting them. The caller must still
   * expect such keys, and `count` includes them. It is not sent to a cluster.
   */
  readonly leasedOnly?: boolean;
  /**
   * Inclusive lower bound on the mod revision of the returned keys. All four `min` and `max` bounds are inclusive, and
   * 0 disables a bound.
   */
  readonly minModRevision: number;
  readonly maxModRevision: number;
  readonly minCreateRevision: number;
  readonly maxCreateRevision: number;
}

/** A request to write a key. */
export interface PutRequest {
  readonly key: ByteString;
  readonly value: ByteString;
  readonly lease: LeaseId;
  /** Returns the previous version of the key. */
  readonly prevKv: boolean;
  /** Keeps the key's current value. */
  readonly ignoreValue: boolean;
  /** Keeps the key's current lease. */
  readonly ignoreLease: boolean;
}

/** A request to delete a key or a range of keys. */
export interface DeleteRangeRequest {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
  readonly prevKv: boolean;
}

/** The operator of a comparison. */
export const CompareResult = { equal: 0, greater: 1, less: 2, notEqual: 3 } as const;
/** The operator of a comparison. */
export type CompareResult = (typeof CompareResult)[keyof typeof CompareResult];

/** The field of a key that a comparison tests. */
export const CompareTarget = { version: 0, create: 1, mod: 2, value: 3, lease: 4 } as const;
/** The field of a key that a comparison tests. */
export type CompareTarget = (typeof CompareTarget)[keyof typeof CompareTarget];

/** A condition of a transaction. */
export interface Compare {
  /** A `CompareResult` value. Decoding preserves unknown values. */
  readonly result: number;
  /** A `CompareTarget` value. It selects which operand field is used; the others are zero or empty. */
  readonly target: number;
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
  /** Lets the store treat the keys of a range that have no lease as passing. It is not sent to a cluster. */
  readonly leasedOnly?: boolean;
  /** The operand when `target` is `CompareTarget.version`. */
  readonly version: number;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly value: ByteString;
  readonly lease: LeaseId;
}

/** One operation of a transaction, possibly a nested transaction. */
export type RequestOp =
  | { readonly type: "range"; readonly request: RangeRequest }
  | { readonly type: "put"; readonly request: PutRequest }
  | { readonly type: "deleteRange"; readonly request: DeleteRangeRequest }
  | { readonly type: "txn"; readonly request: TxnRequest }
  /** An empty operation, which etcd rejects with "key not found". */
  | { readonly type: "empty" };

/** An atomic transaction: runs `success` if every comparison holds, and `failure` otherwise. */
export interface TxnRequest {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
  /**
   * @internal States that the keys that `success` itself puts are absent if the comparisons hold, so that PostgreSQL need
   * not look them up. It fails the request if one exists. It is not sent to a cluster.
   */
  readonly putsNewKeys?: boolean;
}

export interface CompactionRequest {
  readonly revision: number;
  readonly physical: boolean;
}

/** Metadata included in every response. */
export interface ResponseHeader {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly revision: number;
  readonly raftTerm: number;
}

/** The result of a range request, without the response header. */
export interface RangeResult {
  readonly kvs: readonly KeyValue[];
  /** Whether `limit` left out further keys. */
  readonly more: boolean;
  readonly count: number;
  /** Whether values are omitted when `kvs` is encoded. */
  readonly keysOnly: boolean;
}

/** The result of a put. */
export interface PutResult {
  readonly prevKv: KeyValue | null;
}

/** The result of a delete. */
export interface DeleteRangeResult {
  readonly deleted: number;
  readonly prevKvs: readonly KeyValue[];
}

/** The result of a transaction: whether its comparisons held, and the result of each operation that ran. */
export interface TxnResult {
  readonly succeeded: boolean;
  readonly responses: readonly ResponseOp[];
}

/**
 * The result of one operation in a transaction. `revision` comes from the nested response header: etcd sets it for
 * ranges, puts and deletes, and leaves it 0 for a nested transaction.
 */
export type ResponseOp =
  | { readonly type: "range"; readonly revision: number; readonly result: RangeResult }
  | { readonly type: "put"; readonly revision: number; readonly result: PutResult }
  | { readonly type: "deleteRange"; readonly revision: number; readonly result: DeleteRangeResult }
  | { readonly type: "txn"; readonly revision: number; readonly result: TxnResult };

/** A change delivered to a watcher. For a delete, `kv` contains only the key and the revision of the delete. */
export interface WatchEvent {
  readonly type: "put" | "delete";
  readonly kv: KeyValue;
  readonly prevKv: KeyValue | null;
}

export interface WatchResponse {
  readonly header: ResponseHeader;
  readonly watchId: number;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly compactRevision: number;
  readonly cancelReason: string;
  readonly fragment: boolean;
  readonly events: readonly WatchEvent[];
}

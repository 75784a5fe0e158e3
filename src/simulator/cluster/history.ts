/**
 * Types for the two inputs that checkers compare: the history that the simulated clients observed, and the reference
 * history derived from the committed log.
 *
 * Times are in milliseconds of virtual time, without any clock drift. Events at the same time are ordered by `order`, a
 * single sequence that numbers the invocations, responses and watch messages of all clients.
 */
import type { MemberId } from "../../environment.ts";
import type {
  ByteString,
  DeleteRangeRequest,
  DeleteRangeResult,
  LeaseId,
  PutRequest,
  PutResult,
  RangeRequest,
  RangeResult,
  TxnRequest,
  TxnResult,
  WatchEvent,
} from "../../shared/wire/kv.ts";

/** The virtual time and sequence number of an event. `order` is unique and increases with time. */
export interface EventTime {
  readonly at: number;
  readonly order: number;
}

export type ClientRequest =
  | { readonly type: "range"; readonly request: RangeRequest }
  | { readonly type: "put"; readonly request: PutRequest }
  | { readonly type: "deleteRange"; readonly request: DeleteRangeRequest }
  | { readonly type: "txn"; readonly request: TxnRequest }
  | { readonly type: "compact"; readonly revision: number }
  | { readonly type: "leaseGrant"; readonly id: LeaseId; readonly ttl: number }
  | { readonly type: "leaseRevoke"; readonly id: LeaseId }
  | { readonly type: "leaseKeepAlive"; readonly id: LeaseId };

export type ClientResult =
  | { readonly type: "range"; readonly result: RangeResult }
  | { readonly type: "put"; readonly result: PutResult }
  | { readonly type: "deleteRange"; readonly result: DeleteRangeResult }
  | { readonly type: "txn"; readonly result: TxnResult }
  | { readonly type: "compact" }
  /** `ttl` is the granted TTL in seconds. */
  | { readonly type: "leaseGrant"; readonly ttl: number }
  | { readonly type: "leaseRevoke" }
  /** `ttl` is in seconds. 0 means that the lease no longer exists. */
  | { readonly type: "leaseKeepAlive"; readonly ttl: number };

export type Outcome =
  /** The call succeeded. `revision` comes from the response header. */
  | { readonly type: "succeeded"; readonly revision: number; readonly result: ClientResult }
  /** The call failed with an error that guarantees that it had no effect. `code` is the gRPC status. */
  | { readonly type: "refused"; readonly code: number; readonly message: string }
  /** The call timed out, was abandoned or lost its connection. It may have taken effect, and may still do so. */
  | { readonly type: "unknown"; readonly message: string };

/** A call made by a client. Each client has at most one call in flight. */
export interface Call {
  /**
   * Unique, starting at 1. Every value that the call writes contains `#<id>#`, so no two calls write the same value.
   */
  readonly id: number;
  readonly client: number;
  /** The ID of the member that was called, or 0 if the member has not joined yet and so has no ID. */
  member: MemberId;
  /**
   * The incarnation of the member's process that received the call, or 0 if none did. A restarted process may have
   * applied fewer entries than the previous incarnation had.
   */
  incarnation: number;
  readonly request: ClientRequest;
  readonly invoked: EventTime;
  /** Null while the call is in flight. A call still in flight when the run ends has an unknown outcome. */
  returned: EventTime | null;
  outcome: Outcome | null;
}

/** A message that a client received on a watch. */
export type WatchMessage =
  /** In every message type, `revision` comes from the response header. */
  | { readonly type: "created"; readonly timestamp: EventTime; readonly revision: number }
  | {
      readonly type: "events";
      readonly timestamp: EventTime;
      readonly revision: number;
      /** True if the next message continues this one with more events of the same revisions. */
      readonly fragment: boolean;
      readonly events: readonly WatchEvent[];
    }
  | { readonly type: "progress"; readonly timestamp: EventTime; readonly revision: number }
  | {
      readonly type: "canceled";
      readonly timestamp: EventTime;
      readonly revision: number;
      readonly compactRevision: number;
      readonly reason: string;
    };

/** A watch from its creation to the end of its stream. A watch that resumes on another stream gets a new record. */
export interface WatchRecord {
  readonly client: number;
  readonly member: MemberId;
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
  /** 0 means that the watch receives only changes made after its creation. */
  readonly startRevision: number;
  readonly prevKv: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly messages: WatchMessage[];
  /** Why the stream ended, if it did. */
  ended: string | null;
}

/** A write to an external resource that rejects any fencing token lower than the highest it has seen. */
export interface GuardedWrite {
  readonly lock: string;
  readonly client: number;
  /** The fencing token, which is the create revision of the lock key. */
  readonly fence: number;
  readonly timestamp: EventTime;
  readonly accepted: boolean;
}

export interface History {
  readonly calls: readonly Call[];
  readonly watches: readonly WatchRecord[];
  readonly guardedWrites: readonly GuardedWrite[];
  /** The maximum drift of a member's clock in either direction, as a fraction of elapsed virtual time. */
  readonly clockDrift: number;
}

/** The changes made by one revision. */
export interface CommittedChange {
  readonly revision: number;
  /** The events in operation order. `prevKv` is set if the key had a previous version. */
  readonly events: readonly WatchEvent[];
  /** Position in the log. */
  readonly index: number;
  /** When the first member reported the entry as committed. */
  readonly committed: EventTime;
  /** The lease whose revocation or expiry caused the change, or null for a client write. */
  readonly revokedLease: LeaseId | null;
}

export interface CommittedLease {
  readonly id: LeaseId;
  /** The TTL in seconds. */
  readonly ttl: number;
  readonly granted: EventTime;
  /** Null if the lease still existed at the end of the run. */
  readonly revoked: EventTime | null;
  /** The store's revision right after the lease was revoked. */
  readonly revokedRevision: number | null;
}

/** The authoritative history of the cluster, obtained by applying the committed log to a separate keyspace. */
export interface ReferenceHistory {
  /** `changes[i]` is revision i + 2, because an empty store is at revision 1. */
  readonly changes: readonly CommittedChange[];
  readonly leases: readonly CommittedLease[];
  readonly compactions: readonly { readonly revision: number; readonly committed: EventTime }[];
}

export interface Violation {
  /** The checker's name. */
  readonly property: string;
  /** A one-sentence summary, followed by lines of detail. */
  readonly message: string;
}

export interface HistoryChecker {
  readonly name: string;
  /** The paper or document that defines the property. */
  readonly source: string;
  check(history: History, reference: ReferenceHistory): Violation | null;
}

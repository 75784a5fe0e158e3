/**
 * The Paxos messages and their wire format (little endian). `codec.ts` encodes and decodes them.
 *
 *     message      = version u8 (1) | type u8 | flags u8 | sender flags u8 | priority i32 | incarnation u32
 *                    | phase 2 size u16 | round u64 | body
 *     sender flags = 1: sender is untrusted | 2: sender's disk is stalled
 *
 *      1 accept             session u32 | first slot u64 | decided u64 | count u32
 *                           | count x (kind u8 | epoch u64 | length u32) | the entries' data, concatenated
 *      2 accepted           session u32 | last contiguous u64
 *      3 heartbeat          session u32 | to incarnation u32 | heartbeat seq u64 | sent at f64 | decided u64
 *                                                                    flags 1: wants response | 2: trusted again
 *      4 heartbeatResponse  session u32 | heartbeat seq u64 | sent at f64 | lease duration ms u32
 *                           | last contiguous u64 | first after gap u64
 *      5 preVote            first slot u64
 *      6 preVoteResponse    requested round u64                              flags 1: granted
 *      7 prepare            first slot u64                                   flags 1: transfer
 *      8 promise            first slot u64 | decided u64 | reply seq u32 | part index u32 | part count u32
 *                           | part first slot u64 | count u32
 *                           | count x (kind u8 | epoch u64 | round u64 | length u32) | data
 *      9 nack               requested round u64
 *     10 timeoutNow         -
 *     11 readRequest        token u64
 *     12 readResponse       token u64 | index u64                            flags 1: ok
 *
 * The ballot of an accept, heartbeat or prepare consists of the round in the header and the sender as proposer. In an
 * accepted, heartbeatResponse or promise, the proposer is the receiver.
 */
import type { Entry } from "../engine.ts";

/** The header fields that describe the sender of every message. */
export interface Envelope {
  /** The sender's current round (ballot number). */
  readonly round: number;
  /** A random nonzero number chosen at startup, which lets peers detect that the sender has restarted. */
  readonly incarnation: number;
  /** The sender's `EngineOptions.priority`. */
  readonly priority: number;
  /** True if the sender may have lost data that it acknowledged. It then does not count towards a quorum. */
  readonly untrusted: boolean;
  /** True if the sender's disk is stalled. */
  readonly stalled: boolean;
  /** The sender's phase 2 quorum size, or 0 for a majority (quorums.ts). The receiver drops a mismatching message. */
  readonly phase2: number;
}

/** Phase 2 request: asks the receiver to accept values for consecutive slots in the sender's round. */
export interface Accept {
  readonly type: "accept";
  /**
   * The leader's replication session with this peer. Incremented whenever the leader detects that the peer has
   * restarted.
   */
  readonly session: number;
  /** The slot of the first entry. Set even if `entries` is empty. */
  readonly firstSlot: number;
  /** All slots up to this one are decided, with the values that this round's leader holds. */
  readonly decided: number;
  readonly entries: readonly Entry[];
}

/** Phase 2 response. It also acknowledges a snapshot, with session 0. */
export interface AcceptedMessage {
  readonly type: "accepted";
  readonly session: number;
  /** All slots up to this one are durable on the sender, and are decided or accepted in this round. */
  readonly lastContiguous: number;
}

export interface Heartbeat {
  readonly type: "heartbeat";
  readonly session: number;
  /** The receiver's incarnation as known to the leader, or 0 if it is not known yet. */
  readonly toIncarnation: number;
  /** The leader's `heartbeatRound` counter, echoed in the response. It is unrelated to the Paxos round. */
  readonly heartbeatSeq: number;
  /** The send time on the leader's clock. The response echoes it, so that the lease is measured from the send time. */
  readonly sentAt: number;
  /** As in `Accept`. */
  readonly decided: number;
  /** False if the heartbeat only announces the decided index. */
  readonly wantsResponse: boolean;
  /** Tells an untrusted receiver, in incarnation `toIncarnation`, that it has recovered and is trusted again. */
  readonly trusted: boolean;
}

/** Echoes the `session`, `heartbeatSeq` and `sentAt` of a heartbeat, and reports which slots the sender holds. */
export interface HeartbeatResponse {
  readonly type: "heartbeatResponse";
  readonly session: number;
  readonly heartbeatSeq: number;
  readonly sentAt: number;
  /**
   * The sender will not help elect another leader for this many ms after receiving the heartbeat. 0 means no lease
   * promise.
   */
  readonly leaseDurationMs: number;
  /**
   * As in `AcceptedMessage`, but not necessarily durable. It guides retransmission and does not count towards a quorum.
   */
  readonly lastContiguous: number;
  /**
   * The first slot after `lastContiguous` that was accepted in this round, or 0 if there is none. It marks the end of a
   * gap.
   */
  readonly firstAfterGap: number;
}

/**
 * Phase 1 request: asks the receiver to reject lower rounds and to report what it has accepted from slot `firstSlot`
 * onwards.
 */
export interface Prepare {
  readonly type: "prepare";
  readonly firstSlot: number;
  /** True if the leader requested this election (leadership transfer). */
  readonly transfer: boolean;
}

/** The content of one slot, as an acceptor reports it in a promise. */
export interface ReportedSlot {
  readonly entry: Entry;
  /** The round in which the value was accepted, or 0 for a hole or a decided slot. */
  readonly round: number;
}

/** One part of the response to a prepare. The promise counts once all parts of the same reply have arrived. */
export interface PromiseMessage {
  readonly type: "promise";
  /** The `firstSlot` of the prepare. */
  readonly firstSlot: number;
  /** The sender's decided index: all slots up to this one are decided. */
  readonly decided: number;
  /**
   * Sequence number of the reply within the sender's incarnation and round. Parts of different replies cannot be
   * combined.
   */
  readonly replySeq: number;
  /** The index of this part, from 0 to `partCount` - 1. */
  readonly partIndex: number;
  readonly partCount: number;
  /** The slot number of the first element of `slots`. */
  readonly partFirstSlot: number;
  readonly slots: readonly ReportedSlot[];
}

export type Message =
  | Accept
  | AcceptedMessage
  | Heartbeat
  | HeartbeatResponse
  /** Pre-vote: asks whether the receiver would promise the sender's next round, for slot `firstSlot` onwards. */
  | { readonly type: "preVote"; readonly firstSlot: number }
  | { readonly type: "preVoteResponse"; readonly requestedRound: number; readonly granted: boolean }
  | Prepare
  | PromiseMessage
  /** Rejects round `requestedRound`. The sender's own round is in the envelope. */
  | { readonly type: "nack"; readonly requestedRound: number }
  /** Leadership transfer: asks the receiver to start phase 1 immediately. */
  | { readonly type: "timeoutNow" }
  /** Asks the leader for a read index. The response echoes `token`. */
  | { readonly type: "readRequest"; readonly token: number }
  | { readonly type: "readResponse"; readonly token: number; readonly index: number; readonly ok: boolean };

export const typeNumbers: { readonly [T in Message["type"]]: number } = {
  accept: 1,
  accepted: 2,
  heartbeat: 3,
  heartbeatResponse: 4,
  preVote: 5,
  preVoteResponse: 6,
  prepare: 7,
  promise: 8,
  nack: 9,
  timeoutNow: 10,
  readRequest: 11,
  readResponse: 12,
};

/** Bytes before the body. */
export const headerSize = 22;

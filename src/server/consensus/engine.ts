/**
 * The interface of a consensus protocol: a pure state machine that maintains one replicated log.
 *
 * Raft, Multi-Paxos and Zab implement it, and higher layers do not depend on which one is running. An engine never
 * reads a clock or an entropy source, never waits, and does no IO. It receives the time with every step and a seed at
 * creation, and returns the work to be done as data (`Effects`). Its owner, the replica (`server/replica/`), performs
 * the effects and reports the results as further inputs.
 *
 * Two rules prevent the loss of acknowledged writes:
 * - Every disk write has a number, and a message that depends on a write carries that number (`requiredWrite`). Writes
 *   complete in order, so "durable up to n" identifies exactly what is on disk, even if a log index was overwritten
 *   several times.
 * - Entries are emitted as `committed` only once they are durable on a quorum.
 */
import type { MemberId } from "../../environment.ts";
import type { Membership, MembershipChange } from "./membership.ts";

/**
 * A log position, ordered by epoch and then index: Raft's (term, index), Paxos's (ballot, slot), Zab's zxid. Unlike the
 * counter of a zxid, the index does not restart in each epoch.
 */
export interface Position {
  /** The Raft term, the number of a Paxos ballot, or the Zab epoch. Below 2^53. */
  readonly epoch: number;
  /** Consecutive from 1, and below 2^53. 0 is the position before the first entry. */
  readonly index: number;
}

/** The type of a log entry. The numbers are part of the disk and wire formats. */
export const EntryKind = {
  /** A batch of commands for the keyspace. Opaque to the engine. */
  command: 1,
  /** A membership change, encoded by `encodeMembershipEntry`. */
  membership: 2,
  /** An empty entry. A new leader appends one to commit an entry of its epoch, and Paxos also fills gaps with them. */
  noop: 3,
  /** Multi-Paxos only: placeholder for an empty slot that precedes an accepted one. Never emitted as committed. */
  hole: 4,
} as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

export interface Entry extends Position {
  readonly kind: EntryKind;
  /** The payload, which is passed along without being copied or modified. Empty for a no-op. */
  readonly data: Uint8Array;
}

/** Describes a snapshot, which holds the state after applying all entries up to and including this position. */
export interface SnapshotMeta extends Position {
  /** The membership in effect at that position. */
  readonly membership: Membership;
}

export interface EngineOptions {
  readonly id: MemberId;
  /**
   * Seed of the engine's PRNG, used for randomized timeouts. Any unsigned 32-bit integer; must differ on each start.
   */
  readonly seed: number;
  /**
   * A follower that has no contact with a leader for this long (randomized, up to twice as long) starts an election.
   */
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  /** Serve linearizable reads from a leader lease instead of a heartbeat round. */
  readonly leaseReads: boolean;
  /** Maximum drift between the clocks of two members over one election timeout. */
  readonly clockDriftMs: number;
  /**
   * A member whose oldest write is not durable after this long does not campaign until the disk recovers. If it is the
   * leader, it steps down, unless it is the only voter.
   */
  readonly diskStallMs: number;
  /** Maximum entry bytes in one append message. A single entry may exceed it. */
  readonly maxMessageBytes: number;
  /** Maximum number of unacknowledged append messages, and of entry bytes, per peer. */
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  /** Maximum total size of uncommitted proposals. Further proposals are refused, but a single one may exceed it. */
  readonly maxUncommittedBytes: number;
  /** Members with a higher number are preferred as leaders. Default 0 for all. */
  readonly priority: number;
  /**
   * How long the commit index, and entries that no quorum needs, may be withheld from a peer on which no client waits
   * (common/pacing.ts). Default: 0.
   */
  readonly maxSendDelayMs?: number;
  /** Adds the commit index to every write that is issued after it has advanced. It causes no write. Default: false. */
  readonly savesCommit?: boolean;
  /**
   * Multi-Paxos only: the number of members that must persist an entry to commit it (Flexible Paxos). A smaller quorum
   * speeds up writes, but an election then needs all but `phase2` - 1 voters, and at least a majority. Must be the same
   * on all members and never change. Default: null, which means a majority.
   */
  readonly flexibleQuorum?: { readonly phase2: number } | null;
}

/** The state recovered from storage, from which an engine starts. */
export interface EngineStart {
  /** The last persisted `Write.state`, or null on a new disk. */
  readonly state: Uint8Array | null;
  readonly snapshot: SnapshotMeta | null;
  /** Contiguous entries that directly follow the snapshot, or start at index 1 if there is none. */
  readonly entries: readonly Entry[];
  /**
   * True if the storage may have lost acknowledged data (a missing or damaged log tail). The member still replicates,
   * but does not vote, campaign or count toward quorums until it has caught up to an index that a quorum without it
   * committed after this start. The engine persists the flag, so later starts need not set it again.
   */
  readonly untrusted: boolean;
  /** An index up to which these entries are known to be committed, if the owner has stored one outside `state`. */
  readonly commit?: number;
}

/** An input to `Engine.step`, whose `now` is in milliseconds of a monotonic clock and must never decrease. */
export type Input =
  /**
   * A timer tick. Must be delivered at least every `heartbeatIntervalMs / 2`, except during `Status.idleMs`. `sleptMs`
   * is the time for which the owner has omitted ticks on purpose. `starved` means that the process gets too little CPU
   * time to read responses promptly, which extends the timeouts for its peers and its disk.
   */
  | { readonly type: "tick"; readonly sleptMs?: number; readonly starved?: boolean }
  /** A message from a peer's engine. An invalid one is dropped and counted (`Status.droppedMessages`), never fatal. */
  | { readonly type: "message"; readonly from: MemberId; readonly bytes: Uint8Array }
  /**
   * Replicates one entry. Refused (`Effects.refused`) if this member does not lead `epoch`, is transferring leadership,
   * has a stalled disk, or would exceed `maxUncommittedBytes`.
   */
  | { readonly type: "propose"; readonly id: number; readonly epoch: number; readonly data: Uint8Array }
  /**
   * Changes the membership. This member must lead, have committed its no-op and have no change in progress. The request
   * is also refused during a leadership transfer or disk stall, and if the change is invalid or promotes a learner that
   * lags too far behind.
   */
  | {
      readonly type: "reconfigure";
      readonly id: number;
      readonly change: MembershipChange;
      /** Data for the state machine (member names and addresses), stored in the entry. */
      readonly context: Uint8Array;
    }
  /**
   * Requests a read index. The result appears in `reads` or `refused`. A follower forwards the request to its leader.
   */
  | { readonly type: "read"; readonly id: number }
  /** Reports that a peer forwarded the entry that was just proposed, and is waiting for it to be committed. */
  | { readonly type: "peerWaiting"; readonly peer: MemberId }
  /**
   * Tells a leader whether a peer has watchers, which wait for every commit. A new leader assumes that every peer has
   * some until it is told otherwise.
   */
  | { readonly type: "watchers"; readonly peer: MemberId; readonly present: boolean }
  /**
   * Lets this member suspect `leader` in `epoch` after `limitMs` of silence, or more if its messages have been
   * irregular (common/silence-detector.ts). Replaces the previous limit. Infinity leaves only the election timeout.
   */
  | { readonly type: "silenceLimit"; readonly leader: MemberId; readonly epoch: number; readonly limitMs: number }
  /** Transfers leadership. If `to` is 0n, the leader chooses the best peer. Success is visible as a status change. */
  | { readonly type: "transfer"; readonly id: number; readonly to: MemberId }
  /** All writes up to and including this number are on disk. */
  | { readonly type: "durable"; readonly write: number }
  /** The state machine has applied all entries up to this index. */
  | { readonly type: "applied"; readonly index: number }
  /** A durable snapshot covers a prefix of the log, so the engine may discard those entries. */
  | {
      readonly type: "compact";
      readonly snapshot: SnapshotMeta;
      /** Last index to discard, at most the snapshot's. Later entries are retained for slightly lagging peers. */
      readonly upTo: number;
    }
  /** Drops entries up to this index from memory, provided that they are applied and durable. The disk keeps them. */
  | { readonly type: "trim"; readonly upTo: number }
  /** A complete, verified snapshot from a leader is on disk and may be installed. */
  | { readonly type: "snapshotReceived"; readonly from: MemberId; readonly snapshot: SnapshotMeta }
  /** Reports whether a snapshot requested through `sendSnapshot` reached the peer. */
  | { readonly type: "snapshotSent"; readonly to: MemberId; readonly index: number; readonly ok: boolean }
  /** The connection to a peer broke or was refused, which suggests that its process has died. */
  | { readonly type: "linkLost"; readonly peer: MemberId }
  /**
   * A large frame from the peer ("in") or to it ("out") is arriving, and messages may be waiting behind it. This only
   * postpones timeouts: it confirms no read and extends no lease.
   */
  | { readonly type: "frameProgress"; readonly peer: MemberId; readonly direction: "in" | "out" }
  /** The peer has stopped waiting for this member's slow frames. This suspends the member's priority. */
  | { readonly type: "abandoned"; readonly peer: MemberId }
  /** A connection to a peer was established. */
  | { readonly type: "linkUp"; readonly peer: MemberId };

/** One write to storage. Its parts are applied in the order of the fields. */
export interface Write {
  /** Sequence number, incremented for each write. */
  readonly number: number;
  /**
   * Restarts the log after this snapshot, which is already on disk. Drops all entries up to its index, or the whole log
   * if the log does not contain the snapshot's position.
   */
  readonly snapshot: SnapshotMeta | null;
  /** Drops all entries from this index on before appending. Null if nothing is truncated. */
  readonly truncateFrom: number | null;
  /** Contiguous entries to append to the log that remains. */
  readonly entries: readonly Entry[];
  /** The engine's hard state (epoch, vote, ...), or null if unchanged. Becomes durable together with the entries. */
  readonly state: Uint8Array | null;
}

/**
 * A message for a peer's engine, to be sent once write `requiredWrite` is durable. If `requiredWrite` is 0, it is sent
 * at once, ahead of waiting messages.
 */
export interface Outbound {
  readonly to: MemberId;
  /** The buffers that make up the message, to be sent in order. */
  readonly pieces: readonly Uint8Array[];
  readonly requiredWrite: number;
  /**
   * True if the message carries entries. A congested link may silently drop it, so that small messages still get
   * through.
   */
  readonly bulk: boolean;
}

/** Why a proposal, reconfiguration, read or transfer was refused. A refused request has no effect. */
export type Refusal =
  | "not leader"
  | "no leader"
  | "stale epoch"
  | "transferring leadership"
  | "too many uncommitted bytes"
  | "disk stalled"
  | "change in progress"
  | "not settled"
  | "unknown member"
  | "bad transferee"
  | "learner not ready"
  | "invalid change"
  | "leadership lost";

/** The work that the owner must perform, drained after each batch of inputs. The lists are empty if there is none. */
export interface Effects {
  readonly write: Write | null;
  readonly messages: readonly Outbound[];
  /**
   * Newly committed entries, in order. Each entry after the starting snapshot is emitted exactly once per engine
   * instance, unless an installed snapshot covers it first.
   */
  readonly committed: readonly Entry[];
  /** Read indexes. The read with this ID may be served once the state machine has applied `index`. */
  readonly reads: readonly { readonly id: number; readonly index: number }[];
  /**
   * Accepted proposals and reconfigurations, with the position assigned to each. One takes effect if its index is
   * emitted as committed with the same epoch and kind. If a different entry is committed there, it never takes effect.
   */
  readonly accepted: readonly { readonly id: number; readonly epoch: number; readonly index: number }[];
  /** Refused requests. `detail` is a human-readable explanation. */
  readonly refused: readonly { readonly id: number; readonly reason: Refusal; readonly detail: string }[];
  /** Requests to send a peer a snapshot at `index` or later. The owner reports each outcome with `snapshotSent`. */
  readonly sendSnapshot: readonly { readonly to: MemberId; readonly index: number }[];
  /** A received snapshot from which to restore the state machine before applying `committed`. */
  readonly installSnapshot: SnapshotMeta | null;
  /** Log messages for operators, such as "won the election in epoch 7 with 2 of 3 votes". */
  readonly notices: readonly Notice[];
  /** Whether `Engine.status` should be read again. */
  readonly statusChanged: boolean;
  /**
   * When to deliver an extra tick, so that an early election or a deferred message is not late. Null if none is needed.
   */
  readonly wakeAt: number | null;
}

export interface Notice {
  readonly level: "debug" | "info" | "warn";
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

export type Role = "follower" | "preCandidate" | "candidate" | "leader";

/** A peer's replication progress, as tracked by the leader. */
export interface PeerProgress {
  readonly learner: boolean;
  /** Whether the leader is searching for the end of the matching log, streaming entries, or sending a snapshot. */
  readonly state: "probe" | "replicate" | "snapshot";
  /** Highest index known to be durable on the peer. */
  readonly match: number;
  /** Index of the next entry to send. */
  readonly next: number;
  readonly inflightMessages: number;
  readonly inflightBytes: number;
  /** Whether the peer responded within the last election timeout. */
  readonly active: boolean;
  /**
   * True if the peer restarted without entries it had acknowledged (wiped or rolled-back disk), voiding those
   * acknowledgements.
   */
  readonly lostData: boolean;
  /**
   * True if the peer may have lost acknowledged data (`EngineStart.untrusted`). It counts toward no quorum until it
   * recovers.
   */
  readonly untrusted: boolean;
}

export interface Status {
  readonly id: MemberId;
  readonly role: Role;
  /** The current leader, or 0n if unknown. */
  readonly leader: MemberId;
  readonly epoch: number;
  readonly commit: number;
  readonly applied: number;
  /** Index of the last entry in memory, and of the last entry known to be on this member's disk. */
  readonly lastIndex: number;
  readonly durableIndex: number;
  /** First index still held in memory. */
  readonly firstIndex: number;
  readonly membership: Membership;
  /** The value of `EngineOptions.flexibleQuorum.phase2`, or undefined if commits need a majority. */
  readonly phase2Quorum?: number | undefined;
  /**
   * Whether this member is the leader and has committed an entry of its own epoch, so that it can serve reads and
   * reconfigurations.
   */
  readonly settled: boolean;
  /** The target of the leadership transfer in progress, or 0n if there is none. */
  readonly transferee: MemberId;
  /** See `EngineStart.untrusted`. */
  readonly untrusted: boolean;
  /** See `EngineOptions.diskStallMs`. */
  readonly diskStalled: boolean;
  /** The progress of each other member. Empty unless this member is the leader. */
  readonly peers: ReadonlyMap<MemberId, PeerProgress>;
  /**
   * The latest time since which the leader has heard from a commit quorum, or -Infinity if too few members are trusted.
   * On any other member, it is the time of the last step.
   */
  readonly quorumContactAt?: number;
  /**
   * For how long after the last step the engine needs no regular tick. It no longer holds once the status changes, or
   * after an input that is not part of normal replication, such as a lost link.
   */
  readonly idleMs?: number;
  /** Number of peer messages dropped since the engine started. */
  readonly droppedMessages: number;
}

export interface Engine {
  /** Processes one input. Tolerates any input from a peer; misuse by the caller throws `InvariantViolation`. */
  step(input: Input, now: number): void;
  /** Returns the effects accumulated since the last call. */
  effects(): Effects;
  /** The current status. Valid only until the next step. */
  readonly status: Status;
  /** Returns the entry at an index, or null if it is not in memory. For tests, invariant checks and tools. */
  entryAt(index: number): Entry | null;
}

/**
 * Creates an engine. `now` uses the same clock as `Engine.step`.
 * @throws QuorateError `CONFIG` if the options are invalid, or `CORRUPT` if this protocol cannot decode the stored
 * state.
 */
export type EngineFactory = (options: EngineOptions, start: EngineStart, now: number) => Engine;

/** The hard state and entries that each initial member writes to a new disk before its first start. */
export interface Genesis {
  readonly state: Uint8Array;
  readonly entries: readonly Entry[];
}

/**
 * What a replica is to those above it (server, store): the only way to a group's keyspace.
 */

import type { ClusterId, MemberId } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import type { Status } from "../consensus/engine.ts";
import type { AuthRegistry } from "../state-machine/auth/auth.ts";
import type { CommandResult, Keyspace } from "../state-machine/keyspace.ts";
import type { Member } from "../state-machine/members.ts";
import type { WatchHub } from "../state-machine/watch-hub.ts";
import type { ReplicaCounters } from "./counters.ts";

/** A change of the cluster's members, as an operator asks for it. */
export type MemberChange =
  | { readonly type: "add"; readonly peerUrls: readonly string[]; readonly learner: boolean }
  | { readonly type: "remove"; readonly id: MemberId }
  | { readonly type: "promote"; readonly id: MemberId };

export interface MemberChanged {
  readonly member: Member;
  readonly members: readonly Member[];
}

export interface ReplicaStatus {
  readonly engine: Status;
  /** Bytes of live data (keys and newest values), of history kept for old revisions, and on disk. */
  readonly liveBytes: number;
  readonly historyBytes: number;
  readonly diskBytes: number;
  readonly quotaBytes: number;
  readonly diskFull: boolean;
  /** Commands proposed here and not answered yet. */
  readonly pending: number;
  /** Milliseconds since this replica last knew of a leader; 0 while it knows one. */
  readonly leaderlessMs: number;
  /** Members this one has a working link to, without itself. */
  readonly connected: readonly MemberId[];
}

/** How long a call waits for a decision before it is answered `request timed out` (its outcome is then unknown). */
export interface CallOptions {
  readonly timeoutMs?: number;
}

export interface ProposeOptions extends CallOptions {
  /** Refuse the command, with `leader changed`, rather than carry it out in another epoch. */
  readonly onlyInEpoch?: number;
  /** What the command did, if it is applied here after `done` was told of a time-out. Not promised after a snapshot. */
  readonly late?: (result: CommandResult) => void;
}

export interface Replica {
  readonly memberId: MemberId;
  readonly clusterId: ClusterId;
  /** The applied state. A new object after a snapshot from the leader was installed: never keep it across turns. */
  readonly keyspace: Keyspace;
  /** Who may do what: the keyspace's, or newer, while that catches up behind a start. Never keep it across turns. */
  readonly auth: AuthRegistry;
  /** Lives as long as the replica. */
  readonly watches: WatchHub;
  readonly counters: ReplicaCounters;
  status(): ReplicaStatus;
  /**
   * Replicates one encoded command (`server/state-machine/command.ts`) and answers with what it did, once durable on a quorum and
   * applied here. On a follower it goes through the leader. Failures are results of type "error"; only after a time-out
   * (`TIMEOUT…`) may the command still take effect. `done` is called exactly once, in a later turn.
   */
  propose(command: Uint8Array, done: (result: CommandResult) => void, options?: ProposeOptions): void;
  /** Calls back when this replica has applied everything that was committed when the call was made. */
  linearize(done: (error: QuorateError | null) => void, options?: CallOptions): void;
  /** Renews a lease at the leader: seconds to live, or 0 for one that is unknown or expired. */
  renewLease(id: LeaseId): Promise<number>;
  /** Seconds to live, as the leader knows it; null: unknown or expired. */
  leaseTimeToLive(id: LeaseId): Promise<{ readonly grantedTtl: number; readonly ttl: number } | null>;
  changeMembership(change: MemberChange): Promise<MemberChanged>;
  /** Who takes part as far as this member's log goes: also those whose addition is not applied yet. Sorted by id. */
  expectedMembers(): readonly Member[];
  /** Resolves when `to` leads (0n: whoever is best). Only on the leader. */
  transferLeadership(to: MemberId): Promise<void>;
  /** Called after leader, role, epoch or membership changed. Returns the way to stop. */
  onStatusChange(listener: () => void): () => void;
}

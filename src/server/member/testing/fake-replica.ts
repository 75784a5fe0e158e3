/**
 * A replica without a log, which applies commands to a real keyspace in the next event-loop iteration. The test
 * controls the cluster state that services see: the leader, learner status and errors.
 */

import type { Clock, ClusterId, MemberId } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import { emptyMembership } from "../../consensus/membership.ts";
import { ReplicaCounters } from "../../replica/counters.ts";
import type { MemberChange, MemberChanged, Replica, ReplicaStatus } from "../../replica/interface.ts";
import type { AuthRegistry } from "../../state-machine/auth/auth.ts";
import { CommandKind, decodeCommand, kindOf } from "../../state-machine/command.ts";
import { type CommandResult, Keyspace } from "../../state-machine/keyspace.ts";
import { Lessor } from "../../state-machine/lessor.ts";
import { encodeMemberContext, type Member } from "../../state-machine/members.ts";
import { WatchHub } from "../../state-machine/watch-hub.ts";

export class FakeReplica implements Replica {
  readonly memberId: MemberId = 0xfeedn;
  readonly clusterId: ClusterId = 0xffff_ffff_0000_0001n;
  keyspace: Keyspace = new Keyspace();
  readonly watches: WatchHub;
  readonly lessor: Lessor = new Lessor();
  readonly counters: ReplicaCounters = Object.assign(new ReplicaCounters(), { leaderChanges: 3 });
  /** If set, all proposals, linearizable reads and lease renewals fail with this error. */
  failWith: QuorateError | null = null;
  /** The number of linearizable reads handled, including failed ones. Serializable reads do not count. */
  reads = 0;
  readonly proposed: Uint8Array[] = [];
  transferredTo: MemberId | null = null;
  readonly #clock: Clock;
  readonly #handlers = new Set<() => void>();
  #leader: MemberId = this.memberId;
  #learners: MemberId[] = [];
  #commit = 0;

  constructor(clock: Clock, members: readonly Member[] = []) {
    this.#clock = clock;
    this.watches = new WatchHub(this.keyspace, () => this.#catchUpSoon());
    this.lessor.promote(clock.now(), []);
    const self: Member = {
      id: this.memberId,
      name: "one",
      peerUrls: ["http://127.0.0.1:2380"],
      clientUrls: ["http://127.0.0.1:2379"],
      isLearner: false,
    };
    this.keyspace.applyMembership(encodeMemberContext({ op: "genesis", members: [self, ...members] }));
  }

  get auth(): AuthRegistry {
    return this.keyspace.auth;
  }

  /** Sets the leader or this member's learner status, and notifies the status listeners. */
  setStatus(status: { leader?: MemberId; learner?: boolean }): void {
    if (status.leader !== undefined) this.#leader = status.leader;
    if (status.learner !== undefined) this.#learners = status.learner ? [this.memberId] : [];
    for (const handle of this.#handlers) handle();
  }

  status(): ReplicaStatus {
    const { keyspace } = this;
    return {
      engine: {
        id: this.memberId,
        role: this.#leader === this.memberId ? "leader" : "follower",
        leader: this.#leader,
        epoch: 7,
        commit: this.#commit,
        applied: this.#commit,
        lastIndex: this.#commit,
        durableIndex: this.#commit,
        firstIndex: 1,
        membership: { ...emptyMembership, voters: [this.memberId], learners: this.#learners },
        settled: true,
        transferee: 0n,
        untrusted: false,
        diskStalled: false,
        peers: new Map(),
        droppedMessages: 0,
      },
      liveBytes: keyspace.liveBytes,
      historyBytes: keyspace.historyBytes,
      diskBytes: 0,
      quotaBytes: 0,
      diskFull: false,
      pending: 0,
      leaderlessMs: 0,
      connected: [],
    };
  }

  propose(command: Uint8Array, done: (result: CommandResult) => void): void {
    this.#clock.soon(() => {
      const { keyspace } = this;
      if (this.failWith !== null) {
        done({ type: "error", revision: keyspace.revision, error: this.failWith });
        return;
      }
      done(this.apply(command));
    });
  }

  /** Applies a command synchronously, as if it had been committed. */
  apply(command: Uint8Array): CommandResult {
    const { keyspace, watches, lessor } = this;
    this.proposed.push(command);
    this.#commit += 1;
    if (kindOf(command) === CommandKind.compact) watches.publish();
    const result = keyspace.apply(command);
    if (result.type === "leaseGrant") lessor.granted(result.id, result.ttl, this.#clock.now());
    if (result.type === "compact") watches.compacted();
    if (result.type === "done" && kindOf(command) === CommandKind.leaseRevoke) {
      const revoke = decodeCommand(command);
      if (revoke.type === "leaseRevoke") lessor.revoked(revoke.id);
    }
    watches.publish();
    return result;
  }

  /** Replaces the keyspace, as installing a snapshot does. */
  install(keyspace: Keyspace): void {
    this.keyspace = keyspace;
    this.watches.replaceSource(keyspace);
  }

  linearize(done: (error: QuorateError | null) => void): void {
    this.#clock.soon(() => {
      this.reads += 1;
      done(this.failWith);
    });
  }

  afterInstall(): void {
    throw new Error("a fake replica installs no snapshots");
  }

  renewLease(id: LeaseId): Promise<number> {
    if (this.failWith !== null) return Promise.reject(this.failWith);
    return Promise.resolve(this.lessor.renew(id, this.#clock.now()) ?? 0);
  }

  leaseTimeToLive(id: LeaseId): Promise<{ grantedTtl: number; ttl: number } | null> {
    const lease = this.keyspace.leases.get(id);
    const ttl = this.lessor.remaining(id, this.#clock.now());
    return Promise.resolve(lease === null || ttl === null ? null : { grantedTtl: lease.ttl, ttl });
  }

  changeMembership(change: MemberChange): Promise<MemberChanged> {
    const { members } = this.keyspace;
    if (change.type === "add") {
      const member: Member = {
        id: 0xadd0n,
        name: "",
        peerUrls: change.peerUrls,
        clientUrls: [],
        isLearner: change.learner,
      };
      this.keyspace.applyMembership(encodeMemberContext({ op: "add", member }));
      return Promise.resolve({ member, members: members.list() });
    }
    const member = members.get(change.id);
    if (member === null) return Promise.reject(etcdErrors.memberNotFound());
    this.keyspace.applyMembership(encodeMemberContext({ op: change.type, id: change.id }));
    return Promise.resolve({ member, members: members.list() });
  }

  expectedMembers(): readonly Member[] {
    return this.keyspace.members.list();
  }

  transferLeadership(to: MemberId): Promise<void> {
    this.transferredTo = to;
    return Promise.resolve();
  }

  onStatusChange(handle: () => void): () => void {
    this.#handlers.add(handle);
    return () => this.#handlers.delete(handle);
  }

  #catchUpSoon(): void {
    this.#clock.soon(() => {
      if (this.watches.catchUp(1_000)) this.#catchUpSoon();
    });
  }
}

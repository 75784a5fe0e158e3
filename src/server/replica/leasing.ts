/**
 * Lease expiry. Only the leader counts down TTLs. It proposes the revocation of expired leases, and checkpoints the
 * remaining TTL of leases so that a new or restarted leader does not give them their full TTL. A predecessor that is
 * still running reports the remaining time of all leases (`lease-carry-over.ts`).
 *
 * The leader serves renewals and time-to-live requests only after confirming its leadership, because a deposed leader
 * must not extend a lease that its successor lets expire.
 */
import type { Clock } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import { clusterCommand, type LeaseCheckpoint } from "../state-machine/command.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";
import { Lessor } from "../state-machine/lessor.ts";
import { CARRY_OVER_MS, type LeaderPorts, type LeaseCarryOver } from "./lease-carry-over.ts";

/** Maximum number of revocations proposed per tick. */
const MAX_EXPIRED_PER_TICK = 100;
/** A checkpoint counts whole seconds, so an earlier one would record nothing. */
const SOLE_MEMBER_CHECKPOINT_MS = 1_000;

export interface LeasingPorts extends LeaderPorts {
  /** The time that counts against leases (`lease-clock.ts`). */
  readonly clock: Pick<Clock, "now">;
  /**
   * Proposes a command that is valid only in `epoch`. A decision based on one leader's clock must not take effect under
   * the next leader.
   */
  readonly propose: (command: Uint8Array, epoch: number, done: (result: CommandResult) => void) => void;
  readonly expired: () => void;
  /** Called when `idleMs` may have become shorter. */
  readonly shortened?: () => void;
  readonly carryOver: Pick<LeaseCarryOver, "keep" | "fetch" | "tick">;
}

/** A caller that is waiting for an expired lease to be revoked. */
interface RevocationWaiter {
  readonly resolve: () => void;
  readonly reject: (error: QuorateError) => void;
}

export class Leasing {
  readonly #lessor = new Lessor();
  readonly #ports: LeasingPorts;
  readonly #revocationWaiters = new Map<LeaseId, RevocationWaiter[]>();
  /**
   * The epoch in which this member, as leader, started to count down lease TTLs, or 0 if it is not counting them down.
   */
  #epoch = 0;

  constructor(ports: LeasingPorts) {
    this.#ports = ports;
  }

  /**
   * The epoch in which this member counts down leases and is still the leader, or 0. The engine is checked too, because
   * it steps down before `demote` is called.
   */
  get epoch(): number {
    return this.#epoch !== 0 && this.#ports.leaderEpoch() === this.#epoch ? this.#epoch : 0;
  }

  /**
   * Starts counting down leases. Called once this member is the leader and has applied all entries committed by earlier
   * leaders.
   */
  promote(): void {
    const epoch = this.#ports.leaderEpoch();
    if (epoch === this.#epoch) return;
    this.demote();
    this.#epoch = epoch;
    const { leases, members } = this.#ports.keyspace();
    // A checkpoint removes its lease from the predecessor's report, so wait for that.
    const firstCheckpointMs = members.list().length > 1 ? CARRY_OVER_MS : SOLE_MEMBER_CHECKPOINT_MS;
    this.#lessor.promote(this.#ports.clock.now(), leases.list(), firstCheckpointMs);
    this.#ports.carryOver.fetch(epoch, (id, ms) => {
      this.#lessor.shorten(id, this.#ports.clock.now() + ms);
      this.#ports.shortened?.();
    });
  }

  demote(): void {
    if (this.#epoch === 0) return;
    this.#ports.carryOver.keep(this.#epoch, this.#lessor.deadlines());
    this.#epoch = 0;
    this.#lessor.demote();
    const waiting = [...this.#revocationWaiters.values()].flat();
    this.#revocationWaiters.clear();
    for (const { reject } of waiting) reject(etcdErrors.notLeader());
  }

  granted(id: LeaseId, ttlSeconds: number): void {
    if (this.#epoch !== 0) this.#lessor.granted(id, ttlSeconds, this.#ports.clock.now());
  }

  revoked(id: LeaseId): void {
    if (this.#epoch !== 0) this.#lessor.revoked(id);
    const waiting = this.#revocationWaiters.get(id);
    if (waiting === undefined) return;
    this.#revocationWaiters.delete(id);
    for (const { resolve } of waiting) resolve();
  }

  /** The time until the first lease other than `ignored` expires, in ms. */
  untilExpiryMs(ignored: ReadonlySet<LeaseId>): number {
    return this.#lessor.firstDeadline(ignored) - this.#ports.clock.now();
  }

  /** Extends a lease without a renewal. The test cluster does this for the time that it skips. */
  postpone(id: LeaseId, ms: number): void {
    this.#lessor.postpone(id, ms);
  }

  /** The time until `tick` has work to do, or Infinity if no lease is counted down. */
  get idleMs(): number {
    return this.#lessor.nextDueAt - this.#ports.clock.now();
  }

  tick(): void {
    this.#ports.carryOver.tick();
    const { epoch } = this;
    if (epoch === 0) return;
    const now = this.#ports.clock.now();
    for (const id of this.#lessor.expired(now, MAX_EXPIRED_PER_TICK)) {
      this.#ports.expired();
      // If the revocation fails, the lessor reports the lease as expired again.
      this.#ports.propose(clusterCommand({ type: "leaseRevoke", id }), epoch, () => {});
    }
    const checkpoints = this.#lessor.checkpoints(now);
    if (checkpoints.length > 0) void this.#proposeCheckpoints(checkpoints);
  }

  /** Checkpoints the leases that this leader has not renewed, before it stops. Resolves even if that fails. */
  async checkpoint(): Promise<void> {
    // A follower may be loading a snapshot, and then cannot list its leases.
    if (this.epoch === 0) return;
    const now = this.#ports.clock.now();
    for (const lease of this.#ports.keyspace().leases.list()) this.#lessor.requestCheckpoint(lease, now);
    while (this.epoch !== 0) {
      const due = this.#lessor.checkpoints(this.#ports.clock.now());
      if (due.length === 0 || (await this.#proposeCheckpoints(due)).type === "error") return;
    }
  }

  /**
   * Renews a lease and returns its TTL in seconds. Returns 0 for an unknown or expired lease, but only after its keys
   * have been deleted.
   * @throws QuorateError NOT_LEADER if this member is not the leader. The caller should retry on the leader.
   */
  async renew(id: LeaseId): Promise<number> {
    await this.#confirmLeadership();
    const ttl = this.#lessor.renew(id, this.#ports.clock.now());
    if (ttl !== null) {
      if (this.#lessor.isCheckpointStale(id)) await this.#clearCheckpoint(id);
      return ttl;
    }
    if (this.#ports.keyspace().leases.get(id) !== null) await this.#waitForRevocation(id);
    return 0;
  }

  /**
   * Renews many leases after one confirmation of leadership. A renewal that may have to wait for the log yields null and
   * must be repeated with `renew`, so that it does not hold up the others.
   * @param isConfirmed the caller has just confirmed the leadership
   * @throws QuorateError NOT_LEADER
   */
  async renewAll(ids: readonly LeaseId[], isConfirmed: boolean): Promise<(number | null)[]> {
    if (!isConfirmed || this.epoch === 0) await this.#confirmLeadership();
    const now = this.#ports.clock.now();
    return ids.map((id) => {
      const ttl = this.#lessor.renew(id, now);
      if (ttl === null) return this.#ports.keyspace().leases.get(id) === null ? 0 : null;
      return this.#lessor.isCheckpointStale(id) ? null : ttl;
    });
  }

  async timeToLive(id: LeaseId): Promise<{ grantedTtl: number; ttl: number } | null> {
    await this.#confirmLeadership();
    const lease = this.#ports.keyspace().leases.get(id);
    if (lease === null) return null;
    const remaining = this.#lessor.remaining(id, this.#ports.clock.now());
    return remaining === null ? null : { grantedTtl: lease.ttl, ttl: remaining };
  }

  /**
   * Clears the lease's checkpoint through the log. A later leader must not count down from a checkpoint that predates
   * an acknowledged renewal.
   */
  async #clearCheckpoint(id: LeaseId): Promise<void> {
    const result = await this.#proposeCheckpoints([{ id, remainingTtl: 0 }]);
    if (result.type === "error") throw result.error;
  }

  #proposeCheckpoints(checkpoints: readonly LeaseCheckpoint[]): Promise<CommandResult> {
    return new Promise((resolve) => {
      this.#ports.propose(clusterCommand({ type: "leaseCheckpoint", checkpoints }), this.#epoch, (result) => {
        resolve(result);
        if (result.type === "error") return;
        const now = this.#ports.clock.now();
        for (const { id, remainingTtl } of checkpoints) this.#lessor.checkpointed(id, remainingTtl, now);
      });
    });
  }

  /**
   * Resolves once this member has confirmed its leadership and applied all entries committed before the call. Rejects
   * otherwise.
   */
  async #confirmLeadership(): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      this.#ports.linearize((error) => (error === null ? resolve() : reject(error)));
    });
    // `linearize` may have been retried and confirmed by a newer leader, so check that this member still leads.
    if (this.epoch === 0) throw etcdErrors.notLeader();
  }

  #waitForRevocation(id: LeaseId): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiting = this.#revocationWaiters.get(id);
      if (waiting === undefined) this.#revocationWaiters.set(id, [{ resolve, reject }]);
      else waiting.push({ resolve, reject });
    });
  }
}

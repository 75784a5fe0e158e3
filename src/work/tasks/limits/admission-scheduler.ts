/**
 * Decides when a worker reads a limit key's backlog. Several workers see the same events, but only the one that ranks first
 * for the key reads at once. The others are standbys, which read only if the watch shows no admission in time.
 *
 *     event ─▶ first rank, or taking over ──────────────────────────────────────────▶ check
 *           └▶ standby ─(its delay)──▶ capacity is still unused ────────────────────▶ check, and take over if it admits
 *                                   └▶ the key is full, and a new task may be urgent ▶ check, later if the worker is idle
 *
 * Ranks are hints. Any number of workers may check a key at once.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { ADMITTERS, type FleetView } from "../../queue/fleet/fleet-view.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** The pause after a check, in which the events of its write arrive. Slots that are freed meanwhile share the next one. */
const PAUSE_MS = 2;
/** A new worker ranks first for every key until it has seen the others. */
const STARTUP_MS = 50;
/** Separates workers that check the same key. */
const JITTER_MS = 8;
/** How long a standby checks every key without waiting, after the first-ranked worker has failed to admit a task. */
const TAKEOVER_MS = 2_000;
/** A worker with a free handler would have claimed any task that can be preempted, unless the type is paused. */
const IDLE_PREEMPTION_MS = 1_000;

/** What a worker knows about a key that has a backlog marker. */
export interface Backlog {
  /** The priority of its first task at the last check, or undefined if a task has arrived since. */
  priority: number | undefined;
  /** The number of writes to the marker, and of admissions by any worker, that the watch has shown. */
  arrivals: number;
  admissions: number;
  /** Whether the next check starts without a delay. */
  isUrgent: boolean;
  /** Whether this worker has waited as a standby, and seen no admission. */
  isOverdue: boolean;
  /** Whether a task has ended since the last check. The marker of an empty backlog is then deleted even in a full window. */
  hasEnded?: boolean;
}

export interface WorkerStatus {
  readonly fleet: FleetView;
  hasFreeHandler(): boolean;
}

export interface CheckResult {
  readonly hasAdmitted: boolean;
  readonly isAgain: boolean;
}

interface Limiter {
  hasTickets(limitKey: ByteString): boolean;
  /** Estimates how many tasks a check would admit: 0 if it could only preempt, and null if it could do nothing. */
  expected(limitKey: ByteString, backlog: Backlog): number | null;
  check(limitKey: ByteString, backlog: Backlog, ctx: OperationContext): Promise<CheckResult>;
}

export class AdmissionScheduler {
  readonly backlogs: Map<ByteString, Backlog> = new Map();
  readonly #store: TaskTypeContext["store"];
  readonly #worker: WorkerStatus;
  readonly #limiter: Limiter;
  /** A loop runs a limited number of checks at once, so each kind of wait has its own. */
  readonly #checks: CheckLoop;
  readonly #standby: CheckLoop;
  readonly #idleStandby: CheckLoop;
  readonly #changed = new Set<ByteString>();
  readonly #startedAt: number;
  #takeoverEndsAt = Number.NEGATIVE_INFINITY;

  constructor(typeContext: TaskTypeContext, worker: WorkerStatus, limiter: Limiter) {
    const action = "admit tasks that have a key";
    this.#store = typeContext.store;
    this.#startedAt = this.#store.clock.now();
    this.#worker = worker;
    this.#limiter = limiter;
    this.#checks = new CheckLoop(typeContext, action, (key, ctx) => this.#check(key, ctx));
    this.#standby = new CheckLoop(typeContext, action, (key, ctx) => this.#standBy(key, ctx));
    this.#idleStandby = new CheckLoop(typeContext, action, (key, ctx) => this.#standByIdle(key, ctx));
  }

  /** Called when a key's backlog, usage or limits have changed. */
  notify(limitKey: ByteString): void {
    if (!this.backlogs.has(limitKey)) return;
    // The other events of the same write come first.
    if (this.#changed.size === 0) void Promise.resolve().then(() => this.#dispatch());
    this.#changed.add(limitKey);
  }

  #dispatch(): void {
    for (const limitKey of this.#changed) {
      const isUrgent = this.backlogs.get(limitKey)?.isUrgent === true;
      const isActive = this.isTakingOver || this.#worker.fleet.admissionRankFor(limitKey) < (isUrgent ? ADMITTERS : 1);
      this.#changed.delete(limitKey);
      (isActive ? this.#checks : this.#standby).notify(limitKey);
    }
  }

  close(): void {
    for (const loop of [this.#checks, this.#standby, this.#idleStandby]) loop.close();
  }

  takeOver(): void {
    this.#takeoverEndsAt = this.#store.clock.now() + TAKEOVER_MS;
  }

  get isTakingOver(): boolean {
    return this.#store.clock.now() < this.#takeoverEndsAt;
  }

  #expected(limitKey: ByteString): number | null {
    const backlog = this.backlogs.get(limitKey);
    return backlog === undefined ? null : this.#limiter.expected(limitKey, backlog);
  }

  async #check(limitKey: ByteString, ctx: OperationContext): Promise<boolean> {
    const { clock, random } = this.#store;
    if (this.#expected(limitKey) === null) return false;
    const isAlone = clock.now() - this.#startedAt >= STARTUP_MS && this.#worker.fleet.admissionRankFor(limitKey) === 0;
    if (!isAlone && this.backlogs.get(limitKey)?.isUrgent === false) await ctx.sleep(random.uint32() % JITTER_MS);
    const backlog = this.backlogs.get(limitKey);
    if (backlog === undefined || this.#expected(limitKey) === null) return false;
    const { isOverdue } = backlog;
    backlog.isUrgent = false;
    backlog.isOverdue = false;
    const { hasAdmitted, isAgain } = await this.#limiter.check(limitKey, backlog, ctx);
    if (hasAdmitted && isOverdue) this.takeOver();
    if (backlog.isUrgent) return true;
    if (isAgain) this.notify(limitKey);
    await ctx.sleep(PAUSE_MS);
    return false;
  }

  async #standBy(limitKey: ByteString, ctx: OperationContext): Promise<boolean> {
    const [backlog, expected] = [this.backlogs.get(limitKey), this.#expected(limitKey)];
    if (backlog === undefined || expected === null) return false;
    const { admissions } = backlog;
    const rank = this.#worker.fleet.admissionRankFor(limitKey);
    // Later ranks wait longer, in groups that double in size, and only for a key that has nothing left to claim.
    if (rank >= ADMITTERS && this.#limiter.hasTickets(limitKey)) return false;
    if (!this.isTakingOver) await ctx.sleep(this.#worker.fleet.delayFor("admit", limitKey));
    if (rank >= ADMITTERS && backlog.admissions > admissions) return true;
    const [admitted, left] = [backlog.admissions - admissions, this.#expected(limitKey)];
    if (left === null || this.backlogs.get(limitKey) !== backlog) return true;
    // The capacity that is free now was freed during the wait.
    if (left > 0 ? admitted >= expected : admitted > 0) return true;
    backlog.isOverdue = left > 0 && admitted === 0 && !this.isTakingOver;
    (left === 0 && this.#worker.hasFreeHandler() ? this.#idleStandby : this.#checks).notify(limitKey);
    return false;
  }

  async #standByIdle(limitKey: ByteString, ctx: OperationContext): Promise<boolean> {
    const backlog = this.backlogs.get(limitKey);
    if (backlog === undefined || this.#expected(limitKey) === null) return false;
    const { admissions } = backlog;
    await ctx.sleep(IDLE_PREEMPTION_MS);
    if (this.backlogs.get(limitKey) !== backlog || backlog.admissions > admissions) return true;
    this.#checks.notify(limitKey);
    return false;
  }
}

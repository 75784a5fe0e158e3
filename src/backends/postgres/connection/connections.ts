/** Owns the pool's connections, and opens, lends and closes them as `pool-policy.ts` decides. */
import type { Clock, Scheduled } from "../../../environment.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { Demand } from "./demand.ts";
import { isOverLimit, isRejectedLogin } from "./errors.ts";
import type { Idle, Loan, Purpose, QueueName } from "./loans.ts";
import { Openings } from "./openings.ts";
import type { Connection } from "./pg.ts";
import {
  callLimit,
  choose,
  chooseSubstitute,
  isSurplus,
  LIGHT_CALLS,
  OVERDUE_MS,
  type PoolState,
} from "./pool-policy.ts";
import { ServerLimit } from "./server-limit.ts";
import type { Dialler } from "./target.ts";

const IDLE_CHECK_MS = 1_000;
/** A connection that was unused for longer, as in a frozen process, may have been dropped without notice. */
const MAX_UNUSED_MS = 120_000;

export interface PoolLimits {
  /** The most connections for calls. */
  readonly maxCalls: number;
  /** Returns the most connections for all purposes, including those that are opening. At least 2. */
  readonly total: () => number;
  /** Whether every load counts as a lasting one. */
  readonly isEager: boolean;
}

interface Listener {
  /** Called when a waiting statement may be able to get a connection. */
  onChange(): void;
  /** Called when the server is full, and the pool has no connection for calls, or none left for leases. */
  onShortage(): void;
}

export class Connections {
  readonly limit: ServerLimit;
  readonly #dialler: Dialler;
  readonly #clock: Clock;
  readonly #limits: PoolLimits;
  readonly #listener: Listener;
  readonly #demand: Demand;
  readonly #all = new Set<Connection>();
  readonly #openings: Openings<Loan>;
  readonly #outdated = new WeakSet<Connection>();
  /** In the order that `PoolState.idle` describes. */
  #idle: Idle[] = [];
  /** A loan for background work is also among those for calls. */
  readonly #loans: Record<QueueName, Set<Loan>> = {
    lease: new Set(),
    call: new Set(),
    background: new Set(),
    longPoll: new Set(),
  };
  #reserved: 0 | 1 = 0;
  #idleTimer: Scheduled | null = null;
  #takenAt = 0;
  #timedOutAt = Number.NEGATIVE_INFINITY;
  /** Whether a call has used the only open connection, and the pool has had no second one since. */
  #isSharing = false;
  #isClosed = false;
  #keepsIdle = true;

  constructor(dialler: Dialler, clock: Clock, limits: PoolLimits, listener: Listener) {
    this.#dialler = dialler;
    this.#clock = clock;
    this.#limits = limits;
    this.#listener = listener;
    this.#demand = new Demand(clock);
    this.limit = new ServerLimit(clock, dialler.name);
    this.#openings = new Openings(clock, {
      onOverdue: () => listener.onChange(),
      onSpareDelayed: () => this.limit.onQueued(),
      onSpareSettled: (connection, failure) => {
        if (failure === null) this.limit.onAccepted();
        else this.noteRefusal(failure.error);
        this.#takeBack(connection, "call", failure === null);
      },
    });
  }

  get size(): number {
    return this.#all.size;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Whether the server's limit leaves no connection for calls, or no other for leases. */
  get isShort(): boolean {
    return this.#dialler.isAtLimit === true && this.#all.size <= this.#reserved;
  }

  get isAtCallLimit(): boolean {
    return this.#loans.call.size >= callLimit(this.#state());
  }

  /** The loans for calls and leases. */
  loans(): Loan[] {
    return [...this.#loans.call, ...this.#loans.lease];
  }

  /** From now on, calls leave one connection to leases. */
  reserve(): void {
    this.#reserved = 1;
  }

  /** @param queued the calls that have no connection, including one that is arriving */
  recordDemand(queued: number, isArrival: boolean): void {
    this.#demand.record(this.#loans.call.size + queued > LIGHT_CALLS, isArrival);
  }

  /** Returns null if the statement has to wait. */
  lend(queue: QueueName, isOverdue: boolean): Loan | null {
    this.#closeStale();
    const choice = choose(this.#state(), queue, isOverdue);
    if (choice === "wait" || (choice === "replace" && !this.#evict())) return null;
    const [idle] = typeof choice === "number" ? this.#idle.splice(choice, 1) : [];
    const { connection, opened } =
      idle === undefined ? outsideTrace(() => this.#dialler.dial()) : { connection: idle.connection, opened: null };
    opened?.catch(() => undefined);
    const purpose = queue === "background" ? "call" : queue;
    const loan = { queue, purpose, connection, opened, since: this.#clock.now(), callers: 1 };
    this.#all.add(connection);
    this.#loans[queue].add(loan);
    this.#loans[purpose].add(loan);
    return loan;
  }

  /** Resolves when the loan's new connection has opened, or `substitute` has given it another. */
  async untilOpen(loan: Loan, opened: Promise<void>, remainingMs: number): Promise<void> {
    const { connection } = loan;
    await this.#openings.wait(loan, opened, Math.min(OVERDUE_MS, remainingMs / 4));
    if (loan.connection === connection) this.limit.onAccepted();
  }

  /** Gives idle connections to the loans of a purpose whose own are overdue to open. */
  substitute(purpose: Purpose): void {
    this.#openings.replace((loan) => {
      const at = loan.purpose === purpose ? chooseSubstitute(this.#state(), purpose, loan.since) : null;
      if (at === null || this.#idle[at]?.connection.isOpen !== true) return undefined;
      return this.#idle.splice(at, 1)[0]?.connection;
    });
  }

  /** Call it with the error of a connection that did not open. Returns whether it was a refusal. */
  noteRefusal(error: unknown): boolean {
    const isFull = isOverLimit(error);
    if (!isFull && !isRejectedLogin(error)) return false;
    this.limit.onRefused(error);
    if (isFull && this.#all.size - 1 <= this.#reserved) this.#listener.onShortage();
    return true;
  }

  release(loan: Loan, isUsable: boolean): void {
    this.#loans[loan.queue].delete(loan);
    this.#loans[loan.purpose].delete(loan);
    if (isUsable && this.#clock.now() - loan.since < OVERDUE_MS) this.#timedOutAt = Number.NEGATIVE_INFINITY;
    if (loan.purpose === "call" && this.#open === 1) this.#isSharing = true;
    this.#takeBack(loan.connection, loan.purpose, isUsable);
  }

  /**
   * Closes the idle connections, because if one has died silently, the others probably have too. A full server would not
   * replace the one for leases, so that is left to the next renewal to test.
   */
  distrustIdle(): void {
    const { lease, longPoll } = this.#loans;
    this.#timedOutAt = this.#clock.now();
    this.#closeIdle((_, at) => at >= this.#reserved - lease.size - longPoll.size);
  }

  renew(): void {
    this.#closeIdle(() => true);
    for (const connection of this.#all) this.#outdated.add(connection);
  }

  keepIdle(keeps: boolean): void {
    this.#keepsIdle = keeps;
    if (!keeps) this.#closeIdle(() => true);
  }

  close(): void {
    this.#isClosed = true;
    this.#idleTimer?.cancel();
    this.#closeIdle(() => true);
    for (const connection of this.#all) connection.destroy();
  }

  get #open(): number {
    return this.#all.size - this.#openings.size;
  }

  #state(): PoolState {
    const { lease, call, background, longPoll } = this.#loans;
    const [oldestLease] = lease;
    const open = this.#open;
    return {
      now: this.#clock.now(),
      maxCalls: this.#limits.maxCalls,
      total: this.#limits.total(),
      reserved: this.#reserved,
      connections: this.#all.size,
      open,
      idle: this.#idle,
      loans: { lease: lease.size, call: call.size, background: background.size, longPoll: longPoll.size },
      oldestLeaseAt: oldestLease?.since ?? null,
      isRefused: this.limit.refusal !== null,
      isStalled: this.#openings.isOverdue && open > 0,
      timedOutAt: this.#isSharing ? Number.NEGATIVE_INFINITY : this.#timedOutAt,
      isBusy: this.#limits.isEager || this.#demand.isHigh,
    };
  }

  #closeStale(): void {
    // The monotonic clock may stop while a virtual machine is suspended.
    const now = this.#clock.wallClock();
    if (now - this.#takenAt > MAX_UNUSED_MS) this.renew();
    this.#takenAt = now;
    this.#closeIdle(({ connection, since }) => !connection.isOpen || this.#clock.now() - since > MAX_UNUSED_MS);
  }

  /**
   * Closes a connection that may be silent, so that an overdue renewal can open one within the total. A statement whose
   * caller still waits is never interrupted.
   * @returns false unless the pool has capacity at once
   */
  #evict(): boolean {
    const hasIdle = this.#idle.length > 0;
    if (hasIdle) this.#closeIdle((_, at) => at === 0);
    else ([...this.#loans.lease].find(({ callers }) => callers === 0)?.connection ?? this.#openings.spare)?.destroy();
    return hasIdle;
  }

  #takeBack(connection: Connection, purpose: Purpose, isUsable: boolean): void {
    const isIntact = isUsable && connection.isOpen && !this.#isClosed;
    if (isIntact && this.#open > 1) this.#isSharing = false;
    if (isIntact && this.#keepsIdle && !this.#outdated.has(connection)) {
      this.#idle[purpose === "call" ? "push" : "unshift"]({ connection, since: this.#clock.now() });
      this.#scheduleIdleCheck();
    } else {
      this.#all.delete(connection);
      if (isIntact) connection.end();
      else connection.destroy();
    }
    this.#listener.onChange();
  }

  #scheduleIdleCheck(): void {
    if (this.#all.size <= 1 + this.#reserved) return;
    this.#idleTimer ??= this.#clock.after(IDLE_CHECK_MS, () => {
      this.#idleTimer = null;
      const isLoadGone = this.#demand.isGone && !this.#limits.isEager;
      this.#closeIdle(({ since }) => isSurplus(this.#state(), since, isLoadGone));
      this.#scheduleIdleCheck();
    });
  }

  #closeIdle(isUnwanted: (idle: Idle, at: number) => boolean): void {
    this.#idle = this.#idle.filter((idle, at) => {
      if (!isUnwanted(idle, at)) return true;
      this.#all.delete(idle.connection);
      if (idle.connection.isOpen) idle.connection.end();
      return false;
    });
  }
}

/**
 * A small connection pool whose waits and queries end with an `OperationContext`. It opens few connections unless the
 * load lasts, keeps one from calls for the sake of leases, and makes do with those that it has if the server is full
 * or it has reached its total. Background work has a queue of its own, and leaves a connection to the other calls.
 */
import type { Clock, Scheduled } from "../../../../environment.ts";
import type { QuorateError } from "../../../../errors.ts";
import { BACKGROUND } from "../../../../shared/arguments/background.ts";
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import { storeErrors } from "../../../connection/errors.ts";
import { PoolQueue } from "../../../connection/overload/pool-queue.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { Demand } from "./demand.ts";
import { isOverLimit, sqlStateOf } from "./errors.ts";
import { type Idle, type Loan, type Purpose, QUEUES, type QueueName, type Share, type Waiter } from "./loans.ts";
import { Openings } from "./openings.ts";
import type { Connection } from "./pg.ts";
import {
  type CallKind,
  type Outcome,
  poolBusy,
  queuedCall,
  type Sharer,
  type TakeWaiting,
  waitAsLongAsCaller,
  waitWhileServed,
} from "./queueing.ts";
import { ServerLimit } from "./server-limit.ts";
import type { Dialler } from "./target.ts";

/** The connections for calls under a light load. With two, a read need not wait for a write's flush. */
const LIGHT_CALLS = 2;
/** A call that has waited this long, or for a quarter of its timeout, opens a connection under any load. */
const MAX_WAIT_MS = 1_000;
/** While both wait, this many calls get a connection for each background statement. */
const CALLS_PER_BACKGROUND = 3;
/** Overdue renewals overlap, each on a connection of its own. The long poll also counts. */
const MAX_RESERVED = 4;
/**
 * A lease's statement that takes longer may be on a dead connection. One that waits longer opens another. A connection
 * that takes longer to open may be in a pooler's queue.
 */
const OVERDUE_MS = 200;
const WAIT_CHECK_MS = 25;
const IDLE_CHECK_MS = 1_000;
/**
 * Idle connections are closed after this long, except for one for calls and one for leases. A new one costs the server
 * as much as dozens of statements, because it compiles and plans each function again.
 */
const IDLE_MS = 30_000;
/** A connection that was unused for longer, as in a frozen process, may have been dropped without notice. */
const MAX_UNUSED_MS = 120_000;
/** How long a connection may take to open, or to finish a query whose caller has left. */
const ABANDON_MS = 30_000;
/** A connection is not suspected until its statement has taken this many times as long as usual. */
const SUSPECT_LATENCIES = 4;
/** The SQLSTATEs after which a session is still a usable primary: Quorate's own, conflicts and the server's timeouts. */
const HARMLESS = /^(QR|40|55P03|57014)/;

export class Pool {
  readonly limit: ServerLimit;
  /** Called when the server refuses a connection while `isShort`. */
  onShortage: () => void = () => undefined;
  readonly #dialler: Dialler;
  readonly #clock: Clock;
  readonly #maxCalls: number;
  readonly #total: () => number;
  /** Whether every load counts as a lasting one. */
  readonly #isEager: boolean;
  readonly #demand: Demand;
  readonly #all = new Set<Connection>();
  readonly #openings: Openings<Loan>;
  readonly #outdated = new WeakSet<Connection>();
  /** Calls take and return connections at the end, and the others at the start, so spare ones age in between. */
  #idle: Idle[] = [];
  readonly #loans: Record<Purpose, Set<Loan>> = { lease: new Set(), call: new Set(), longPoll: new Set() };
  /** A subset of the loans for calls. */
  readonly #backgroundLoans = new Set<Loan>();
  #callsSinceBackground = 0;
  readonly #sharers: Partial<Record<QueueName, Map<Waiter, Sharer<never>>>> = {
    call: new Map(),
    background: new Map(),
  };
  readonly #waiting: Record<QueueName, PoolQueue<Waiter>> = {
    lease: new PoolQueue(),
    call: new PoolQueue(),
    background: new PoolQueue(),
    longPoll: new PoolQueue(),
  };
  /** Includes the writes that their queue has shed, which wait for their timeout. */
  readonly #waiters = new Set<Waiter>();
  #busyError: QuorateError | null = null;
  /** The number of connections that calls must leave to leases. */
  #reserved: 0 | 1 = 0;
  #idleTimer: Scheduled | null = null;
  #waitTimer: Scheduled | null = null;
  #takenAt = 0;
  #isClosed = false;
  #keepsConnections = true;

  /**
   * @param size the most connections for calls
   * @param total returns the most connections for all purposes, including those that are opening. At least 2.
   */
  constructor(
    dialler: Dialler,
    clock: Clock,
    size: number,
    isEager: boolean = false,
    total: () => number = () => Infinity,
  ) {
    this.#dialler = dialler;
    this.#clock = clock;
    this.#maxCalls = size;
    this.#total = total;
    this.#isEager = isEager;
    this.#demand = new Demand(clock);
    this.limit = new ServerLimit(clock, dialler.name);
    this.#openings = new Openings(clock, {
      onOverdue: () => this.#serveWaiters(false),
      onSpareDelayed: () => this.limit.onQueued(),
      onSpareSettled: (connection, failure) => {
        if (failure === null) this.limit.onAccepted();
        else if (isOverLimit(failure.error)) this.#onRefused(failure.error);
        this.#takeBack(connection, "call", failure === null);
      },
    });
  }

  /**
   * Runs `work` on a connection. Rejects when `ctx` ends, and does not start `work` after that.
   * @param outlivesTimeout whether a late response is of use. Otherwise a connection that takes the whole timeout is closed.
   * @param sharer offered to the `work` of other calls while this one waits. A pool's sharers all have one type.
   */
  async use<T, Call extends Sharer<T> = Sharer<T>>(
    ctx: OperationContext,
    work: (connection: Connection, takeWaiting?: TakeWaiting<Call>) => Promise<T>,
    outlivesTimeout = false,
    purpose: Purpose = "call",
    kind: CallKind = "read",
    sharer?: Call,
  ): Promise<T> {
    const calledAt = this.#clock.now();
    if (purpose !== "call") this.#reserved = 1;
    const isBackground = kind === "read" ? ctx.admission?.[BACKGROUND] : ctx.caller?.isBackground;
    const queue = purpose === "call" && isBackground ? "background" : purpose;
    for (let isRetry = false; ; isRetry = true) {
      if (this.#isClosed) throw storeErrors.closed(ctx.what);
      if (purpose === "call") this.#recordDemand(1);
      const isNext = isRetry || this.#waiting[queue].size === 0;
      const free = isNext ? this.#lend(queue, false) : null;
      const given = free ?? (await this.#wait(queue, ctx, isRetry ? "urgent" : kind, sharer));
      const loan = "loan" in given ? given.loan : given;
      const running =
        "loan" in given
          ? (given.outcome as Promise<Outcome<T>>)
          : (loan.running = this.#run(loan, ctx, (connection) => work(connection, this.#offer(queue, loan))));
      try {
        const outcome = await ctx.race(running);
        if (outcome !== null) return outcome.result;
      } catch (error) {
        const queuedMs = free === null ? loan.since - calledAt : 0;
        if (error === ctx.reason && loan.callers === 1)
          this.#abandon(loan, ctx.reason?.code === "TIMEOUT", outlivesTimeout, queuedMs);
        throw error;
      } finally {
        loan.callers--;
      }
    }
  }

  /** Whether the server's limit leaves the pool without a connection for calls, or without another for leases. */
  get isShort(): boolean {
    return this.#dialler.isAtLimit === true && this.#all.size <= this.#reserved;
  }

  /** Whether the total is too low for a long poll besides the calls and a renewal. */
  get isCapped(): boolean {
    return this.#total() < this.#maxCalls + 2;
  }

  /** Whether one of the connections is to this server process. Behind a pooler, none is known to be. */
  isConnectedTo(processId: number): boolean {
    for (const { client } of this.#all) if (client.processID === processId) return true;
    return false;
  }

  /** Replaces all connections, the busy ones when their work ends. They may lead to a former primary. */
  renew(): void {
    this.#closeIdle(() => true);
    for (const connection of this.#all) this.#outdated.add(connection);
  }

  /** While it is false, each connection is closed as soon as it has no work. */
  keepConnections(keeps: boolean): void {
    this.#keepsConnections = keeps;
    if (!keeps) this.#closeIdle(() => true);
  }

  close(): void {
    this.#isClosed = true;
    this.#idleTimer?.cancel();
    this.#waitTimer?.cancel();
    this.#closeIdle(() => true);
    for (const connection of this.#all) connection.destroy();
    for (const waiter of this.#waiters) {
      for (const queue of QUEUES) this.#waiting[queue].delete(waiter);
      waiter.reject(storeErrors.closed(waiter.ctx.what));
    }
  }

  /** Resolves to null if the server is full, and the pool has another connection to wait for. */
  async #run<T>(loan: Loan, ctx: OperationContext, work: (connection: Connection) => Promise<T>): Promise<Outcome<T>> {
    const { connection, opened } = loan;
    let hasOpened = opened === null;
    try {
      if (opened !== null) {
        await this.#openings.wait(loan, opened, Math.min(OVERDUE_MS, ctx.remainingMs / 4));
        hasOpened = true;
        if (loan.connection === connection) this.limit.onAccepted();
      }
      ctx.throwIfDone();
      const sentAt = this.#clock.now();
      const result = await work(loan.connection);
      const queue = this.#backgroundLoans.has(loan) ? "background" : loan.purpose;
      if (loan.purpose === "call") this.#waiting[queue].recordLatency(this.#clock.now() - sentAt);
      this.#release(loan, true);
      return { result };
    } catch (error) {
      const isRefused = !hasOpened && isOverLimit(error);
      const others = this.#all.size - 1;
      if (isRefused) this.#onRefused(error);
      this.#release(loan, error === ctx.reason || HARMLESS.test(sqlStateOf(error) ?? ""));
      if (isRefused && others > 0) return null;
      throw error;
    }
  }

  #onRefused(error: unknown): void {
    this.limit.onRefused(error);
    if (this.#all.size - 1 <= this.#reserved) this.onShortage();
  }

  /** Returns undefined if no call of the queue could share the loan's statement. */
  #offer<Call>(queue: QueueName, loan: Loan): TakeWaiting<Call> | undefined {
    const [sharers, waiting] = [this.#sharers[queue], this.#waiting[queue]];
    if (sharers === undefined || sharers.size === 0) return undefined;
    return (choose) => {
      for (const [waiter, sharer] of sharers) {
        const choice = waiting.isInTurn(waiter) && !waiter.ctx.hasGivenUp ? choose(sharer as Call) : "skip";
        if (choice === "stop") break;
        sharers.delete(waiter);
        if (choice === "skip") continue;
        waiting.delete(waiter);
        loan.callers++;
        waiter.resolve({ loan, outcome: new Promise((resolve) => (sharer.settle = resolve)) });
      }
      this.#recordDemand(0);
    };
  }

  async #wait(queue: QueueName, ctx: OperationContext, kind: CallKind, sharer?: Sharer<never>): Promise<Loan | Share> {
    const overdueAt = this.#clock.now() + Math.min(queue === "lease" ? OVERDUE_MS : MAX_WAIT_MS, ctx.remainingMs / 4);
    const waiter = {
      ...Promise.withResolvers<Loan | Share>(),
      ...queuedCall(ctx, kind, this.#clock.now()),
      ctx,
      overdueAt,
    };
    this.#waiting[queue].add(waiter);
    if (sharer?.isAlone === false) this.#sharers[queue]?.set(waiter, sharer);
    this.#waiters.add(waiter);
    this.#busyError ??= poolBusy(this.#dialler.name, this.#total() > this.#maxCalls ? this.#maxCalls : null);
    ctx.lastFailure = this.limit.refusal ?? ctx.lastFailure ?? this.#busyError;
    const resumeTimeout =
      waitAsLongAsCaller(ctx, waiter) ??
      waitWhileServed(ctx, this.#clock, () => this.#waiting.call.responses + this.#waiting.background.responses);
    this.#scheduleWaitCheck();
    try {
      return await ctx.race(waiter.promise);
    } catch (error) {
      this.#waiting[queue].delete(waiter);
      this.#recordDemand(0);
      // It may have been served in the same instant.
      const giveBack = (given: Loan | Share): void => {
        if (!("loan" in given)) this.#release(given, given.opened === null);
        else if (--given.loan.callers === 0) this.#abandon(given.loan, false, false, 0);
      };
      waiter.promise.then(giveBack, () => undefined);
      throw error;
    } finally {
      this.#waiters.delete(waiter);
      this.#sharers[queue]?.delete(waiter);
      if (ctx.lastFailure === this.#busyError) ctx.lastFailure = null;
      resumeTimeout?.();
    }
  }

  #serveWaiters(isCheck: boolean): void {
    for (const queue of QUEUES) {
      this.#openings.replace((loan) => (loan.purpose === queue ? this.#replacementFor(loan) : undefined));
      if (queue === "call" && this.#callsSinceBackground >= CALLS_PER_BACKGROUND)
        this.#serveNext("background", isCheck);
      while (this.#serveNext(queue, isCheck));
      if (this.#waiting[queue].size > 0) this.#scheduleWaitCheck();
    }
  }

  #serveNext(queue: QueueName, isCheck: boolean): boolean {
    const waiting = this.#waiting[queue];
    if (waiting.size === 0) return false;
    const now = this.#clock.now();
    const mayGrow = queue === "background" || (isCheck && (queue !== "call" || this.#loans.call.size < this.#size));
    try {
      const loan = this.#lend(queue, mayGrow && waiting.some(({ overdueAt }) => overdueAt <= now));
      if (loan === null) return false;
      waiting.take(now).resolve(loan);
    } catch (error) {
      waiting.take(now).reject(error);
    }
    return true;
  }

  #scheduleWaitCheck(): void {
    this.#waitTimer ??= this.#clock.after(WAIT_CHECK_MS, () => {
      this.#waitTimer = null;
      this.#serveWaiters(true);
    });
  }

  #recordDemand(arriving: 0 | 1): void {
    const { call, background } = this.#waiting;
    this.#demand.record(this.#loans.call.size + call.size + background.size + arriving > LIGHT_CALLS, arriving > 0);
  }

  /** Returns null if the caller has to wait. */
  #lend(queue: QueueName, isOverdue: boolean): Loan | null {
    const isBackground = queue === "background";
    if (isBackground && this.#backgroundLoans.size >= this.#backgroundLimit(isOverdue)) return null;
    const purpose = isBackground ? "call" : queue;
    // The monotonic clock may stop while a virtual machine is suspended.
    const now = this.#clock.wallClock();
    if (now - this.#takenAt > MAX_UNUSED_MS) this.renew();
    this.#takenAt = now;
    this.#closeIdle(({ connection, since }) => !connection.isOpen || this.#clock.now() - since > MAX_UNUSED_MS);
    const isRefused = this.limit.refusal !== null && this.#all.size > 0;
    const choice =
      purpose === "call"
        ? this.#chooseForCall(isRefused || this.#isStalled, isOverdue)
        : this.#chooseReserved(purpose, isRefused, isOverdue);
    if (choice === undefined) return null;
    if (choice === "new" && this.#all.size >= this.#total() && !(purpose === "lease" && isOverdue && this.#evict()))
      return null;
    if (choice !== "new") this.#idle.splice(this.#idle.indexOf(choice), 1);
    const { connection, opened } =
      choice === "new" ? outsideTrace(() => this.#dialler.dial()) : { connection: choice.connection, opened: null };
    opened?.catch(() => undefined);
    const loan = { purpose, connection, opened, since: this.#clock.now(), callers: 1 };
    if (isBackground) this.#backgroundLoans.add(loan);
    if (purpose === "call")
      this.#callsSinceBackground =
        isBackground || this.#waiting.background.size === 0 ? 0 : this.#callsSinceBackground + 1;
    this.#all.add(connection);
    this.#loans[purpose].add(loan);
    return loan;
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

  /** The most connections for calls. */
  get #size(): number {
    return Math.min(this.#maxCalls, this.#total() - this.#reserved);
  }

  /** The number of connections that have responded. */
  get #open(): number {
    return this.#all.size - this.#openings.size;
  }

  /** Whether some connections work, while a new one is overdue. */
  get #isStalled(): boolean {
    return this.#openings.isOverdue && this.#open > 0;
  }

  /** Takes an idle connection for a loan whose own is still opening. A lease trusts only one that has responded since. */
  #replacementFor({ purpose, since }: Loan): Connection | undefined {
    const idle = purpose === "call" ? this.#idleForCall(true) : this.#idle.find((each) => each.since >= since);
    if (idle === undefined || !idle.connection.isOpen) return undefined;
    this.#idle.splice(this.#idle.indexOf(idle), 1);
    return idle.connection;
  }

  /** Calls leave a connection to leases, unless it is the only one that the pool can get. */
  #idleForCall(isFull: boolean): Idle | undefined {
    const { lease, longPoll } = this.#loans;
    const isSpare = this.#idle.length + lease.size + longPoll.size > this.#reserved;
    return isSpare || (isFull && this.#open === 1) ? this.#idle.at(-1) : undefined;
  }

  #backgroundLimit(isOverdue: boolean): number {
    const isFull = this.limit.refusal !== null || this.#isStalled;
    const available = isFull ? Math.min(this.#size, this.#open - this.#reserved) : this.#size;
    return isOverdue || this.#isEager || this.#demand.isHigh ? Math.max(1, available - 1) : 1;
  }

  #chooseForCall(isFull: boolean, isOverdue: boolean): Idle | "new" | undefined {
    const [calls, total] = [this.#loans.call.size, this.#all.size];
    if (calls >= this.#size) return undefined;
    const idle = this.#idleForCall(isFull);
    if (idle !== undefined) return idle;
    const isBehindBackground = calls > 0 && calls === this.#backgroundLoans.size;
    const isLight = (calls < LIGHT_CALLS && total <= LIGHT_CALLS) || isBehindBackground;
    return !isFull && (isLight || isOverdue || this.#isEager || this.#demand.isHigh) ? "new" : undefined;
  }

  #chooseReserved(purpose: Purpose, isRefused: boolean, isOverdue: boolean): Idle | "new" | undefined {
    const { lease, longPoll } = this.#loans;
    if (lease.size + longPoll.size >= MAX_RESERVED) return undefined;
    if (isRefused) return this.#idle[0];
    const [oldest] = lease;
    if (oldest === undefined) return this.#idle[0] ?? (isOverdue || !this.#isStalled ? "new" : undefined);
    const overdueAt = oldest.since + OVERDUE_MS;
    if (purpose === "longPoll" || this.#clock.now() < overdueAt)
      return this.#idle[0] ?? (isOverdue ? "new" : undefined);
    // Only a connection that has responded since then is known to be alive.
    return this.#idle.find(({ since }) => since >= overdueAt) ?? "new";
  }

  #release(loan: Loan, isUsable: boolean): void {
    this.#loans[loan.purpose].delete(loan);
    this.#backgroundLoans.delete(loan);
    this.#takeBack(loan.connection, loan.purpose, isUsable);
  }

  #takeBack(connection: Connection, purpose: Purpose, isUsable: boolean): void {
    const isIntact = isUsable && connection.isOpen && !this.#isClosed;
    if (isIntact && this.#keepsConnections && !this.#outdated.has(connection)) {
      this.#idle[purpose === "call" ? "push" : "unshift"]({ connection, since: this.#clock.now() });
      this.#scheduleIdleCheck();
    } else {
      this.#all.delete(connection);
      if (isIntact) connection.end();
      else connection.destroy();
    }
    this.#recordDemand(0);
    this.#serveWaiters(false);
  }

  #abandon({ connection, since, running }: Loan, timedOut: boolean, outlivesTimeout: boolean, queuedMs: number): void {
    // Neither time in the queue nor a timeout below the usual latency says anything about the connection.
    const latencyMs = this.#waiting.call.latencyMs || this.#waiting.background.latencyMs;
    const usualMs = since + SUSPECT_LATENCIES * latencyMs - this.#clock.now();
    const graceMs = Math.min(ABANDON_MS, Math.max(queuedMs, usualMs));
    // If one connection has died silently, the others probably have too. A full server would not replace the one for
    // leases, so that is left to the next renewal to test.
    const { lease, longPoll } = this.#loans;
    const closeOthers = (): void => this.#closeIdle((_, at) => at >= this.#reserved - lease.size - longPoll.size);
    if (timedOut && graceMs === 0) closeOthers();
    const suspicion = timedOut && graceMs > 0 ? this.#clock.after(graceMs, closeOthers) : null;
    // Cancel requests can crash PgBouncer 1.18 and 1.19 (pgbouncer/pgbouncer#801, #904).
    const close = (): void => (this.#dialler.isDirect === true ? connection.cancel() : connection.destroy());
    const timer = this.#clock.after(timedOut && !outlivesTimeout ? graceMs : ABANDON_MS, close);
    const cancel = (): void => {
      timer.cancel();
      suspicion?.cancel();
    };
    running?.then(cancel, cancel);
  }

  #scheduleIdleCheck(): void {
    if (this.#all.size <= 1 + this.#reserved) return;
    this.#idleTimer ??= this.#clock.after(IDLE_CHECK_MS, () => {
      this.#idleTimer = null;
      const most = this.#demand.isGone && !this.#isEager ? LIGHT_CALLS + 1 : Number.POSITIVE_INFINITY;
      const usedBefore = this.#clock.now() - IDLE_MS;
      this.#closeIdle(({ since }) => this.#open > (since <= usedBefore ? 1 + this.#reserved : most));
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

/** A small connection pool whose waits and queries end with an `OperationContext`. */
import type { Clock, Scheduled } from "../../../../environment.ts";
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import { storeErrors } from "../../../connection/errors.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { sqlStateOf } from "./errors.ts";
import type { Connection } from "./pg.ts";
import type { Dialler } from "./target.ts";

/** Idle connections are closed after this long, except for one. */
const IDLE_MS = 10_000;
/** A connection that was unused for longer, as in a frozen process, may have been dropped without notice. */
const MAX_UNUSED_MS = 120_000;
/** How long a connection may take to open, or to finish a query whose caller has left. */
const ABANDON_MS = 30_000;
/** The SQLSTATEs after which a session is still a usable primary: Quorate's own, conflicts and the server's timeouts. */
const HARMLESS = /^(QR|40|55P03|57014)/;

export class Pool {
  readonly #dialler: Dialler;
  readonly #clock: Clock;
  readonly #all = new Set<Connection>();
  readonly #outdated = new WeakSet<Connection>();
  /** The most recently used connection is last. */
  #idle: { readonly connection: Connection; readonly since: number }[] = [];
  readonly #waiting = new Set<() => void>();
  #free: number;
  #idleTimer: Scheduled | null = null;
  #takenAt = 0;
  #isClosed = false;
  #keepsConnections = true;

  constructor(dialler: Dialler, clock: Clock, size: number) {
    this.#dialler = dialler;
    this.#clock = clock;
    this.#free = size;
  }

  /**
   * Runs `work` on a connection. Rejects when `ctx` ends, and does not start `work` after that.
   * @param outlivesTimeout whether a late response is of use. Otherwise a timeout closes the connection.
   */
  async use<T>(
    ctx: OperationContext,
    work: (connection: Connection) => Promise<T>,
    outlivesTimeout = false,
  ): Promise<T> {
    if (this.#isClosed) throw storeErrors.closed(ctx.what);
    if (this.#free > 0) this.#free--;
    else await this.#waitForSlot(ctx);
    const { connection, opened } = this.#take();
    const running = (
      opened === null ? work(connection) : opened.then(() => (ctx.throwIfDone(), work(connection)))
    ).then(
      (result) => {
        this.#release(connection, true);
        return result;
      },
      (error: unknown) => {
        this.#release(connection, error === ctx.reason || HARMLESS.test(sqlStateOf(error) ?? ""));
        throw error;
      },
    );
    try {
      return await ctx.race(running);
    } catch (error) {
      if (error === ctx.reason) this.#abandon(connection, running, ctx.reason?.code === "TIMEOUT", outlivesTimeout);
      throw error;
    }
  }

  /** Whether one of the connections is to this server process. Behind a pooler, none is known to be. */
  isConnectedTo(processId: number): boolean {
    for (const { client } of this.#all) if (client.processID === processId) return true;
    return false;
  }

  /** Replaces all connections, the busy ones when their work ends. They may lead to a former primary. */
  renew(): void {
    this.#closeIdle(Number.POSITIVE_INFINITY, 0);
    for (const connection of this.#all) this.#outdated.add(connection);
  }

  /** While it is false, each connection is closed as soon as it has no work. */
  keepConnections(keeps: boolean): void {
    this.#keepsConnections = keeps;
    if (!keeps) this.#closeIdle(Number.POSITIVE_INFINITY, 0);
  }

  close(): void {
    this.#isClosed = true;
    this.#idleTimer?.cancel();
    this.#closeIdle(Number.POSITIVE_INFINITY, 0);
    for (const connection of this.#all) connection.destroy();
  }

  async #waitForSlot(ctx: OperationContext): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#waiting.add(resolve);
    try {
      await ctx.race(promise);
      ctx.throwIfDone();
    } catch (error) {
      if (!this.#waiting.delete(resolve)) this.#freeSlot();
      throw error;
    }
  }

  #freeSlot(): void {
    const [next] = this.#waiting;
    if (next === undefined) this.#free++;
    else if (this.#waiting.delete(next)) next();
  }

  #take(): { readonly connection: Connection; readonly opened: Promise<void> | null } {
    // The monotonic clock may stop while a virtual machine is suspended.
    const now = this.#clock.wallClock();
    if (now - this.#takenAt > MAX_UNUSED_MS) this.renew();
    this.#takenAt = now;
    for (let idle = this.#idle.pop(); idle !== undefined; idle = this.#idle.pop()) {
      if (idle.connection.isOpen) return { connection: idle.connection, opened: null };
      this.#all.delete(idle.connection);
    }
    try {
      const dialled = outsideTrace(() => this.#dialler.dial());
      this.#all.add(dialled.connection);
      return dialled;
    } catch (error) {
      this.#freeSlot();
      throw error;
    }
  }

  #release(connection: Connection, isUsable: boolean): void {
    const isIntact = isUsable && connection.isOpen && !this.#isClosed;
    if (isIntact && this.#keepsConnections && !this.#outdated.has(connection)) {
      this.#idle.push({ connection, since: this.#clock.now() });
      if (this.#idle.length > 1) this.#scheduleIdleCheck();
    } else {
      this.#all.delete(connection);
      if (isIntact) connection.end();
      else connection.destroy();
    }
    this.#freeSlot();
  }

  #abandon(connection: Connection, running: Promise<unknown>, timedOut: boolean, outlivesTimeout: boolean): void {
    // If one connection has died silently, the others probably have too.
    if (timedOut) this.#closeIdle(Number.POSITIVE_INFINITY, 0);
    // Cancel requests can crash PgBouncer 1.18 and 1.19 (pgbouncer/pgbouncer#801, #904).
    const close = (): void => (this.#dialler.isDirect === true ? connection.cancel() : connection.destroy());
    const timer = this.#clock.after(timedOut && !outlivesTimeout ? 0 : ABANDON_MS, close);
    const cancel = (): void => timer.cancel();
    running.then(cancel, cancel);
  }

  #scheduleIdleCheck(): void {
    this.#idleTimer ??= this.#clock.after(IDLE_MS, () => {
      this.#idleTimer = null;
      this.#closeIdle(this.#clock.now() - IDLE_MS, 1);
      if (this.#idle.length > 1) this.#scheduleIdleCheck();
    });
  }

  #closeIdle(usedBefore: number, keep: number): void {
    const stale = this.#idle.filter(({ since }, at) => since <= usedBefore && at < this.#idle.length - keep);
    this.#idle = this.#idle.slice(stale.length);
    for (const { connection } of stale) {
      this.#all.delete(connection);
      connection.end();
    }
  }
}

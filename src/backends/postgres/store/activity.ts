/**
 * Suspends the background work of a client that has no call, watch or session, so that it needs no connection. The next
 * call first does the work that was missed, as it does after the process was paused.
 */

import type { ClientActivity } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock, Scheduled } from "../../../environment.ts";

const TICK_MS = 500;
/** A longer time between two ticks means that the process was paused. */
const PAUSE_MS = 2_000;
/** A session with a longer TTL, such as the writers', has ample time to connect for each renewal. */
const MAX_CONNECTED_TTL_MS = 300_000;

export interface ActivityHooks {
  isWatching(): boolean;
  setIdle(isIdle: boolean): void;
  /** The work that every call must wait for. It must not make calls of the store. */
  catchUp(ctx: OperationContext): Promise<void>;
}

export class Activity implements ClientActivity {
  /** Further work for the calls that have waited for `catchUp`. It may call the store, and must not reject. */
  afterCatchUp: () => Promise<void> = () => Promise.resolve();
  readonly #clock: Clock;
  readonly #idleTimeoutMs: number;
  readonly #hooks: ActivityHooks;
  readonly #idleListeners: (() => void)[] = [];
  /** The calls in flight, and the sessions. */
  #users = 0;
  /** Counted in ticks, so that a pause in the middle of an operation is not taken for idleness. */
  #unusedMs = 0;
  #tickedAt = { now: 0, wallClock: 0 };
  #timer: Scheduled | null = null;
  /** Set while the client is idle. */
  #resumed: PromiseWithResolvers<void> | null = null;
  #isBehind = false;
  #catchingUp: Promise<void> | null = null;

  constructor(clock: Clock, idleTimeoutMs: number, hooks: ActivityHooks) {
    this.#clock = clock;
    this.#idleTimeoutMs = idleTimeoutMs;
    this.#hooks = hooks;
    this.#schedule();
  }

  touch(): void {
    this.#unusedMs = 0;
    if (this.#resumed === null) return;
    this.#resumed.resolve();
    this.#resumed = null;
    this.#hooks.setIdle(false);
    this.#schedule();
  }

  /** Keeps the client active until `leave`. */
  enter(): void {
    this.#users++;
    this.touch();
  }

  leave(): void {
    this.#users--;
  }

  onSession(ttlMs: number): (() => void) | undefined {
    if (ttlMs > MAX_CONNECTED_TTL_MS) return undefined;
    this.enter();
    return () => this.leave();
  }

  onIdle(listener: () => void): void {
    this.#idleListeners.push(listener);
  }

  get isIdle(): boolean {
    return this.#resumed !== null;
  }

  /** Background work awaits this before each step. */
  async untilActive(ctx: OperationContext): Promise<void> {
    if (this.#resumed !== null) await ctx.race(this.#resumed.promise);
  }

  /** Whether a call must await `catchUp` before it reads or compares keys. */
  get isBehind(): boolean {
    const { now, wallClock } = this.#tickedAt;
    // The monotonic clock may stop while a virtual machine is suspended.
    this.#isBehind ||= Math.max(this.#clock.now() - now, this.#clock.wallClock() - wallClock) > PAUSE_MS;
    return this.#isBehind;
  }

  /** One caller does the work, within its own deadline. If it fails, the next takes over. */
  async catchUp(ctx: OperationContext): Promise<void> {
    this.touch();
    while (this.isBehind) {
      if (this.#catchingUp !== null) {
        await ctx.race(this.#catchingUp);
        continue;
      }
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#catchingUp = promise;
      try {
        await this.#hooks.catchUp(ctx);
        this.#isBehind = false;
        this.#schedule();
        await ctx.race(this.afterCatchUp());
      } finally {
        this.#catchingUp = null;
        resolve();
      }
    }
  }

  close(): void {
    this.#timer?.cancel();
    this.#resumed = null;
  }

  #schedule(): void {
    this.#timer?.cancel();
    this.#tickedAt = { now: this.#clock.now(), wallClock: this.#clock.wallClock() };
    this.#timer = this.#clock.after(TICK_MS, () => this.#tick());
  }

  #tick(): void {
    this.#unusedMs = this.#users > 0 || this.#hooks.isWatching() ? 0 : this.#unusedMs + TICK_MS;
    const isIdle = this.#unusedMs > this.#idleTimeoutMs;
    this.#isBehind = isIdle || this.isBehind;
    if (!isIdle) return this.#schedule();
    this.#resumed = Promise.withResolvers();
    for (const listener of this.#idleListeners) listener();
    this.#hooks.setIdle(this.isIdle);
  }
}

/**
 * Reports a client's outages: one warning after 10 s without progress, one on recovery, and the state that `status()`
 * yields.
 *
 * A client is stalled if one activity has failed for 10 s, or if nothing has succeeded in the 10 s since a failure. The
 * second rule covers short activities that replace each other, such as a lease that expires and the next acquisition.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { isError } from "../../errors.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { WarningCode } from "../../shared/arguments/warning-codes.ts";
import { messageOf } from "../context/error-message.ts";
import { OperationContext } from "../context/operation-context.ts";
import { States } from "./remote/states.ts";
import type { Store, StoreState } from "./store.ts";

/** How long a client may make no progress before it warns. */
export const STALL_MS = 10_000;
const PING_INTERVAL_MS = 2_000;
const PING_TIMEOUT_MS = 5_000;
const PING = "the connection check";

/** Identifies an activity, and names it in warnings, such as `lock "a"`. Objects are compared by identity. */
export type ActivityKey = string | { readonly description: string };

interface Failure {
  readonly since: number;
  readonly activity: ActivityKey;
  readonly error: Error;
}

const stalledMonitors = new Set<ProgressMonitor>();

export class ProgressMonitor {
  /** Describes the server without secrets, such as `Redis at 127.0.0.1:6379`. */
  readonly endpoint: string;
  /** Turns the warnings off, for a program that reports outages itself. */
  isSilent = false;
  /** The client's own clock, for `logOf`. */
  readonly clock: Clock;
  readonly #onChange: (() => void) | undefined;
  readonly #states = new States();
  /** The activities that are being retried. */
  readonly #failing = new Map<ActivityKey, Failure>();
  /** The latest failure and the time of the first, if nothing has succeeded since. */
  #outage: Failure | null = null;
  #lastFailedAt = 0;
  #stalledSince: number | null = null;
  #state: StoreState;
  #stallTimer: Scheduled | null = null;
  #ping: ((ctx: OperationContext) => Promise<unknown>) | null = null;
  #pingTimer: Scheduled | null = null;
  #observers = 0;

  /** @param onChange called after each change of `state` */
  constructor(clock: Clock, endpoint: string, onChange?: () => void) {
    this.#onChange = onChange;
    this.endpoint = endpoint;
    this.clock = clock;
    this.#state = { is: "connected", endpoint };
  }

  get state(): StoreState {
    return this.#state;
  }

  /**
   * Sets a cheap request that lets an idle client notice an outage or its end. It is sent only while `status()` is
   * being iterated, or during an outage in which nothing else is retried. It must resolve if the server responds at all.
   */
  pingWith(ping: (ctx: OperationContext) => Promise<unknown>): void {
    this.#ping = ping;
  }

  /**
   * Records a failed attempt that will be retried. Call `succeeded` or `ended` later.
   * @param startedAt when the attempt began, if it failed by timing out
   */
  failed(activity: ActivityKey, cause: unknown, startedAt: number = this.clock.now()): void {
    if (this.#state.is === "closed") return;
    const now = this.clock.now();
    const error = isError(cause) ? cause : new Error(messageOf(cause));
    // Two failures far apart do not show that the server was down in between.
    if (this.#failing.size === 0 && startedAt - this.#lastFailedAt > STALL_MS) this.#outage = null;
    this.#lastFailedAt = now;
    this.#outage = { since: this.#outage?.since ?? startedAt, activity, error };
    const since = this.#failing.get(activity)?.since ?? startedAt;
    this.#failing.set(activity, { since, activity, error });
    if (this.#stalledSince !== null) return;
    if (this.#stallTimer === null || startedAt < now) this.#detectStall();
  }

  /** Records that the server has served an activity. */
  succeeded(activity: ActivityKey): void {
    if (this.#outage === null && this.#failing.size === 0 && this.#stalledSince === null) return;
    this.#outage = null;
    this.#failing.delete(activity);
    this.#detectRecovery();
  }

  /** Records that an activity is no longer retried. */
  ended(activity: ActivityKey): void {
    if (!this.#failing.delete(activity)) return;
    if (this.#outage === null) this.#detectRecovery();
    this.#schedulePing();
  }

  /** Yields the current state and every change. Ends after `closed`. */
  status(): AsyncIterable<StoreState> {
    const states = this.#states.subscribe(() => this.#state);
    let isObserving = false;
    const observe = (observing: boolean): void => {
      if (observing !== isObserving) this.#observers += observing ? 1 : -1;
      isObserving = observing;
      this.#schedulePing();
    };
    const iterator: AsyncIterableIterator<StoreState> = {
      next: () => {
        observe(true);
        return states.next();
      },
      return: () => {
        observe(false);
        return states.return();
      },
      [Symbol.asyncIterator]: () => iterator,
    };
    return iterator;
  }

  close(error: Error | null = null): void {
    if (this.#state.is === "closed") return;
    this.#stallTimer?.cancel();
    this.#pingTimer?.cancel();
    this.#failing.clear();
    this.#outage = null;
    this.#stalledSince = null;
    logOf(this.clock).close();
    this.#publish({ is: "closed", error });
  }

  #oldestFailure(): Failure | null {
    let oldest = this.#failing.size > 0 ? this.#outage : null;
    for (const failure of this.#failing.values()) if (oldest === null || failure.since < oldest.since) oldest = failure;
    return oldest;
  }

  #detectStall(): void {
    this.#stallTimer?.cancel();
    this.#stallTimer = null;
    const oldest = this.#oldestFailure();
    if (oldest === null || this.#stalledSince !== null) return;
    const remainingMs = oldest.since + STALL_MS - this.clock.now();
    if (remainingMs > 0) {
      this.#stallTimer = this.clock.after(remainingMs, () => this.#detectStall());
      return;
    }
    const { since, activity, error } = oldest;
    const description = typeof activity === "string" ? activity : activity.description;
    this.#stalledSince = since;
    const problem = error.message.startsWith(`${description}: `) ? error.message : `${description}: ${error.message}`;
    this.#warn("QUORATE_STALLED", `no progress for ${STALL_MS / 1_000} s on ${problem}`);
    this.#publish({ is: "connecting", error });
  }

  #detectRecovery(): void {
    if (this.#stalledSince === null) return;
    const now = this.clock.now();
    // Activities retry at different times after a common outage. Wait for all that began to fail before the warning.
    const warnedAt = this.#stalledSince + STALL_MS;
    for (const { since } of this.#failing.values()) if (since <= Math.max(warnedAt, now - STALL_MS)) return;
    this.#warn("QUORATE_RECOVERED", `recovered after ${Math.round((now - this.#stalledSince) / 1_000)} s`);
    this.#stalledSince = null;
    this.#publish({ is: "connected", endpoint: this.endpoint });
    this.#detectStall();
  }

  #needsPing(): boolean {
    if (this.#state.is === "closed") return false;
    return this.#observers > 0 || (this.#outage !== null && this.#failing.size === 0) || this.#failing.has(PING);
  }

  #schedulePing(): void {
    if (this.#ping === null || this.#pingTimer !== null || !this.#needsPing()) return;
    this.#pingTimer = this.clock.after(PING_INTERVAL_MS, () => void this.#sendPing());
  }

  async #sendPing(): Promise<void> {
    if (this.#ping !== null && this.#needsPing()) {
      const startedAt = this.clock.now();
      using ctx = new OperationContext(this.clock, { timeoutMs: PING_TIMEOUT_MS, label: PING });
      try {
        await ctx.race(this.#ping(ctx));
        this.succeeded(PING);
      } catch (error) {
        this.failed(PING, error, startedAt);
      }
    }
    this.#pingTimer = null;
    this.#schedulePing();
  }

  #warn(code: WarningCode, text: string): void {
    if (!this.isSilent)
      logOf(this.clock).warn(escapeControls(`${this.endpoint}: ${text}`), code, { endpoint: this.endpoint });
  }

  #publish(state: StoreState): void {
    this.#state = state;
    if (state.is === "connecting") stalledMonitors.add(this);
    else stalledMonitors.delete(this);
    this.#states.publish(state);
    this.#onChange?.();
  }
}

/** Whether any client in this process has warned of an outage that has not ended. */
export function isAnyClientStalled(): boolean {
  return stalledMonitors.size > 0;
}

/** Returns a store's monitor. Simulated and custom stores have none. */
export function progressOf(store: Store): ProgressMonitor | undefined {
  return (store as { readonly progress?: ProgressMonitor }).progress;
}

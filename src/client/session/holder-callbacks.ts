/**
 * Lets a closing client wait for the callbacks of `run()` and `keepLeading()` before others can acquire what they hold.
 *
 *     open ──▶ announced: `keepLeading` stops ──▶ interrupted: the holds end locally, but stay on the server
 *
 * Task handlers and saga steps finish between the two stages, because any of the holds may be theirs. A callback that
 * awaits `close()` cannot be told from a slow one, so it uses up the grace period.
 */
import type { Clock } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { CallOptions } from "../connection/store.ts";
import { graceMsOf, LONG_GRACE_MS, SHORT_GRACE_MS } from "../context/grace.ts";
import { OperationContext } from "../context/operation-context.ts";
import { Lifetime } from "./lifetime.ts";

/** A hold whose callback is running. */
export interface CallbackHold {
  readonly what: string;
  /** The object that the callback was given. */
  readonly hold: object;
  /** Ends the hold locally, without releasing it on the server. */
  interrupt(reason: QuorateError): void;
}

const MAX_NAMED_HOLDS = 5;

/** The holds that have ended locally, and stay on the server until their callbacks return. */
const inGracePeriod = new WeakSet<object>();

/**
 * The local check before a write whose fencing token the store checks too. Unlike `held`, it lets a callback save its
 * state while a closing client waits for it.
 */
export function canGuard(hold: { readonly held: boolean }): boolean {
  return hold.held || inGracePeriod.has(hold);
}

export class HolderCallbacks {
  /** Ends when `close()` is called. */
  readonly open: Lifetime = new Lifetime();
  /** Ends when the closing client's handlers, saga steps and transactions have, or shortly before their time is up. */
  readonly working: Lifetime = new Lifetime();
  /** The grace period of the `close()` that has ended `open`. */
  graceMs: number = LONG_GRACE_MS;
  readonly #clock: Clock;
  readonly #holds = new Set<CallbackHold>();
  readonly #idle = Promise.withResolvers<void>();
  #announcedAt: number | null = null;
  #interruption: QuorateError | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isIdle(): boolean {
    return this.#holds.size === 0;
  }

  /** No hold or callback may begin once this is true. */
  get isInterrupted(): boolean {
    return this.#interruption !== null;
  }

  add(hold: CallbackHold): void {
    if (this.#interruption !== null) throw this.#interruption;
    this.#holds.add(hold);
  }

  /** Call it when the hold is released or lost. Its callback may never settle, as in a suspended task. */
  delete(state: CallbackHold): void {
    this.#holds.delete(state);
    if (this.#interruption === null) return;
    inGracePeriod.delete(state.hold);
    if (this.isIdle) this.#idle.resolve();
  }

  /** Announces the close, and then runs `finishWork`. */
  async announce(options: CallOptions, finishWork: () => Promise<void>): Promise<void> {
    const graceMs = graceMsOf(options);
    if (this.open.reason === null) this.graceMs = graceMs;
    this.#startGrace();
    const end = (): void => this.working.end(clientClosing());
    // The work may itself await something that waits for `working`, and must then still be able to finish.
    const timer = this.#clock.after(graceMs - Math.min(SHORT_GRACE_MS, graceMs / 4), end);
    try {
      await finishWork();
    } finally {
      timer.cancel();
      end();
    }
  }

  /** Starts the grace period unless it has started, and returns the time of its start. */
  #startGrace(): number {
    this.#announcedAt ??= this.#clock.now();
    this.open.end(clientClosing());
    return this.#announcedAt;
  }

  /**
   * Interrupts the holds, and waits for their callbacks for the rest of the grace period. Never rejects.
   * @returns `options` with what is left of the timeout
   */
  async drain(options: CallOptions): Promise<CallOptions> {
    const clock = this.#clock;
    const [announcedAt, startedAt, graceMs] = [this.#startGrace(), clock.now(), graceMsOf(options)];
    this.#interruption ??= this.open.reason ?? clientClosing();
    this.working.end(this.#interruption);
    for (const state of this.#holds) {
      inGracePeriod.add(state.hold);
      state.interrupt(this.#interruption);
    }
    if (this.isIdle) return options;
    const waitMs = Math.max(announcedAt + graceMs - startedAt, Math.min(SHORT_GRACE_MS, graceMs));
    using ctx = new OperationContext(clock, { ...options, timeoutMs: waitMs });
    await ctx.raceKeepingAlive(this.#idle.promise).catch(() => undefined);
    if (!this.isIdle) this.#warn(clock.now() - announcedAt);
    if (options.timeoutMs === undefined) return options;
    return { ...options, timeoutMs: options.timeoutMs - Math.min(waitMs, clock.now() - startedAt) };
  }

  #warn(waitedMs: number): void {
    const names = [...new Set(Array.from(this.#holds, ({ what }) => what))];
    const more = names.length > MAX_NAMED_HOLDS ? ` and ${names.length - MAX_NAMED_HOLDS} more` : "";
    const subject = `q.close: releasing ${names.slice(0, MAX_NAMED_HOLDS).join(", ")}${more}`;
    logOf(this.#clock).warnOnce(
      `${subject} after ${Math.round(waitedMs)} ms, ` +
        "although the holder's callback is still running and may overlap with the next holder: " +
        "return when the signal aborts, or stop the callback before closing; do not await close() inside it",
      "QUORATE_HOLDER_STILL_RUNNING",
      subject,
    );
  }
}

function clientClosing(): QuorateError {
  return new QuorateError(
    "SESSION_CLOSED",
    GrpcStatus.cancelled,
    "the client was closed, and releases everything that it holds: stop the protected work",
  );
}

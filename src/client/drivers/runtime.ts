import type { Clock, Random, Scheduled } from "../../environment.ts";
import { QuorateError } from "../../errors.ts";
import { Backoff } from "../connection/backoff.ts";
import { AcquisitionLimit } from "../connection/overload/acquisition-limit.ts";
import { BurstGuard } from "../connection/overload/burst-guard.ts";
import { SendWindow } from "../connection/overload/send-window.ts";
import type { ProgressMonitor } from "../connection/progress-monitor.ts";
import type { CallOptions } from "../connection/store.ts";
import { hasCode, isRetryable, OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { outcomeUnknown } from "../coordination/errors.ts";
import { HolderLookup } from "../coordination/holder-lookup.ts";
import { clientClosed } from "../session/errors.ts";
import { HolderCallbacks } from "../session/holder-callbacks.ts";
import { Lifetime } from "../session/lifetime.ts";
import { REVOKE_TIMEOUT_MS } from "../session/session.ts";
import { sendAdmitted } from "./admission.ts";
import { retryChannel } from "./diagnostics.ts";
import type { Backend } from "./driver.ts";
import { LateWaiters } from "./late-waiters.ts";
import { LocalQueue } from "./local-queue.ts";
import { Activity, isTransient } from "./policy/failure-policy.ts";

/** The default time limit of a call that does not wait for other clients. */
const CALL_TIMEOUT_MS = 5_000;

export function bounded(options: CallOptions): CallOptions {
  return options.timeoutMs === undefined ? { ...options, timeoutMs: CALL_TIMEOUT_MS } : options;
}

/** The state that one client's primitives share, and their rules for time limits, retries and shutdown. */
export class Runtime {
  readonly backend: Backend;
  readonly clock: Clock;
  readonly random: Random;
  readonly progress: ProgressMonitor;
  readonly holders: HolderLookup;
  readonly queue: LocalQueue = new LocalQueue();
  readonly lateWaiters: LateWaiters;
  readonly window: SendWindow;
  readonly callbacks: HolderCallbacks;
  /** Ends when `close` stops waiting for `callbacks`. */
  readonly open: Lifetime = new Lifetime();
  /** Ends when `close` stops waiting for releases. */
  readonly connected: Lifetime = new Lifetime();
  readonly #releases = new Set<Promise<void>>();
  /** The activity of each call that has been retried. */
  readonly #retried = new WeakMap<OperationContext, Activity>();
  readonly #idPrefix: string;
  #ids = 0;
  #pending = 0;
  #keepAlive: Scheduled | null = null;
  #closing: Promise<void> | null = null;

  constructor(backend: Backend, clock: Clock, random: Random) {
    this.backend = backend;
    this.clock = clock;
    this.random = random;
    this.holders = new HolderLookup(clock);
    this.lateWaiters = new LateWaiters(clock);
    this.window = new SendWindow(clock, new BurstGuard(), new AcquisitionLimit(clock));
    this.callbacks = new HolderCallbacks(clock);
    this.progress = backend.progress;
    this.progress.pingWith((ctx) => backend.ping(ctx));
    this.#idPrefix = hex(random.uint64(), 16) + hex(random.uint32() >>> 16, 4);
  }

  /** Returns a unique ID, made of 80 random bits that identify the client and a 48-bit sequence number. */
  nextId(): string {
    return this.#idPrefix + hex(++this.#ids, 12);
  }

  /** Keeps the process alive until `work` settles. */
  async awaited<T>(work: Promise<T>): Promise<T> {
    this.#enter();
    try {
      return await work;
    } finally {
      this.#exit();
    }
  }

  #enter(): void {
    this.#pending++;
    this.#keepAlive ??= this.clock.after(Number.MAX_SAFE_INTEGER, () => undefined, true);
  }

  /**
   * Marks the end of a call. After the last call, the keep-alive timer is cancelled with a delay, so that consecutive
   * calls can share it; creating a timer is expensive.
   */
  #exit(): void {
    if (--this.#pending > 0) return;
    this.clock.soon(() => {
      if (this.#pending > 0) return;
      this.#keepAlive?.cancel();
      this.#keepAlive = null;
    });
  }

  /** Runs a public call. `work` must reject when its context ends. */
  async call<T>(description: string, options: CallOptions, work: (ctx: OperationContext) => Promise<T>): Promise<T> {
    // Avoids `using`, which costs about 0.3 µs more than `finally` on Node 26.
    const ctx = new OperationContext(this.clock, tryOnceIfZeroTimeout({ label: description, ...options }), this.open);
    this.#enter();
    try {
      ctx.throwIfDone();
      return await work(ctx);
    } catch (error) {
      const cause = this.#retried.get(ctx)?.lastError ?? null;
      if (cause === null || !(error instanceof QuorateError) || error.code !== "TIMEOUT") throw error;
      const message = `${error.message} (last failure: ${cause.message})`;
      throw new QuorateError(error.code, error.status, message, { cause, retryable: true });
    } finally {
      this.#exit();
      ctx[Symbol.dispose]();
    }
  }

  /**
   * Retries `attempt` while `transient` returns true for its error, until `ctx` ends. Does not keep the process alive.
   */
  async retry<T>(
    subject: Activity | string,
    ctx: OperationContext,
    attempt: () => Promise<T>,
    transient: (error: unknown) => boolean = isRetryable,
  ): Promise<T> {
    const activity = typeof subject === "string" ? new Activity(this.progress, subject, "call") : subject;
    let backoff: Backoff | undefined;
    try {
      for (;;) {
        ctx.throwIfDone();
        try {
          const result = await ctx.race(attempt());
          activity.progressed();
          return result;
        } catch (error) {
          ctx.throwIfDone();
          if (!transient(error)) throw error;
          backoff ??= new Backoff(this.random);
          await this.backOff(activity, ctx, backoff, error);
        }
      }
    } finally {
      if (activity !== subject) activity.end();
    }
  }

  /** Makes the `TIMEOUT` of the call with this context name the last failure of `activity`. */
  explainTimeout(ctx: OperationContext, activity: Activity): void {
    this.#retried.set(ctx, activity);
  }

  /** Reports a failed attempt and pauses before the next. */
  async backOff(activity: Activity, ctx: OperationContext, backoff: Backoff, error: unknown): Promise<void> {
    if (error instanceof QuorateError) {
      activity.failed(error);
      this.explainTimeout(ctx, activity);
      if (retryChannel.hasSubscribers)
        retryChannel.publish({ backend: this.backend.capabilities.backend, what: activity.description, error });
    }
    await ctx.sleep(backoff.next(), { background: true });
  }

  read<T>(description: string, options: CallOptions, send: (ctx: OperationContext) => Promise<T>): Promise<T> {
    return this.call(description, bounded(options), (ctx) =>
      this.retry(description, ctx, () => sendAdmitted(this.window, ctx, () => send(ctx)), isTransient),
    );
  }

  /**
   * Runs a write, and retries it after errors that mean it had no effect. If `ctx` ends while an attempt is in flight,
   * the outcome is unknown.
   */
  async write<T>(description: string, ctx: OperationContext, send: () => Promise<T>): Promise<T> {
    let interrupted = false;
    try {
      return await this.retry(description, ctx, () =>
        sendAdmitted(this.window, ctx, async () => {
          interrupted = true;
          return await send().catch((error: unknown) => {
            interrupted = ctx.isDone || hasCode(error, "OUTCOME_UNKNOWN");
            throw error;
          });
        }),
      );
    } catch (error) {
      throw interrupted && !hasCode(error, "OUTCOME_UNKNOWN") ? outcomeUnknown(description, error) : error;
    }
  }

  /** Registers a release for `close` to wait for, and marks its rejection as handled. */
  track(release: Promise<void>): Promise<void> {
    const forget = (): boolean => this.#releases.delete(release);
    this.#releases.add(release);
    release.then(forget, forget);
    return release;
  }

  /** Closes the client. Never rejects: claims that cannot be released in time expire on the server. */
  async close(options: CallOptions): Promise<void> {
    if (!this.callbacks.isIdle) options = await this.callbacks.drain(options);
    // Ending `open` runs abort listeners, which may call `close` reentrantly.
    this.open.end(clientClosed());
    this.progress.close();
    this.#closing ??= this.awaited(this.#disconnect(options));
    await this.#closing;
  }

  async #disconnect(options: CallOptions): Promise<void> {
    using ctx = new OperationContext(this.clock, { timeoutMs: REVOKE_TIMEOUT_MS, ...options, label: "close" });
    do await ctx.race(Promise.allSettled(this.#releases)).catch(() => undefined);
    while (this.#releases.size > 0 && !ctx.isDone);
    this.connected.end(clientClosed());
    await this.backend.close(ctx).catch(() => undefined);
  }
}

function hex(value: number | bigint, digits: number): string {
  return value.toString(16).padStart(digits, "0");
}

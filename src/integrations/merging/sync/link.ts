/**
 * Keeps a replica equal in two stores. Each run watches both, copies their recent changes, compares all records, and then
 * follows the watches. Any failure starts a new run. No run skips the comparison, because a stored position cannot show
 * what a restore has lost.
 */
import { Backoff } from "../../../client/connection/backoff.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { checkOptions, type Rule, rule, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { period, timerDuration } from "../../../shared/arguments/times.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { inContext, stalled } from "../errors.ts";
import type { Site } from "../site.ts";
import { batchPace } from "./batches.ts";
import { compare, type Hints, pagePace } from "./compare.ts";
import { Feed } from "./feed.ts";
import { HintStore } from "./hint-store.ts";
import { LinkEnd, type LinkRun, STALL_MS } from "./link-end.ts";
import { LinkStatus } from "./link-status.ts";
import type { Pace } from "./pace.ts";
import { Position, type Side } from "./position.ts";
import { copyRecent } from "./recent.ts";
import type { Remote } from "./remote.ts";
import { Verified } from "./verified.ts";

/** Options for `replica.sync()`. */
export interface SyncOptions {
  /** Closes the link. */
  readonly signal?: AbortSignal;
  /** The time limit of each request and each connection attempt, in ms. It must allow for the transfer of the largest record. Default: 60 s. */
  readonly requestTimeoutMs?: number;
  /** The time between a connected link's comparisons, in ms. Each lists all keys of both stores. Default: one hour. */
  readonly compareIntervalMs?: number;
}

const SYNC: Spec<SyncOptions> = {
  ...is.SIGNAL,
  requestTimeoutMs: timerDuration,
  compareIntervalMs: period,
};

const validListener: Rule = rule("a function", (value) => typeof value === "function");

const CHECK_MS = 5_000;
/** Finds what the watches and the token have missed, since not every restore can be detected. */
const COMPARE_MS = 3_600_000;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 5_000;
/** The first delay before skipped records are tried again. It grows, because each try compares all records. */
const FIRST_SKIPPED_RETRY_MS = 20_000;
const MAX_LAG_MS = 60_000;
const MAX_RECORDS = 100_000;
/** These need an operator, so `caughtUp()` does not wait for their end. */
const SETUP_ERRORS = [
  "AUTH_FAILED",
  "CLOSED",
  "CONFIG",
  "INVALID_ARGUMENT",
  "PERMISSION_DENIED",
  "UNAUTHENTICATED",
  "USER_EMPTY",
] as const;

/** The records that have been left out since the last comparison began. */
interface Skipped {
  readonly first: QuorateError;
  readonly path: string | undefined;
  readonly isSeveral: boolean;
}

/** A running `replica.sync()`. It keeps the process alive until it is closed, or until the local client is. */
export class ReplicaLink implements AsyncDisposable {
  readonly #local: Site;
  readonly #remote: Remote;
  readonly #description: string;
  readonly #timeoutMs: number;
  readonly #compareMs: number;
  readonly #paces: Record<Side | "batches", Pace>;
  #hints: (Hints & { readonly clusterId: bigint }) | null = null;
  readonly #clock: Clock;
  readonly #ctx: OperationContext;
  readonly #status: LinkStatus;
  readonly #retries: Backoff;
  readonly #ended: Promise<void>;
  /** The calls of `caughtUp()`. */
  readonly #waiters = new Set<PromiseWithResolvers<void>>();
  /** Resolved by a new call of `caughtUp()`, which ends the link's pause. */
  #asked = Promise.withResolvers<void>();

  /** @internal Use `replica.sync()`. */
  constructor(local: Site, remote: Remote, owner: string, options: SyncOptions | undefined) {
    const {
      requestTimeoutMs = 60_000,
      compareIntervalMs = COMPARE_MS,
      ...lifetime
    } = checkOptions("replica.sync", options, SYNC);
    const { clock, random } = local.kv.store;
    this.#local = local;
    this.#remote = remote;
    this.#description = `the link of ${owner}`;
    this.#timeoutMs = requestTimeoutMs;
    this.#compareMs = compareIntervalMs;
    this.#paces = {
      local: pagePace(clock, requestTimeoutMs),
      remote: pagePace(clock, requestTimeoutMs),
      batches: batchPace(clock, requestTimeoutMs),
    };
    this.#clock = clock;
    this.#ctx = new OperationContext(clock, lifetime);
    this.#status = new LinkStatus(clock, this.#description);
    this.#retries = new Backoff(random, FIRST_RETRY_MS, MAX_RETRY_MS);
    this.#ended = outsideTrace(() => this.#keepRunning());
    this.#ended.catch(() => undefined);
  }

  /**
   * Both stores have every write that either had acknowledged before this Unix time in ms. It advances about every 5 s
   * while the link works, and is null until the link first catches up.
   */
  get lastSyncedAt(): number | null {
    return this.#status.lastSyncedAt;
  }

  /** The latest failure since the link last caught up, or null. */
  get error(): QuorateError | null {
    return this.#status.error;
  }

  /** Calls `listener` with each failure. The link retries by itself. Returns a function that removes the listener. */
  onError(listener: (error: QuorateError) => void): () => void {
    const { listeners } = this.#status;
    listeners.add(validListener(listener, "link.onError", "listener"));
    return () => void listeners.delete(listener);
  }

  /**
   * Resolves once both stores have every write that either acknowledged before this call. It waits through an outage.
   * @throws QuorateError `TIMEOUT`; `CLOSED`; the error of a record that cannot be copied, once the others have been; an
   * error of the setup, such as `AUTH_FAILED`
   */
  async caughtUp(options?: CallOptions): Promise<void> {
    options = checkOptions("link.caughtUp", options, is.CALL);
    using ctx = new OperationContext(
      this.#clock,
      { ...options, label: `caughtUp() on ${this.#description}` },
      this.#ctx,
    );
    const waiter = Promise.withResolvers<void>();
    this.#waiters.add(waiter);
    this.#asked.resolve();
    try {
      await ctx.race(waiter.promise);
    } catch (error) {
      const { error: cause } = this;
      if (cause === null || error !== ctx.reason || !hasCode(error, "TIMEOUT")) throw error;
      const message = `${(error as Error).message} (last error: ${cause.message})`;
      throw new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, message, { cause, retryable: true });
    } finally {
      this.#waiters.delete(waiter);
    }
  }

  /** Stops copying at once. Writes that have not been copied stay in their store, and the next link copies them. */
  close(): Promise<void> {
    this.#ctx.cancel(this.#closed());
    return this.#ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #keepRunning(): Promise<void> {
    let remote: Site | null = null;
    while (!this.#isOver) {
      const { lastSyncedAt } = this;
      this.#asked = Promise.withResolvers();
      using ctx = new OperationContext(this.#clock, {}, this.#ctx);
      try {
        remote ??= await this.#connect(ctx);
        await this.#run(remote, ctx);
      } catch (error) {
        ctx.cancel(this.#closed());
        if (this.#isOver) break;
        this.#failed(error, this.lastSyncedAt !== lastSyncedAt);
        if (!hasCode(error, "COMPACTED")) remote = null;
        await this.#pause(this.#retries.next(), this.#ctx).catch(() => undefined);
      }
    }
    this.#ctx.cancel(this.#closed());
    this.#ctx.release();
    await this.#remote.close();
  }

  get #isOver(): boolean {
    return this.#ctx.isDone || this.#local.kv.store.state.is === "closed";
  }

  /** If the run had caught up, a new one usually repairs the failure. A compaction or a restore is then routine. */
  #failed(error: unknown, hadCaughtUp: boolean): void {
    if (hadCaughtUp && hasCode(error, "COMPACTED")) return;
    const needsOperator = !hadCaughtUp && hasCode(error, ...SETUP_ERRORS);
    const reported = this.#status.failed(error, needsOperator);
    if (needsOperator) for (const { reject } of this.#waiters) reject(reported);
  }

  async #connect(ctx: OperationContext): Promise<Site> {
    using attempt = new OperationContext(this.#clock, { timeoutMs: this.#timeoutMs }, ctx);
    try {
      const site = attempt.raceKeepingAlive(this.#remote.connect(attempt));
      return await this.#reportAfter(STALL_MS, "has been connecting", site);
    } catch (error) {
      throw inContext("cannot connect", error);
    }
  }

  async #run(remoteSite: Site, ctx: OperationContext): Promise<never> {
    const state: { skipped: Skipped | null } = { skipped: null };
    const run: LinkRun = {
      ctx,
      timeoutMs: this.#timeoutMs,
      batches: this.#paces.batches,
      onStall: (error) => void this.#status.failed(error, true),
      onSkipped(error, paths) {
        const { first, path } = state.skipped ?? { first: error, path: paths[0] };
        const isSeveral = state.skipped?.isSeveral === true || paths.some((other) => other !== path);
        state.skipped = { first, path, isSeveral };
      },
    };
    const local = new LinkEnd(this.#local, run, "the local store", this.#paces.local);
    const remote = new LinkEnd(remoteSite, run, "the remote store", this.#paces.remote);
    const feeds = await Promise.all([Feed.open(local, remote), Feed.open(remote, local)]);
    const checks = async (): Promise<never> => {
      const hints = this.#hintsFor(local, remote);
      await copyRecent({ local: feeds[0], remote: feeds[1] }, hints.position);
      const longestRetryMs = Math.max(FIRST_SKIPPED_RETRY_MS, this.#compareMs);
      const retries = new Backoff(this.#local.kv.store.random, FIRST_SKIPPED_RETRY_MS, longestRetryMs);
      for (let [compareAt, hasReported] = [this.#clock.now(), false]; ; await this.#pause(CHECK_MS, ctx)) {
        const waiters = Array.from(this.#waiters);
        this.#asked = Promise.withResolvers();
        if (this.#clock.now() >= compareAt || (state.skipped !== null && waiters.length > 0)) {
          [state.skipped, hasReported] = [null, false];
          this.#checkSize(await compare(local, remote, hints));
          compareAt = this.#clock.now() + this.#compareMs;
        }
        const time = this.#clock.wallClock();
        await this.#reportAfter(MAX_LAG_MS, "has been behind the writes", flush(feeds));
        this.#retries.reset();
        if (state.skipped === null) {
          retries.reset();
          this.#status.caughtUp(time);
          for (const { resolve } of waiters) resolve();
        } else if (!hasReported) {
          hasReported = true;
          compareAt = this.#clock.now() + retries.next();
          const error = this.#status.failed(summaryOf(state.skipped), true);
          for (const { reject } of waiters) reject(error);
        }
      }
    };
    return await Promise.race([...feeds.map((feed) => feed.run()), checks()]);
  }

  #hintsFor(local: LinkEnd, remote: LinkEnd): Hints {
    const { clusterId } = remote.atStart;
    if (this.#hints?.clusterId === clusterId) return this.#hints;
    const position = new Position(new HintStore("position", local, remote, this.#ctx.signal));
    const verified = new Verified(new HintStore("verified", local, remote, this.#ctx.signal));
    this.#hints = { clusterId, position, verified };
    return this.#hints;
  }

  async #reportAfter<T>(ms: number, problem: string, work: Promise<T>): Promise<T> {
    const timer = this.#clock.after(ms, () => this.#status.failed(stalled(`it ${problem} for ${ms / 1_000} s`), true));
    return await work.finally(() => timer.cancel());
  }

  /** Ends early if `caughtUp()` is called. */
  async #pause(ms: number, ctx: OperationContext): Promise<void> {
    const timer = this.#clock.after(ms, this.#asked.resolve, true);
    await ctx.race(this.#asked.promise).finally(() => timer.cancel());
  }

  #checkSize(records: number): void {
    if (records <= MAX_RECORDS) return;
    logOf(this.#clock).warnOnce(
      `${this.#description} compares ${records} records on each connection and every ${this.#compareMs === COMPARE_MS ? "hour" : `${this.#compareMs} ms`}, and is meant for ${MAX_RECORDS}: put new data in another replica`,
      "QUORATE_REPLICA_SIZE",
      this.#description,
    );
  }

  #closed(): QuorateError {
    return new QuorateError(
      "CLOSED",
      GrpcStatus.cancelled,
      `${this.#description} is closed: start another with sync()`,
    );
  }
}

async function flush(feeds: readonly Feed[]): Promise<void> {
  await Promise.all(feeds.map((feed) => feed.flush()));
  // Each feed has relied on what it found in the other one's source.
  await Promise.all(feeds.map((feed) => feed.confirm()));
}

function summaryOf({ first, isSeveral }: Skipped): QuorateError {
  return inContext(
    isSeveral ? "several records are not copied, of which the first" : "one record is not copied",
    first,
  );
}

/**
 * Manages a store's watches: assigns them to streams, and moves them when a stream ends.
 *
 * A watch is on a stream, waiting for one, or paused because its buffer is full. A paused watch is canceled on the
 * member, and resumes after its last revision once the consumer catches up. A slow consumer therefore uses bounded
 * memory and does not delay other watches. Meanwhile it reads at that revision periodically, so that the revision does
 * not expire. If the revisions that it missed are compacted anyway, the watch ends with COMPACTED.
 *
 * A member whose revision is below a watch's either lags or was restored from a backup. A linearizable read decides which
 * (`cluster-identity.ts`). After a restore, all watches end with COMPACTED.
 */
import type { Clock, Random } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { bytesOf, textOf } from "../../../shared/wire/byte-string.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { Backoff } from "../backoff.ts";
import { CallFailure } from "../channel.ts";
import { historyLost } from "../cluster-change.ts";
import { storeErrors } from "../errors.ts";
import type { WatchCall, WatchRequest } from "../store.ts";
import { classifyFailure } from "./classify-failure.ts";
import { awaitsNewPassword, type Credentials, MIN_LOGIN_MS } from "./credentials.ts";
import type { Freshness } from "./freshness.ts";
import type { InFlightCalls } from "./in-flight-calls.ts";
import type { Connected } from "./member.ts";
import type { Members } from "./members.ts";
import type { RemoteLimits } from "./options.ts";
import { reportsProgressInOrder } from "./progress-order.ts";
import { RemoteWatch } from "./remote-watch.ts";
import type { StallReporter } from "./stall-reporter.ts";
import { type Cancellation, WatchStream } from "./watch-stream.ts";

/** The silence timeout doubles for each consecutive silent stream, up to 16 times its initial value. */
const MAX_DOUBLINGS = 4;
const DESCRIPTION = "watch";
/** Reasons with which etcd's gRPC proxy refuses a watch while it cannot reach the cluster. */
const PROXY_OUTAGE =
  /code = (Unavailable|DeadlineExceeded|Canceled)|context (deadline|canceled)|timed out|leader changed/;
/** Statuses that are not retried, because a new stream would fail in the same way. */
const FATAL_STATUSES: ReadonlySet<GrpcStatus> = new Set([
  GrpcStatus.invalidArgument,
  GrpcStatus.permissionDenied,
  GrpcStatus.unauthenticated,
  GrpcStatus.unimplemented,
]);

export interface WatchesOptions {
  readonly members: Members;
  readonly credentials: Credentials;
  readonly freshness: Freshness;
  readonly inFlight: InFlightCalls;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: RemoteLimits;
  readonly stalls: StallReporter | undefined;
  /** Starts a linearizable read of this key, which leads to `invalidate` if the cluster was restored. */
  readonly checkRevision: (key: string) => void;
}

export class Watches {
  readonly #options: WatchesOptions;
  readonly #backOff: Backoff;
  readonly #all = new Set<RemoteWatch>();
  /**
   * Maps each stream to the value of `Members.moves` when it was opened. A stream that was opened before a switch to
   * the leader gets no new watches.
   */
  readonly #streams = new Map<WatchStream, number>();
  /** The watches that are waiting for a stream. */
  #waiting = new Set<RemoteWatch>();
  #isAssigning = false;
  /** Set after a failure, so that the next stream is opened only after a backoff. */
  #needsBackoff = false;
  /** The number of streams that have timed out since the last response that proved a stream to be alive. */
  #consecutiveTimeouts = 0;

  constructor(options: WatchesOptions) {
    const { random, limits } = options;
    this.#options = options;
    this.#backOff = new Backoff(random, limits.firstBackOffMs, limits.longestBackOffMs);
  }

  /** @throws QuorateError CLOSED, ABORTED */
  add(request: WatchRequest, { signal, background = false }: WatchCall): RemoteWatch {
    const { freshness, limits, inFlight } = this.#options;
    inFlight.assertOpen(DESCRIPTION);
    if (signal?.aborted === true) throw storeErrors.aborted(DESCRIPTION, signal.reason);
    checkWatchRequest(request);
    const abort = (): void => this.#stop(watch, storeErrors.aborted(DESCRIPTION, signal?.reason));
    const watch = new RemoteWatch(request, {
      freshness,
      bufferBytes: limits.watchBufferBytes,
      onDrained: () => this.#enqueue([watch]),
      onStopped: () => this.#stop(watch, storeErrors.aborted(DESCRIPTION, "its consumer has stopped")),
      onEnd: () => {
        signal?.removeEventListener("abort", abort);
        releaseHold();
      },
      requestProgress: (_, revision) =>
        this.#streams.keys().some((stream) => stream.requestProgressOf(watch, revision)),
    });
    const releaseHold = background ? (): void => undefined : inFlight.hold();
    signal?.addEventListener("abort", abort, { once: true });
    this.#all.add(watch);
    this.#enqueue([watch]);
    return watch;
  }

  /**
   * Ends all watches. They end normally if `reason` is null, which means that the application closed the store, and
   * otherwise with `CLOSED`.
   */
  close(reason: Error | null): void {
    const error = storeErrors.closed(DESCRIPTION, reason);
    for (const watch of this.#removeAll()) watch.end(reason === null ? null : error, error);
  }

  /**
   * Ends all watches with `COMPACTED` and discards their buffered batches, because the cluster was replaced or
   * restored.
   */
  invalidate(reason: QuorateError): void {
    const error = historyLost(reason);
    for (const watch of this.#removeAll()) {
      watch.clear();
      watch.end(error, error);
    }
  }

  #removeAll(): readonly RemoteWatch[] {
    const all = [...this.#all];
    this.#all.clear();
    this.#waiting.clear();
    for (const stream of this.#streams.keys()) stream.close();
    this.#streams.clear();
    return all;
  }

  #enqueue(watches: readonly RemoteWatch[]): void {
    for (const watch of watches) if (!watch.hasEnded) this.#waiting.add(watch);
    if (this.#isAssigning || this.#waiting.size === 0) return;
    this.#isAssigning = true;
    // Deferred to a microtask, so that watches created together are sent together.
    void Promise.resolve()
      .then(() => outsideTrace(() => this.#assignStreams()))
      .finally(() => {
        this.#isAssigning = false;
        if (!this.#options.inFlight.closed && this.#waiting.size > 0) this.#enqueue([]);
      });
  }

  /** Assigns every waiting watch to a stream. */
  async #assignStreams(): Promise<void> {
    const { inFlight } = this.#options;
    if (inFlight.closed) return;
    const ctx = inFlight.begin(DESCRIPTION, Number.POSITIVE_INFINITY);
    try {
      while (this.#waiting.size > 0 && ctx.reason === null) {
        const stream = this.#findStreamWithCapacity() ?? (await this.#open(ctx));
        if (stream !== null) this.#fill(stream);
      }
    } catch (error) {
      if (ctx.reason === null) this.#failWaiting(error);
    } finally {
      ctx.release();
    }
  }

  #findStreamWithCapacity(): WatchStream | null {
    const { credentials, limits, members } = this.#options;
    for (const [stream, moves] of this.#streams) {
      if (moves !== members.moves) continue;
      if (stream.size < limits.watchesPerStream && stream.token === credentials.token) return stream;
    }
    return null;
  }

  #fill(stream: WatchStream): void {
    for (const watch of this.#waiting) {
      if (stream.isClosed || stream.size >= this.#options.limits.watchesPerStream) return;
      this.#waiting.delete(watch);
      stream.add(watch);
    }
  }

  /**
   * Opens a stream. Returns null after a failure that can be retried.
   * @throws QuorateError if retrying cannot help
   */
  async #open(ctx: OperationContext): Promise<WatchStream | null> {
    const { members, credentials, clock, limits } = this.#options;
    if (this.#needsBackoff) await ctx.sleep(this.#backOff.next(), { background: true });
    this.#needsBackoff = false;
    try {
      const connected = await members.getConnection(ctx);
      const login = credentials.tokenFor(connected, ctx, Math.max(MIN_LOGIN_MS, limits.timeoutMs));
      const token = await members.unlessMoved(connected, login);
      // If the connection was lost during authentication, let the caller try again.
      if (connected.member.connected !== connected) return null;
      const stream = new WatchStream(connected, token, {
        clock,
        silenceMs: limits.watchSilenceMs * 2 ** Math.min(this.#consecutiveTimeouts, MAX_DOUBLINGS),
        onEnd: (endedStream, watches, error) => this.#onStreamEnd(endedStream, watches, error),
        onResponse: (_, provesLiveness) => {
          this.#backOff.reset();
          members.recordResponse(connected, false);
          if (provesLiveness) this.#consecutiveTimeouts = 0;
        },
        // On a slow link, one large response can make each member in turn seem unresponsive.
        mayMove: () => this.#consecutiveTimeouts < MAX_DOUBLINGS,
        onCanceled: (from, watch, reason) => this.#onCanceled(from, watch, reason),
        onBufferFull: (watch) => {
          watch.isPaused = true;
        },
        checkRevision: (watch) => this.#options.checkRevision(watch.request.key),
      });
      this.#streams.set(stream, members.moves);
      this.#detectProgressOrder(stream, connected, token);
      return stream;
    } catch (error) {
      if (awaitsNewPassword(error)) this.#options.stalls?.failed(error as Error);
      else if (!(error instanceof CallFailure)) throw error;
      this.#needsBackoff = true;
      return null;
    }
  }

  #detectProgressOrder(stream: WatchStream, { channel }: Connected, token: string): void {
    reportsProgressInOrder(channel, token, this.#options.limits.timeoutMs).then(
      (inOrder) => inOrder && stream.trustProgress(),
      // If the status request is denied or fails, stream-wide progress notifications stay untrusted.
      () => undefined,
    );
  }

  #onStreamEnd(stream: WatchStream, watches: readonly RemoteWatch[], error: CallFailure | null): void {
    this.#streams.delete(stream);
    if (watches.length === 0) return;
    this.#needsBackoff = true;
    const failure = error ?? CallFailure.answered(GrpcStatus.unavailable, "the member closed the watch stream");
    const { remedy, suspectReason } = classifyFailure(failure);
    this.#options.members.suspect(stream.connected, suspectReason ?? "stopping", failure);
    const wasSilent = failure.status === GrpcStatus.deadlineExceeded;
    if (wasSilent) this.#consecutiveTimeouts++;
    const { stalls, clock, limits } = this.#options;
    const probedMs = wasSilent && !stream.connected.member.isUnresponsive ? limits.watchSilenceMs / 2 : 0;
    if (remedy === "elsewhere") stalls?.failed(failure, clock.now() - probedMs);
    if (remedy === "token") this.#renewToken(stream, watches, failure);
    else if (FATAL_STATUSES.has(failure.status) || failure.code === "RESPONSE_TOO_LARGE") this.#fail(watches, failure);
    else this.#enqueue(watches);
  }

  #onCanceled(stream: WatchStream, watch: RemoteWatch, { compactRevision, reason }: Cancellation): void {
    const { credentials, clock, limits } = this.#options;
    // On a lagging member, the watch may have been created at an earlier revision than it needs. A compaction is fatal
    // only if it removed revisions that the watch needs.
    if (compactRevision === 0 ? /has been compacted/.test(reason) : compactRevision > watch.nextRevision) {
      this.#fail([watch], storeErrors.compacted(watch.nextRevision, compactRevision));
    } else if (compactRevision > 0 || reason === "" || /no leader|server stopped/.test(reason)) {
      this.#needsBackoff = true;
      this.#enqueue([watch]);
    } else if (PROXY_OUTAGE.test(reason)) {
      clock.after(limits.longestBackOffMs, () => this.#enqueue([watch]));
    } else if (/permission denied|auth token|auth store|user name is empty/.test(reason)) {
      // etcd 3.4 also reports a token that it has forgotten as "permission denied", so retry once with a new token.
      const denied = storeErrors.permissionDenied(`watch of ${JSON.stringify(textOf(watch.request.key))}: ${reason}`);
      if (!credentials.hasUser || watch.deniedOnce) return this.#fail([watch], denied);
      watch.deniedOnce = credentials.token === stream.token;
      this.#renewToken(stream, [watch], denied);
    } else {
      this.#fail([watch], storeErrors.watchCanceled(reason));
    }
  }

  #renewToken(stream: WatchStream, watches: readonly RemoteWatch[], failure: QuorateError): void {
    try {
      this.#options.credentials.onTokenRejected(stream.token, failure);
      this.#enqueue(watches);
    } catch (error) {
      this.#fail(watches, error);
    }
  }

  #fail(watches: readonly RemoteWatch[], error: unknown): void {
    const failure =
      error instanceof QuorateError
        ? error
        : new QuorateError("INTERNAL", GrpcStatus.internal, `watch: ${String(error)}`, { cause: error });
    for (const watch of watches) {
      this.#all.delete(watch);
      watch.end(failure, failure);
    }
  }

  #failWaiting(error: unknown): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    this.#fail(waiting, error);
  }

  #stop(watch: RemoteWatch, reason: QuorateError): void {
    this.#all.delete(watch);
    this.#waiting.delete(watch);
    for (const stream of this.#streams.keys()) stream.drop(watch);
    watch.end(null, reason);
  }
}

/** @throws QuorateError INVALID_ARGUMENT */
function checkWatchRequest({ key, rangeEnd, startRevision }: WatchRequest): void {
  try {
    bytesOf(key);
    bytesOf(rangeEnd);
  } catch (cause) {
    throw storeErrors.invalidArgument(
      `watch of ${JSON.stringify(key)} up to ${JSON.stringify(rangeEnd)}: ${String(cause)}`,
    );
  }
  if (!Number.isSafeInteger(startRevision) || startRevision < 0) {
    throw storeErrors.invalidArgument(
      `watch from revision ${startRevision}: pass a positive integer, or 0 to start now`,
    );
  }
}

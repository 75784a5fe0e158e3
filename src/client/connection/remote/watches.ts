/**
 * All watches of a store: on which stream each is, and where those go whose stream has ended.
 *
 * A watch is on one stream, or waits for one, or is held back because its consumer does not take what it has: then the
 * member is told to stop, and it goes on behind its last revision when there is room again. So one slow consumer costs
 * bounded memory, and holds up none of the others. If what it missed is compacted meanwhile, it ends with COMPACTED.
 *
 * A member whose revision is below a watch's either lags or was restored from a backup. A linearizable read decides which
 * (`cluster-identity.ts`). After a restore, all watches end with COMPACTED.
 */
import type { Clock, Random } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { bytesOf, textOf } from "../../../shared/wire/byte-string.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { Backoff } from "../backoff.ts";
import { CallFailure } from "../channel.ts";
import { historyLost } from "../cluster-change.ts";
import { storeErrors } from "../errors.ts";
import type { WatchCall, WatchRequest } from "../store.ts";
import { classifyFailure } from "./classify-failure.ts";
import { type Credentials, MIN_LOGIN_MS } from "./credentials.ts";
import type { Freshness } from "./freshness.ts";
import type { InFlightCalls } from "./in-flight-calls.ts";
import type { Connected } from "./member.ts";
import type { Members } from "./members.ts";
import type { RemoteLimits } from "./options.ts";
import { reportsProgressInOrder } from "./progress-order.ts";
import { RemoteWatch } from "./remote-watch.ts";
import { type Cancellation, WatchStream } from "./watch-stream.ts";

/** After so many silent streams behind each other the time that is granted grows no more: 16 times the first. */
const MAX_DOUBLINGS = 4;
const DESCRIPTION = "watch";
/** Reasons with which etcd's gRPC proxy refuses a watch while it cannot reach the cluster. */
const PROXY_OUTAGE =
  /code = (Unavailable|DeadlineExceeded|Canceled)|context (deadline|canceled)|timed out|leader changed/;
/** Another stream would end the same way. */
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
  /** Starts a linearizable read of this key, which leads to `invalidate` if the cluster was restored. */
  readonly checkRevision: (key: string) => void;
}

export class Watches {
  readonly #options: WatchesOptions;
  readonly #backOff: Backoff;
  readonly #all = new Set<RemoteWatch>();
  /** With `Members.moves` as of their opening: streams from before a move get no new watches. */
  readonly #streams = new Map<WatchStream, number>();
  /** On no stream, and wanting one. */
  #waiting = new Set<RemoteWatch>();
  #isAssigning = false;
  /** The last stream ended, or could not be opened. */
  #needsBackoff = false;
  /** The last streams that ended for being silent, with no other between. */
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
    });
    const releaseHold = background ? (): void => undefined : inFlight.hold();
    signal?.addEventListener("abort", abort, { once: true });
    this.#all.add(watch);
    this.#enqueue([watch]);
    return watch;
  }

  /** Ends all: with an error if there is a reason that nobody asked for. */
  close(reason: Error | null): void {
    const error = storeErrors.closed(DESCRIPTION, reason);
    for (const watch of this.#removeAll()) watch.end(reason === null ? null : error, error);
  }

  /** Ends all watches at once, because the history that they follow was replaced. */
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
    // After this turn: what is begun together goes out together.
    void Promise.resolve()
      .then(() => this.#assignStreams())
      .finally(() => {
        this.#isAssigning = false;
        if (!this.#options.inFlight.closed && this.#waiting.size > 0) this.#enqueue([]);
      });
  }

  /** Gives every watch that waits a stream. */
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

  /** Null: it did not work this time. @throws QuorateError if it never will */
  async #open(ctx: OperationContext): Promise<WatchStream | null> {
    const { members, credentials, clock, limits } = this.#options;
    if (this.#needsBackoff) await ctx.sleep(this.#backOff.next(), { background: true });
    this.#needsBackoff = false;
    try {
      const connected = await members.getConnection(ctx);
      const token = await credentials.tokenFor(connected, ctx, Math.max(MIN_LOGIN_MS, limits.timeoutMs));
      // The connection was lost while the token was on its way.
      if (connected.member.connected !== connected) return null;
      const stream = new WatchStream(connected, token, {
        clock,
        silenceMs: limits.watchSilenceMs * 2 ** Math.min(this.#consecutiveTimeouts, MAX_DOUBLINGS),
        onEnd: (endedStream, watches, error) => this.#onStreamEnd(endedStream, watches, error),
        onResponse: (_, provesLiveness) => {
          this.#backOff.reset();
          if (provesLiveness) this.#consecutiveTimeouts = 0;
        },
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
      if (!(error instanceof CallFailure)) throw error;
      this.#needsBackoff = true;
      return null;
    }
  }

  #detectProgressOrder(stream: WatchStream, { channel }: Connected, token: string): void {
    reportsProgressInOrder(channel, token, this.#options.limits.timeoutMs).then(
      (inOrder) => inOrder && stream.trustProgress(),
      // It may not be asked, or not now: then its word is not believed.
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
    if (failure.status === GrpcStatus.deadlineExceeded) this.#consecutiveTimeouts++;
    if (remedy === "token") this.#renewToken(stream, watches, failure);
    else if (FATAL_STATUSES.has(failure.status) || failure.code === "RESPONSE_TOO_LARGE") this.#fail(watches, failure);
    else this.#enqueue(watches);
  }

  #onCanceled(stream: WatchStream, watch: RemoteWatch, { compactRevision, reason }: Cancellation): void {
    const { credentials, clock, limits } = this.#options;
    // What is still to be told may be there all the same, if a member that lags was asked for earlier changes.
    if (compactRevision === 0 ? /has been compacted/.test(reason) : compactRevision > watch.nextRevision) {
      this.#fail([watch], storeErrors.compacted(watch.nextRevision, compactRevision));
    } else if (compactRevision > 0 || reason === "" || /no leader|server stopped/.test(reason)) {
      this.#needsBackoff = true;
      this.#enqueue([watch]);
    } else if (PROXY_OUTAGE.test(reason)) {
      clock.after(limits.longestBackOffMs, () => this.#enqueue([watch]));
    } else if (/permission denied|auth token|auth store|user name is empty/.test(reason)) {
      // etcd 3.4 says of a token that it does not know any more no more than that.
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

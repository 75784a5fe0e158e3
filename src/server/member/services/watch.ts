/**
 * etcdserverpb.Watch: each stream multiplexes many watchers, identified by watch ID.
 *
 * Clients rely on these rules:
 *
 * - No message for an ID precedes its `created` response.
 * - A rejected create request gets one response with ID -1 and both `created` and `canceled` set. It never fails the
 *   stream.
 * - Canceling an unknown ID gets no response.
 * - A progress notification is sent only if every watcher that it covers has caught up to its revision.
 *
 * After a change to users or roles, a watcher is authorized again before its next delivery. It is canceled if its login
 * was revoked or it lost its permission.
 */
import type { Scheduled } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { byteString } from "../../../shared/wire/byte-string.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import {
  WatchCreateRequest_FilterType as FilterType,
  type WatchCreateRequest,
  WatchRequestSchema,
} from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import type { WatchEvent, WatchResponse } from "../../../shared/wire/kv.ts";
import type { Watcher, WatchRequest, WatchSink } from "../../state-machine/watch.ts";
import type { Caller } from "../access/access.ts";
import { subjectFields } from "../access/audit-fields.ts";
import type { BidiCall, Method } from "../grpc-listener.ts";
import { decodeMessage, errorFor } from "../messages.ts";
import type { ServiceContext } from "../service-context.ts";
import { DeferredWatches } from "./deferred-watches.ts";
import { WatchBatch, WatchBatcher } from "./watch-batcher.ts";
import { WatchEncoder } from "./watch-encoder.ts";
import { WatchOutbox } from "./watch-outbox.ts";
import { WatchPacer } from "./watch-pacer.ts";

/** The watch ID in responses that apply to no watcher, or to all watchers of the stream. */
const NO_WATCH_ID = -1;

export function watchMethods(context: ServiceContext, pacer: WatchPacer = new WatchPacer(context.clock)): Method[] {
  const encoder = new WatchEncoder();
  return [
    {
      kind: "bidi",
      path: "/etcdserverpb.Watch/Watch",
      handle(call) {
        new WatchStream(context, call, pacer, encoder).start();
      },
    },
  ];
}

interface WatcherState {
  readonly id: number;
  readonly watcher: Watcher;
  readonly batch: WatchBatch;
  /** Whether the client requested periodic progress notifications. */
  readonly progressNotify: boolean;
  /** Whether the watcher has received events since the progress timer last fired. */
  hasRecentEvents: boolean;
}

class WatchStream {
  readonly #context: ServiceContext;
  readonly #call: BidiCall;
  readonly #outbox: WatchOutbox;
  readonly #batcher: WatchBatcher;
  readonly #deferred: DeferredWatches | undefined;
  readonly #watchers = new Map<number, WatcherState>();
  /** Watchers that the hub has paused until the outbox is empty. */
  readonly #paused = new Set<Watcher>();
  /** Caches whether all watchers are synced to `revision`, for the current event-loop iteration. */
  #syncCache: { readonly revision: number; allSynced: boolean } | null = null;
  #nextId = 0;
  #progressTimer: Scheduled | null = null;
  #clientDone = false;

  constructor(context: ServiceContext, call: BidiCall, pacer: WatchPacer, encoder: WatchEncoder) {
    this.#context = context;
    this.#call = call;
    this.#outbox = new WatchOutbox({
      call,
      encoder,
      header: (revision) => context.view.header(revision),
      maxFragmentBytes: context.limits.maxRequestBytes,
      onEmpty: () => this.#onOutboxEmpty(),
    });
    this.#batcher = new WatchBatcher(context.clock, pacer, this.#outbox);
    const { startup } = context;
    if (startup === undefined || startup.stage === "current") return;
    this.#deferred = new DeferredWatches(startup, (requests) => {
      for (const bytes of requests) if (!call.cancelled) this.#receive(bytes);
      if (!call.cancelled && this.#outbox.isEmpty) this.#onOutboxEmpty();
    });
  }

  start(): void {
    const call = this.#call;
    call.onCancel(() => this.#dispose());
    call.onMessage((bytes) => this.#receive(bytes));
    // After a half-close the client cannot create watchers, but its existing watchers continue.
    call.onEnd(() => {
      this.#clientDone = true;
      this.#endIfDone();
    });
  }

  #receive(bytes: Uint8Array): void {
    try {
      this.#handleRequest(bytes);
    } catch (error) {
      this.#call.end(errorFor(error));
    }
  }

  #handleRequest(bytes: Uint8Array): void {
    const request = decodeMessage(WatchRequestSchema, bytes);
    if (this.#deferred?.defer(request, bytes) === true) return this.#call.pause();
    const { requestUnion } = request;
    switch (requestUnion.case) {
      case "createRequest":
        this.#create(requestUnion.value);
        break;
      case "cancelRequest":
        this.#cancel(Number(requestUnion.value.watchId));
        break;
      case "progressRequest":
        this.#handleProgressRequest();
        break;
      case undefined:
        // Ignore request types from newer protocol versions, as etcd does.
        break;
    }
    // Apply backpressure. Each request produces a response, so stop reading requests while the client is not reading
    // responses.
    if (!this.#outbox.isEmpty) this.#call.pause();
  }

  #create(createRequest: WatchCreateRequest): void {
    const { replica, limits, access, audit } = this.#context;
    const { revision } = replica.keyspace;
    const refuse = (cancelReason: string, cause?: QuorateError): void => {
      audit?.record(
        this.#call,
        subjectFields(createRequest),
        cause ?? new QuorateError("WATCH_CANCELED", GrpcStatus.cancelled, cancelReason),
      );
      this.#outbox.sendResponse(this.#response(NO_WATCH_ID, revision, { created: true, canceled: true, cancelReason }));
    };

    const start = Number(createRequest.startRevision);
    if (start < 0) return refuse(etcdErrors.compacted().message);
    if (this.#watchers.size >= limits.maxWatchersPerStream) {
      return refuse(
        `quorate: this stream reached its limit of ${limits.maxWatchersPerStream} watchers; open another stream`,
      );
    }
    const requestedId = Number(createRequest.watchId);
    if (!Number.isSafeInteger(requestedId))
      return refuse(`quorate: watch ID ${createRequest.watchId} must be below 2^53`);
    if (requestedId !== 0 && this.#watchers.has(requestedId)) {
      return refuse("mvcc: duplicate watch ID provided on the WatchStream");
    }
    const id = requestedId === 0 ? this.#nextFreeId() : requestedId;
    const request: WatchRequest = {
      key: createRequest.key.length === 0 ? "\0" : byteString(createRequest.key),
      rangeEnd: byteString(createRequest.rangeEnd),
      startRevision: Math.min(start, Number.MAX_SAFE_INTEGER),
      prevKv: createRequest.prevKv,
      noPut: createRequest.filters.includes(FilterType.NOPUT),
      noDelete: createRequest.filters.includes(FilterType.NODELETE),
    };
    const batch = new WatchBatch(id, createRequest.fragment);
    let watcher: Watcher;
    let caller: Caller;
    try {
      caller = access.callerOf(this.#call);
      caller.requireCurrentLogin();
      caller.checkRead(request.key, request.rangeEnd);
    } catch (error) {
      return refuse(formatGrpcStatus(errorFor(error)), errorFor(error));
    }
    try {
      watcher = replica.watches.watch(request, this.#sink(batch, createRequest.progressNotify, caller));
    } catch (error) {
      return refuse(errorFor(error).message);
    }
    audit?.record(this.#call, subjectFields(createRequest), null);
    if (requestedId === 0) this.#nextId = id + 1;
    this.#watchers.set(id, {
      id,
      watcher,
      batch,
      progressNotify: createRequest.progressNotify,
      hasRecentEvents: false,
    });
    if (this.#syncCache !== null) this.#syncCache.allSynced &&= isSynced(watcher, this.#syncCache.revision);
    this.#outbox.sendResponse(this.#response(id, revision, { created: true }));
    if (createRequest.progressNotify) this.#scheduleProgress();
  }

  /**
   * Returns the next free watch ID. Generated IDs are never reused, so that a late message is not attributed to a new
   * watcher.
   */
  #nextFreeId(): number {
    while (this.#watchers.has(this.#nextId)) this.#nextId += 1;
    return this.#nextId;
  }

  #sink(batch: WatchBatch, progressNotify: boolean, caller: Caller): WatchSink {
    const id = batch.watchId;
    const { replica } = this.#context;
    let authorizedAt = replica.auth.revision;
    let wasEnabled = replica.auth.isEnabled;
    return {
      events: (watcher, events: readonly WatchEvent[], revision, fanOut) => {
        const { auth } = replica;
        if (auth.isEnabled && (auth.revision !== authorizedAt || !wasEnabled)) {
          if (!this.#reauthorize(id, watcher.request, caller)) return true;
          authorizedAt = auth.revision;
          wasEnabled = true;
        }
        const state = progressNotify ? this.#watchers.get(id) : undefined;
        if (state !== undefined) state.hasRecentEvents = true;
        if (this.#batcher.add(batch, events, revision, fanOut)) return true;
        this.#paused.add(watcher);
        return false;
      },
      compacted: (watcher, compactRevision) => {
        this.#watchers.delete(id);
        this.#paused.delete(watcher);
        this.#batcher.flush(batch);
        this.#outbox.sendResponse(this.#response(id, 0, { canceled: true, compactRevision }));
        this.#endIfDone();
      },
    };
  }

  /** Returns true if the caller may still read the watched range. Otherwise cancels the watcher and returns false. */
  #reauthorize(id: number, request: WatchRequest, caller: Caller): boolean {
    try {
      // A stream that was opened before authentication was enabled has no user yet, but may have a client certificate.
      (caller.principal === null ? this.#context.access.callerOf(this.#call) : caller).checkRead(
        request.key,
        request.rangeEnd,
      );
      return true;
    } catch (error) {
      this.#context.audit?.record(this.#call, subjectFields(request), errorFor(error));
      this.#cancel(id, formatGrpcStatus(errorFor(error)));
      return false;
    }
  }

  #cancel(id: number, cancelReason = ""): void {
    const state = this.#watchers.get(id);
    if (state === undefined) return;
    state.watcher.cancel();
    this.#watchers.delete(id);
    this.#paused.delete(state.watcher);
    this.#batcher.flush(state.batch);
    // Drop the queued events only if the client asked to cancel. If the server cancels the watcher, the client resumes
    // from the last revision that it received, so it needs them.
    if (cancelReason === "") this.#outbox.drop(id);
    this.#outbox.sendResponse(
      this.#response(id, this.#context.replica.keyspace.revision, { canceled: true, cancelReason }),
    );
    this.#endIfDone();
  }

  /** Ends the stream once the client has half-closed, no watchers remain and every message has been sent. */
  #endIfDone(): void {
    if (this.#deferred?.isWaiting === true) return;
    if (this.#clientDone && this.#watchers.size === 0 && this.#outbox.isEmpty) this.#call.end();
  }

  /** Resumes the paused watchers and the reading of requests after the outbox has drained. */
  #onOutboxEmpty(): void {
    const paused = [...this.#paused];
    this.#paused.clear();
    this.#batcher.flushAll();
    for (const watcher of paused) watcher.resume();
    if (this.#deferred?.isWaiting !== true) this.#call.resume();
    this.#endIfDone();
  }

  /**
   * Sends one progress response for the whole stream, but only if the outbox is empty, every watcher is synced to the
   * current revision and none starts at a later one. Otherwise it sends nothing, and the client must ask again.
   */
  #handleProgressRequest(): void {
    const { revision } = this.#context.replica.keyspace;
    if (!this.#outbox.isEmpty || !this.#areAllSynced(revision)) return;
    this.#batcher.flushAll();
    this.#outbox.sendResponse(this.#response(NO_WATCH_ID, revision, {}));
  }

  /**
   * Returns true if every watcher is synced to `revision`. Scans the watchers at most once per revision and event-loop
   * iteration, because a stream may have a million watchers and a client may send thousands of progress requests at
   * once.
   */
  #areAllSynced(revision: number): boolean {
    if (this.#syncCache?.revision === revision) return this.#syncCache.allSynced;
    if (this.#syncCache === null) {
      this.#context.clock.soon(() => {
        this.#syncCache = null;
      });
    }
    let allSynced = true;
    for (const { watcher } of this.#watchers.values()) {
      allSynced = isSynced(watcher, revision);
      if (!allSynced) break;
    }
    this.#syncCache = { revision, allSynced };
    return allSynced;
  }

  /**
   * Schedules the next progress notification with up to 10% jitter, so that streams opened together are not notified
   * together.
   */
  #scheduleProgress(): void {
    if (this.#progressTimer !== null) return;
    const { clock, random, limits } = this.#context;
    const delayMs = limits.progressIntervalMs * (1 + random.uint32() / 2 ** 32 / 10);
    this.#progressTimer = clock.after(delayMs, () => {
      this.#progressTimer = null;
      this.#notifyProgress();
    });
  }

  #notifyProgress(): void {
    this.#batcher.flushAll();
    const { revision } = this.#context.replica.keyspace;
    let hasSubscribers = false;
    for (const state of this.#watchers.values()) {
      if (!state.progressNotify) continue;
      hasSubscribers = true;
      // A watcher that received events during this interval already knows its revision.
      if (!state.hasRecentEvents && isSynced(state.watcher, revision) && this.#outbox.isEmpty) {
        this.#outbox.sendResponse(this.#response(state.id, revision, {}));
      }
      state.hasRecentEvents = false;
    }
    if (hasSubscribers) this.#scheduleProgress();
  }

  #dispose(): void {
    this.#deferred?.close();
    this.#progressTimer?.cancel();
    for (const { watcher } of this.#watchers.values()) watcher.cancel();
    this.#watchers.clear();
    this.#paused.clear();
  }

  #response(watchId: number, revision: number, content: Partial<WatchResponse>): WatchResponse {
    return {
      header: this.#context.view.header(revision),
      watchId,
      created: false,
      canceled: false,
      compactRevision: 0,
      cancelReason: "",
      fragment: false,
      events: [],
      ...content,
    };
  }
}

/** Returns true if the watcher has received all events up to `revision` and does not start at a later revision. */
function isSynced({ nextRevision, request }: Watcher, revision: number): boolean {
  return nextRevision === revision + 1 && request.startRevision <= revision;
}

/**
 * Formats an error as grpc-go prints a status. etcd uses this format as the cancel reason of an unauthorized watch, and
 * clients match the text.
 */
function formatGrpcStatus({ status, message }: QuorateError): string {
  const [name = ""] = Object.entries(GrpcStatus).find(([, code]) => code === status) ?? [];
  return `rpc error: code = ${name.charAt(0).toUpperCase()}${name.slice(1)} desc = ${message}`;
}

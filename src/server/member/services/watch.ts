/**
 * etcdserverpb.Watch: one stream, any number of watchers, each with an id.
 *
 * Rules that clients rely on: nothing for an id comes before its `created`; a request that cannot be granted is answered
 * by one message, created and canceled at once with id -1, never by an error of the stream; a cancel of an unknown id is
 * answered by silence; progress is told only when it is true for every watcher it is told for.
 *
 * A watcher is authorized again before each delivery, and canceled if its login was revoked or it lost its permission.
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
import { WatchBatch, WatchBatcher } from "./watch-batcher.ts";
import { WatchEncoder } from "./watch-encoder.ts";
import { WatchOutbox } from "./watch-outbox.ts";
import { WatchPacer } from "./watch-pacer.ts";

/** In messages that speak for no watcher, or for all of the stream. */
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
  /** Wants to be told of progress now and then. */
  readonly progressNotify: boolean;
  /** Was told something since the last time progress was due. */
  hasRecentEvents: boolean;
}

class WatchStream {
  readonly #context: ServiceContext;
  readonly #call: BidiCall;
  readonly #outbox: WatchOutbox;
  readonly #batcher: WatchBatcher;
  readonly #watchers = new Map<number, WatcherState>();
  /** Those whose watcher the hub holds back until the outbox is empty. */
  readonly #paused = new Set<Watcher>();
  /** Whether all were told everything up to a revision, as found in this turn. */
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
  }

  start(): void {
    const call = this.#call;
    call.onCancel(() => this.#dispose());
    call.onMessage((bytes) => {
      try {
        this.#handleRequest(bytes);
      } catch (error) {
        call.end(errorFor(error));
      }
    });
    // Who half-closes wants no more watchers, but those there are go on.
    call.onEnd(() => {
      this.#clientDone = true;
      this.#endIfDone();
    });
  }

  #handleRequest(bytes: Uint8Array): void {
    const { requestUnion } = decodeMessage(WatchRequestSchema, bytes);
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
        // Something newer than this server: etcd passes over it, too.
        break;
    }
    // Each request costs an answer: who does not read these is not listened to either.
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

  /** Never one that was given before: a late message must not be taken for the new watcher's. */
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

  /** Cancels the watcher if it is not. */
  #reauthorize(id: number, request: WatchRequest, caller: Caller): boolean {
    try {
      // A stream from before authentication was enabled may have a certificate.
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
    // A client that did not ask for this resumes from the last progress it was told, so it needs the queued events.
    if (cancelReason === "") this.#outbox.drop(id);
    this.#outbox.sendResponse(
      this.#response(id, this.#context.replica.keyspace.revision, { canceled: true, cancelReason }),
    );
    this.#endIfDone();
  }

  /** Nothing more will come from either side: once the last message is out, the stream is over. */
  #endIfDone(): void {
    if (this.#clientDone && this.#watchers.size === 0 && this.#outbox.isEmpty) this.#call.end();
  }

  /** The client reads again: go on where it was left. */
  #onOutboxEmpty(): void {
    const paused = [...this.#paused];
    this.#paused.clear();
    this.#batcher.flushAll();
    for (const watcher of paused) watcher.resume();
    this.#call.resume();
    this.#endIfDone();
  }

  /**
   * One answer for all watchers of the stream, and only if it is true: each has been told everything up to the revision
   * in it, and none waits for a later one. Otherwise there is none; clients ask again.
   */
  #handleProgressRequest(): void {
    const { revision } = this.#context.replica.keyspace;
    if (!this.#outbox.isEmpty || !this.#areAllSynced(revision)) return;
    this.#batcher.flushAll();
    this.#outbox.sendResponse(this.#response(NO_WATCH_ID, revision, {}));
  }

  /** Looks at the watchers once a turn: there may be a million of them, and a client may ask thousands of times at once. */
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

  /** With up to a tenth more, so that watchers made together are not told together. */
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
      // Told of events since: it knows how far it has come.
      if (!state.hasRecentEvents && isSynced(state.watcher, revision) && this.#outbox.isEmpty) {
        this.#outbox.sendResponse(this.#response(state.id, revision, {}));
      }
      state.hasRecentEvents = false;
    }
    if (hasSubscribers) this.#scheduleProgress();
  }

  #dispose(): void {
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

/** It has been told of everything up to this revision, and its start is not behind it. */
function isSynced({ nextRevision, request }: Watcher, revision: number): boolean {
  return nextRevision === revision + 1 && request.startRevision <= revision;
}

/** etcd gives the reason of who may not watch as its library prints a status: clients look for these words. */
function formatGrpcStatus({ status, message }: QuorateError): string {
  const [name = ""] = Object.entries(GrpcStatus).find(([, code]) => code === status) ?? [];
  return `rpc error: code = ${name.charAt(0).toUpperCase()}${name.slice(1)} desc = ${message}`;
}

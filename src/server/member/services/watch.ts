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

interface Watching {
  readonly id: number;
  readonly watcher: Watcher;
  readonly batch: WatchBatch;
  /** Wants to be told of progress now and then. */
  readonly notify: boolean;
  /** Was told something since the last time progress was due. */
  heard: boolean;
}

class WatchStream {
  readonly #context: ServiceContext;
  readonly #call: BidiCall;
  readonly #outbox: WatchOutbox;
  readonly #batcher: WatchBatcher;
  readonly #watching = new Map<number, Watching>();
  /** Those whose watcher the hub holds back until the outbox is empty. */
  readonly #held = new Set<Watcher>();
  /** Whether all were told everything up to a revision, as found in this turn. */
  #told: { readonly revision: number; isTrue: boolean } | null = null;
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
      emptied: () => this.#emptied(),
    });
    this.#batcher = new WatchBatcher(context.clock, pacer, this.#outbox);
  }

  start(): void {
    const call = this.#call;
    call.onCancel(() => this.#over());
    call.onMessage((bytes) => {
      try {
        this.#take(bytes);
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

  #take(bytes: Uint8Array): void {
    const { requestUnion } = decodeMessage(WatchRequestSchema, bytes);
    switch (requestUnion.case) {
      case "createRequest":
        this.#create(requestUnion.value);
        break;
      case "cancelRequest":
        this.#cancel(Number(requestUnion.value.watchId));
        break;
      case "progressRequest":
        this.#answerProgress();
        break;
      case undefined:
        // Something newer than this server: etcd passes over it, too.
        break;
    }
    // Each request costs an answer: who does not read these is not listened to either.
    if (!this.#outbox.isEmpty) this.#call.pause();
  }

  #create(asked: WatchCreateRequest): void {
    const { replica, limits, access, audit } = this.#context;
    const { revision } = replica.keyspace;
    const refuse = (cancelReason: string, cause?: QuorateError): void => {
      audit?.record(
        this.#call,
        subjectFields(asked),
        cause ?? new QuorateError("WATCH_CANCELED", GrpcStatus.cancelled, cancelReason),
      );
      this.#outbox.say(this.#response(NO_WATCH_ID, revision, { created: true, canceled: true, cancelReason }));
    };

    const start = Number(asked.startRevision);
    if (start < 0) return refuse(etcdErrors.compacted().message);
    if (this.#watching.size >= limits.maxWatchersPerStream) {
      return refuse(
        `quorate: this stream reached its limit of ${limits.maxWatchersPerStream} watchers; open another stream`,
      );
    }
    const wanted = Number(asked.watchId);
    if (!Number.isSafeInteger(wanted)) return refuse(`quorate: watch ID ${asked.watchId} must be below 2^53`);
    if (wanted !== 0 && this.#watching.has(wanted)) {
      return refuse("mvcc: duplicate watch ID provided on the WatchStream");
    }
    const id = wanted === 0 ? this.#freeId() : wanted;
    const request: WatchRequest = {
      key: asked.key.length === 0 ? "\0" : byteString(asked.key),
      rangeEnd: byteString(asked.rangeEnd),
      startRevision: Math.min(start, Number.MAX_SAFE_INTEGER),
      prevKv: asked.prevKv,
      noPut: asked.filters.includes(FilterType.NOPUT),
      noDelete: asked.filters.includes(FilterType.NODELETE),
    };
    const batch = new WatchBatch(id, asked.fragment);
    let watcher: Watcher;
    let caller: Caller;
    try {
      caller = access.callerOf(this.#call);
      caller.requireCurrentLogin();
      caller.read(request.key, request.rangeEnd);
    } catch (error) {
      return refuse(asGrpcSays(errorFor(error)), errorFor(error));
    }
    try {
      watcher = replica.watches.watch(request, this.#sink(batch, asked.progressNotify, caller));
    } catch (error) {
      return refuse(errorFor(error).message);
    }
    audit?.record(this.#call, subjectFields(asked), null);
    if (wanted === 0) this.#nextId = id + 1;
    this.#watching.set(id, { id, watcher, batch, notify: asked.progressNotify, heard: false });
    if (this.#told !== null) this.#told.isTrue &&= isToldUpTo(watcher, this.#told.revision);
    this.#outbox.say(this.#response(id, revision, { created: true }));
    if (asked.progressNotify) this.#planProgress();
  }

  /** Never one that was given before: a late message must not be taken for the new watcher's. */
  #freeId(): number {
    while (this.#watching.has(this.#nextId)) this.#nextId += 1;
    return this.#nextId;
  }

  #sink(batch: WatchBatch, notify: boolean, caller: Caller): WatchSink {
    const id = batch.watchId;
    const { replica } = this.#context;
    let authorizedAt = replica.auth.revision;
    let wasEnabled = replica.auth.isEnabled;
    return {
      events: (watcher, events: readonly WatchEvent[], revision, fanOut) => {
        const { auth } = replica;
        if (auth.isEnabled && (auth.revision !== authorizedAt || !wasEnabled)) {
          if (!this.#isStillAllowed(id, watcher.request, caller)) return true;
          authorizedAt = auth.revision;
          wasEnabled = true;
        }
        const watching = notify ? this.#watching.get(id) : undefined;
        if (watching !== undefined) watching.heard = true;
        if (this.#batcher.add(batch, events, revision, fanOut)) return true;
        this.#held.add(watcher);
        return false;
      },
      compacted: (watcher, compactRevision) => {
        this.#watching.delete(id);
        this.#held.delete(watcher);
        this.#batcher.flush(batch);
        this.#outbox.say(this.#response(id, 0, { canceled: true, compactRevision }));
        this.#endIfDone();
      },
    };
  }

  /** Cancels the watcher if it is not. */
  #isStillAllowed(id: number, request: WatchRequest, caller: Caller): boolean {
    try {
      // A stream from before authentication was enabled may have a certificate.
      (caller.author === null ? this.#context.access.callerOf(this.#call) : caller).read(request.key, request.rangeEnd);
      return true;
    } catch (error) {
      this.#context.audit?.record(this.#call, subjectFields(request), errorFor(error));
      this.#cancel(id, asGrpcSays(errorFor(error)));
      return false;
    }
  }

  #cancel(id: number, cancelReason = ""): void {
    const watching = this.#watching.get(id);
    if (watching === undefined) return;
    watching.watcher.cancel();
    this.#watching.delete(id);
    this.#held.delete(watching.watcher);
    this.#batcher.flush(watching.batch);
    // A client that did not ask for this resumes from the last progress it was told, so it needs the queued events.
    if (cancelReason === "") this.#outbox.drop(id);
    this.#outbox.say(this.#response(id, this.#context.replica.keyspace.revision, { canceled: true, cancelReason }));
    this.#endIfDone();
  }

  /** Nothing more will come from either side: once the last message is out, the stream is over. */
  #endIfDone(): void {
    if (this.#clientDone && this.#watching.size === 0 && this.#outbox.isEmpty) this.#call.end();
  }

  /** The client reads again: go on where it was left. */
  #emptied(): void {
    const held = [...this.#held];
    this.#held.clear();
    this.#batcher.flushAll();
    for (const watcher of held) watcher.resume();
    this.#call.resume();
    this.#endIfDone();
  }

  /**
   * One answer for all watchers of the stream, and only if it is true: each has been told everything up to the revision
   * in it, and none waits for a later one. Otherwise there is none; clients ask again.
   */
  #answerProgress(): void {
    const { revision } = this.#context.replica.keyspace;
    if (!this.#outbox.isEmpty || !this.#areToldUpTo(revision)) return;
    this.#batcher.flushAll();
    this.#outbox.say(this.#response(NO_WATCH_ID, revision, {}));
  }

  /** Looks at the watchers once a turn: there may be a million of them, and a client may ask thousands of times at once. */
  #areToldUpTo(revision: number): boolean {
    if (this.#told?.revision === revision) return this.#told.isTrue;
    if (this.#told === null) {
      this.#context.clock.soon(() => {
        this.#told = null;
      });
    }
    let isTrue = true;
    for (const { watcher } of this.#watching.values()) {
      isTrue = isToldUpTo(watcher, revision);
      if (!isTrue) break;
    }
    this.#told = { revision, isTrue };
    return isTrue;
  }

  /** With up to a tenth more, so that watchers made together are not told together. */
  #planProgress(): void {
    if (this.#progressTimer !== null) return;
    const { clock, random, limits } = this.#context;
    const delayMs = limits.progressIntervalMs * (1 + random.uint32() / 2 ** 32 / 10);
    this.#progressTimer = clock.after(delayMs, () => {
      this.#progressTimer = null;
      this.#tellProgress();
    });
  }

  #tellProgress(): void {
    this.#batcher.flushAll();
    const { revision } = this.#context.replica.keyspace;
    let wanted = false;
    for (const watching of this.#watching.values()) {
      if (!watching.notify) continue;
      wanted = true;
      // Told of events since: it knows how far it has come.
      if (!watching.heard && isToldUpTo(watching.watcher, revision) && this.#outbox.isEmpty) {
        this.#outbox.say(this.#response(watching.id, revision, {}));
      }
      watching.heard = false;
    }
    if (wanted) this.#planProgress();
  }

  #over(): void {
    this.#progressTimer?.cancel();
    for (const { watcher } of this.#watching.values()) watcher.cancel();
    this.#watching.clear();
    this.#held.clear();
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
function isToldUpTo({ nextRevision, request }: Watcher, revision: number): boolean {
  return nextRevision === revision + 1 && request.startRevision <= revision;
}

/** etcd gives the reason of who may not watch as its library prints a status: clients look for these words. */
function asGrpcSays({ status, message }: QuorateError): string {
  const [name = ""] = Object.entries(GrpcStatus).find(([, code]) => code === status) ?? [];
  return `rpc error: code = ${name.charAt(0).toUpperCase()}${name.slice(1)} desc = ${message}`;
}

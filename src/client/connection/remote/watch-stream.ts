/**
 * One stream of etcd's Watch service, shared by a store's watches until it ends.
 *
 * Protocol details:
 * - A member uses the watch IDs that the client chooses, and responds to create requests in order, including those it
 *   rejects. etcd's gRPC proxy does neither. So create requests are sent one at a time until a response shows that the
 *   chosen ID was used, and events are always routed by the ID in that response. IDs are never reused.
 * - An idle stream is tested with a progress request. The proxy ignores those, and so does a member while any watch
 *   starts above its revision, which is the normal state of an idle cluster. In these cases `watchProbe` is sent
 *   instead.
 * - A watch that starts at a future revision would stop the member from responding to progress requests, which
 *   distinguish a dead stream from an idle one. Such a watch is recreated at the member's next revision, and
 *   `RemoteWatch` drops the events before its start revision.
 * - A stream-wide progress notification (watch ID -1) is trusted only if the member sends it in order with events (etcd
 *   3.4.25, 3.5.8 and later). It applies only to watches that were active when the oldest outstanding progress request
 *   was sent.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import { bytesOf } from "../../../shared/wire/byte-string.ts";
import { WatchCreateRequest_FilterType as Filter } from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import type { WatchEvent, WatchResponse } from "../../../shared/wire/kv.ts";
import { type WatchRequest, watch as watchMethod } from "../../../shared/wire/methods.ts";
import { CallFailure, type OutboundStream, sinceTransferMs } from "../channel.ts";
import { metadataOf } from "./calls.ts";
import type { Connected } from "./member.ts";
import type { RemoteWatch } from "./remote-watch.ts";
import { watchProbe } from "./watch-probe.ts";

/** A member ignores some progress requests, and each of those stays outstanding. */
const MAX_PROGRESS_REQUESTS = 10_000;

interface Entry {
  /** The ID that the server uses; null until that is known. */
  id: number | null;
  readonly watch: RemoteWatch;
  /** The start revision in the create request. 0 means the member's next revision. */
  readonly startRevision: number;
  /**
   * The position of this watch's create response among those of the stream, counted from 1. Null until the watch is
   * active.
   */
  creationNumber: number | null;
  /** True once the watch was stopped, paused or recreated. Further responses for this entry are ignored. */
  dropped: boolean;
  /** The events of a revision that may continue in the next fragment. */
  partialEvents: WatchEvent[];
}

/** A create request that awaits its response. */
interface Creation {
  readonly chosenId: number;
  readonly sentAt: number;
  /** The entry of the watch that is being created, or null if the request is a probe. */
  readonly entry: Entry | null;
}

export interface WatchStreamPorts {
  readonly clock: Clock;
  /** How long the stream may stay silent despite probes before it is abandoned. */
  readonly silenceMs: number;
  /**
   * Called when the stream has ended and `watches` need another one. `error` is null if the member ended the stream
   * normally, or if it was idle without watches.
   */
  onEnd(stream: WatchStream, watches: readonly RemoteWatch[], error: CallFailure | null): void;
  /**
   * Called for every response. `provesLiveness` is false for a response to a watch's create request, and true for all
   * others.
   */
  onResponse(stream: WatchStream, provesLiveness: boolean): void;
  /** Whether the stream may end because its member is unresponsive. */
  mayMove(): boolean;
  /** Called when the member rejects or cancels a watch. */
  onCanceled(stream: WatchStream, watch: RemoteWatch, reason: Cancellation): void;
  /** Called when a watch was removed from the stream because its buffer is full. */
  onBufferFull(watch: RemoteWatch): void;
  /** Called when the cluster may have lost revisions that the watch has seen. */
  checkRevision(watch: RemoteWatch): void;
}

export interface Cancellation {
  /** The compaction revision if the watch was canceled by a compaction, otherwise 0. */
  readonly compactRevision: number;
  readonly reason: string;
}

export class WatchStream {
  readonly connected: Connected;
  readonly token: string;
  readonly #ports: WatchStreamPorts;
  readonly #outbound: OutboundStream<WatchRequest>;
  readonly #entries = new Map<number, Entry>();
  readonly #byWatch = new Map<RemoteWatch, Entry>();
  readonly #unsent = new Set<Entry>();
  readonly #creating: Creation[] = [];
  readonly #stopListening: () => void;
  #server: "unknown" | "member" | "proxy" = "unknown";
  /** The highest revision in a response header. */
  #revision = 0;
  #nextId = 1;
  #createResponses = 0;
  /** For each outstanding progress request, the value of `#createResponses` when it was sent. */
  #progressRequests: number[] = [];
  #trustsProgress = false;
  #lastResponseAt: number;
  #timer: Scheduled | null = null;
  #isClosed = false;

  constructor(connected: Connected, token: string, ports: WatchStreamPorts) {
    this.connected = connected;
    this.token = token;
    this.#ports = ports;
    this.#lastResponseAt = ports.clock.now();
    this.#outbound = connected.channel.open(
      watchMethod,
      { reply: (response) => this.#onResponse(response), ended: (error) => this.#end(error) },
      metadataOf(token, true),
    );
    this.#stopListening = connected.member.movable.add(() => {
      if (this.#isClosed || !ports.mayMove()) return;
      this.#outbound.cancel();
      this.#end(silenceError(connected, Math.round(ports.clock.now() - this.#lastResponseAt)));
    });
    this.#checkLiveness();
  }

  /** The number of watches on the stream. */
  get size(): number {
    return this.#byWatch.size;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Enables stream-wide progress notifications, once the member is known to send them in order with events. */
  trustProgress(): void {
    this.#trustsProgress = true;
  }

  add(watch: RemoteWatch): void {
    this.#create(watch, watch.nextRevision);
  }

  /** Removes a watch from the stream and cancels it on the server. */
  drop(watch: RemoteWatch): void {
    const entry = this.#byWatch.get(watch);
    if (entry !== undefined) this.#drop(entry);
  }

  /** Returns whether a progress notification can be expected for `watch`, now that the cluster has reached `revision`. */
  requestProgressOf(watch: RemoteWatch, revision: number): boolean {
    const creationNumber = this.#byWatch.get(watch)?.creationNumber ?? null;
    if (creationNumber === null || !this.#trustsProgress || !this.#reportsProgress(revision)) return false;
    if (this.#progressRequests.length >= MAX_PROGRESS_REQUESTS) return false;
    this.#requestProgress();
    return creationNumber <= (this.#progressRequests[0] ?? 0);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#stopListening();
    this.#outbound.cancel();
  }

  #create(watch: RemoteWatch, startRevision: number): void {
    const entry: Entry = { id: null, watch, startRevision, creationNumber: null, dropped: false, partialEvents: [] };
    this.#byWatch.set(watch, entry);
    this.#unsent.add(entry);
    this.#sendCreations();
  }

  #sendCreations(): void {
    for (const entry of this.#unsent) {
      if (this.#isClosed || (this.#server !== "member" && this.#creating.length > 0)) return;
      this.#unsent.delete(entry);
      this.#sendCreation(entry);
    }
  }

  /**
   * Records a pending create request for `entry`, or for a probe if it is null. Returns the watch ID to send in the
   * request.
   */
  #expectCreation(entry: Entry | null): number {
    const chosenId = this.#nextId++;
    this.#creating.push({ chosenId, sentAt: this.#ports.clock.now(), entry });
    return chosenId;
  }

  #sendCreation(entry: Entry): void {
    const id = this.#expectCreation(entry);
    if (this.#server === "member") this.#route(id, entry);
    const { watch, startRevision } = entry;
    const { key, rangeEnd, prevKv, without } = watch.request;
    this.#outbound.send({
      requestUnion: {
        case: "createRequest",
        value: {
          watchId: BigInt(id),
          key: bytesOf(key),
          rangeEnd: bytesOf(rangeEnd),
          startRevision: BigInt(startRevision),
          prevKv,
          filters: without.map((type) => (type === "put" ? Filter.NOPUT : Filter.NODELETE)),
          // Progress notifications are always requested. Without them, a watch that receives no events could resume
          // from a revision that was compacted long ago.
          progressNotify: true,
          fragment: true,
        },
      },
    });
  }

  #route(id: number, entry: Entry): void {
    entry.id = id;
    if (entry.dropped) this.#cancel(id);
    else this.#entries.set(id, entry);
  }

  #drop(entry: Entry): void {
    if (entry.dropped) return;
    entry.dropped = true;
    this.#remove(entry);
    if (entry.id !== null) this.#cancel(entry.id);
  }

  #cancel(id: number): void {
    this.#outbound.send({ requestUnion: { case: "cancelRequest", value: { watchId: BigInt(id) } } });
  }

  #remove(entry: Entry): void {
    this.#unsent.delete(entry);
    if (entry.id !== null) this.#entries.delete(entry.id);
    if (this.#byWatch.get(entry.watch) === entry) this.#byWatch.delete(entry.watch);
  }

  #onResponse(response: WatchResponse): void {
    if (this.#isClosed) return;
    this.#lastResponseAt = this.#ports.clock.now();
    this.#revision = Math.max(this.#revision, response.header.revision);
    this.#ports.onResponse(this, !response.created || this.#creating[0]?.entry === null);
    if (response.created) {
      this.#onCreateResponse(response);
      return this.#sendCreations();
    }
    if (response.watchId < 0) return this.#onStreamProgress(response);
    const entry = this.#entries.get(response.watchId);
    if (entry === undefined) return;
    if (response.canceled) {
      this.#remove(entry);
      // The proxy keeps a compacted watch until it is canceled, and attaches new watches of the same range to it.
      if (this.#server === "proxy") this.#cancel(response.watchId);
      this.#ports.onCanceled(this, entry.watch, {
        compactRevision: response.compactRevision,
        reason: response.cancelReason,
      });
    } else if (response.events.length > 0) {
      this.#onEvents(entry, response);
    } else if (!response.fragment && entry.creationNumber !== null) {
      entry.watch.recordProgress(response.header.revision);
    }
  }

  #onCreateResponse(response: WatchResponse): void {
    const creation = this.#creating.shift();
    if (creation === undefined) return;
    const { entry, chosenId } = creation;
    if (entry === null) {
      if (!response.canceled) this.#cancel(response.watchId);
      if (this.#reportsProgress()) this.#requestProgress();
      return;
    }
    const { watch } = entry;
    this.#createResponses++;
    if (response.canceled) {
      this.#remove(entry);
      const { compactRevision, cancelReason } = response;
      // The proxy gives no reason when it refuses a range.
      const reason = cancelReason || "the key range is empty or not supported";
      if (!entry.dropped) this.#ports.onCanceled(this, watch, { compactRevision, reason });
      return;
    }
    if (this.#server === "unknown") this.#server = response.watchId === chosenId ? "member" : "proxy";
    if (entry.id === null) this.#route(response.watchId, entry);
    if (entry.dropped) return;
    entry.creationNumber = this.#createResponses;
    const { revision } = response.header;
    watch.onCreated(revision);
    if (watch.nextRevision > revision + 1) this.#ports.checkRevision(watch);
    if (Math.max(entry.startRevision, 1) <= revision + 1) return;
    this.#drop(entry);
    this.#create(watch, revision + 1);
  }

  #onEvents(entry: Entry, { events, fragment }: WatchResponse): void {
    for (const event of events) {
      const revision = entry.partialEvents[0]?.kv.modRevision ?? event.kv.modRevision;
      if (revision !== event.kv.modRevision) this.#flushRevision(entry);
      entry.partialEvents.push(event);
    }
    // The events of the last revision may continue in the next fragment.
    if (!fragment) this.#flushRevision(entry);
    // Give the consumer this event-loop iteration to drain the buffer before pausing the watch.
    if (entry.watch.isFull) this.#ports.clock.soon(() => this.#pauseIfFull(entry));
  }

  #pauseIfFull(entry: Entry): void {
    if (this.#isClosed || entry.dropped || !entry.watch.isFull) return;
    this.#drop(entry);
    this.#ports.onBufferFull(entry.watch);
  }

  /** Passes the collected events to the watch. Their revision must be complete. */
  #flushRevision(entry: Entry): void {
    const [first] = entry.partialEvents;
    if (first === undefined) return;
    entry.watch.addEvents(first.kv.modRevision, entry.partialEvents);
    entry.partialEvents = [];
  }

  #onStreamProgress({ header, canceled }: WatchResponse): void {
    const createdBeforeRequest = this.#progressRequests.shift();
    if (canceled || !this.#trustsProgress || createdBeforeRequest === undefined) return;
    for (const { watch, creationNumber, partialEvents } of this.#entries.values()) {
      if (creationNumber !== null && creationNumber <= createdBeforeRequest && partialEvents.length === 0)
        watch.recordProgress(header.revision);
    }
  }

  /** Probes the stream after half of `silenceMs` without a response, and ends it after all of `silenceMs`. */
  #checkLiveness(): void {
    const { clock, silenceMs } = this.#ports;
    // A create request to which the proxy does not respond blocks all later ones, even if other watches are receiving
    // events.
    const blockedAt = this.#server === "proxy" ? this.#creating[0]?.sentAt : undefined;
    const waitedMs = clock.now() - Math.min(this.#lastResponseAt, blockedAt ?? this.#lastResponseAt);
    // A large event may still be arriving, or the response to a probe may wait behind another transfer.
    const quietMs = Math.min(waitedMs, sinceTransferMs(this.connected.channel));
    if (quietMs >= silenceMs) {
      this.#outbound.cancel();
      return this.#end(this.size === 0 ? null : silenceError(this.connected, silenceMs));
    }
    const isQuiet = quietMs >= silenceMs / 2;
    if (isQuiet) this.#probe();
    // If the timer fires slightly early because of rounding, the only effect is one extra probe.
    const untilMs = (isQuiet ? silenceMs : silenceMs / 2) - quietMs;
    this.#timer = clock.after(Math.max(1, untilMs), () => this.#checkLiveness());
    this.#timer.deferrable?.({ onDeferred: (ms) => (this.#lastResponseAt += ms) });
  }

  #probe(): void {
    const [watch] = this.#byWatch.keys();
    if (watch === undefined) return;
    if (this.#reportsProgress()) return this.#requestProgress();
    if (this.#creating.length === 0) this.#outbound.send(watchProbe(this.#expectCreation(null)));
    // The proxy keeps this stream open even if the cluster behind it is replaced, so check the cluster's revision
    // separately.
    if (this.#server === "proxy") this.#ports.checkRevision(watch);
  }

  #reportsProgress(revision = this.#revision): boolean {
    return this.#server === "member" && this.#byWatch.values().every((entry) => entry.startRevision <= revision);
  }

  #requestProgress(): void {
    this.#progressRequests.push(this.#createResponses);
    this.#outbound.send({ requestUnion: { case: "progressRequest", value: {} } });
  }

  #end(error: CallFailure | null): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#stopListening();
    const watches = [...this.#byWatch.keys()];
    this.#entries.clear();
    this.#byWatch.clear();
    this.#ports.onEnd(this, watches, error);
  }
}

function silenceError({ channel }: Connected, silenceMs: number): CallFailure {
  const message = `${channel.endpoint} sent nothing on the watch stream for ${silenceMs} ms`;
  return new CallFailure("DEADLINE_EXCEEDED", GrpcStatus.deadlineExceeded, message, { mayHaveArrived: true });
}

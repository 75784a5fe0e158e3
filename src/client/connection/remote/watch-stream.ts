/**
 * One stream of etcd's Watch service, which all watches of a store share, as long as it lives.
 *
 * Requests and answers:
 * - A member uses the watch IDs that the client chooses, and responds to creations in order, refusals included. etcd's gRPC
 *   proxy does neither. So creations are sent one at a time until a response shows that the chosen ID was used, and events
 *   are always routed by the ID in that response. IDs are never reused.
 * - A quiet stream is tested with a progress request. The proxy ignores those, and so does a member while any watch starts
 *   above its revision, which is the normal state of an idle cluster. `watchProbe` takes their place then.
 * - A watch that begins behind the member's revision would keep the member from saying how far it has come, and that
 *   answer is how a stream that has gone deaf is told from one that has nothing to say. So it is created again at the
 *   member's next revision; what it does not want is dropped by the watch.
 * - What a member says for the stream as a whole (id -1) is believed only of members that say it in order with the
 *   changes (etcd 3.4.25, 3.5.8 and later), and only for watches that were in place when the oldest open question left.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import { bytesOf } from "../../../shared/wire/byte-string.ts";
import { WatchCreateRequest_FilterType as Filter } from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import type { WatchEvent, WatchResponse } from "../../../shared/wire/kv.ts";
import { type WatchRequest, watch as watchMethod } from "../../../shared/wire/methods.ts";
import { CallFailure, type OutboundStream } from "../channel.ts";
import { metadataOf } from "./calls.ts";
import type { Connected } from "./member.ts";
import type { RemoteWatch } from "./remote-watch.ts";
import { watchProbe } from "./watch-probe.ts";

interface Entry {
  /** The ID that the server uses; null until that is known. */
  id: number | null;
  readonly watch: RemoteWatch;
  /** The revision it was asked from; 0: from the member's. */
  readonly startRevision: number;
  /** How many creations had been answered before its own; null: it is not in place. */
  creationNumber: number | null;
  /** Its consumer is gone, or it is held back: what still comes for it is dropped. */
  dropped: boolean;
  /** Changes of one revision, of which there may be more. */
  partialEvents: WatchEvent[];
}

/** A create request that awaits its response. */
interface Creation {
  readonly chosenId: number;
  readonly sentAt: number;
  /** Null: a probe. */
  readonly entry: Entry | null;
}

export interface WatchStreamPorts {
  readonly clock: Clock;
  /** How long it may be silent though asked, ms. */
  readonly silenceMs: number;
  /** The stream is over, and these watches go on elsewhere. Null: the member ended it, or it has long had no watch. */
  onEnd(stream: WatchStream, watches: readonly RemoteWatch[], error: CallFailure | null): void;
  /** `more`: something other than that a watch is in place. */
  onResponse(stream: WatchStream, provesLiveness: boolean): void;
  /** The member will not go on with this one. */
  onCanceled(stream: WatchStream, watch: RemoteWatch, reason: Cancellation): void;
  /** The watch has taken all that it may. */
  onBufferFull(watch: RemoteWatch): void;
  /** The cluster may have lost revisions that the watch has seen. */
  checkRevision(watch: RemoteWatch): void;
}

export interface Cancellation {
  /** 0: that is not why. */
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
  #server: "unknown" | "member" | "proxy" = "unknown";
  /** The highest revision in a response header. */
  #revision = 0;
  #nextId = 1;
  #createResponses = 0;
  /** For each question for progress that may still be answered: how many creations had been answered when it left. */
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
    this.#checkLiveness();
  }

  /** Watches on it. */
  get size(): number {
    return this.#byWatch.size;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The member tells of progress in order with the changes. */
  trustProgress(): void {
    this.#trustsProgress = true;
  }

  add(watch: RemoteWatch): void {
    this.#create(watch, watch.nextRevision);
  }

  /** The watch wants, or may take, no more from here. */
  drop(watch: RemoteWatch): void {
    const entry = this.#byWatch.get(watch);
    if (entry !== undefined) this.#drop(entry);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer?.cancel();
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

  /** Returns the ID to send in the create request. */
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
          // For every watch: one that hears of nothing would otherwise resume from a revision compacted long since.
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
    // The rest of its last revision may be in the next fragment.
    if (!fragment) this.#flushRevision(entry);
    // Its consumer has this turn to take it: only what stays is too much.
    if (entry.watch.isFull) this.#ports.clock.soon(() => this.#pauseIfFull(entry));
  }

  #pauseIfFull(entry: Entry): void {
    if (this.#isClosed || entry.dropped || !entry.watch.isFull) return;
    this.#drop(entry);
    this.#ports.onBufferFull(entry.watch);
  }

  /** The watch is given a revision that is complete. */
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

  /** Asks when it has been quiet for a while, and gives the stream up when that does not help. */
  #checkLiveness(): void {
    const { clock, silenceMs } = this.#ports;
    // A creation that the proxy leaves unanswered blocks all later ones, however busy the other watches are.
    const blockedAt = this.#server === "proxy" ? this.#creating[0]?.sentAt : undefined;
    const quietMs = clock.now() - Math.min(this.#lastResponseAt, blockedAt ?? this.#lastResponseAt);
    if (quietMs >= silenceMs) {
      this.#outbound.cancel();
      return this.#end(this.size === 0 ? null : silenceError(this.connected, silenceMs));
    }
    const isQuiet = quietMs >= silenceMs / 2;
    if (isQuiet) this.#probe();
    // A timer that comes a rounding error early asks once more, no worse.
    const untilMs = (isQuiet ? silenceMs : silenceMs / 2) - quietMs;
    this.#timer = clock.after(Math.max(1, untilMs), () => this.#checkLiveness());
  }

  #probe(): void {
    const [watch] = this.#byWatch.keys();
    if (watch === undefined) return;
    if (this.#reportsProgress()) return this.#requestProgress();
    if (this.#creating.length === 0) this.#outbound.send(watchProbe(this.#expectCreation(null)));
    // The proxy keeps this stream open while the cluster behind it is replaced.
    if (this.#server === "proxy") this.#ports.checkRevision(watch);
  }

  #reportsProgress(): boolean {
    return (
      this.#server === "member" && [...this.#byWatch.values()].every((entry) => entry.startRevision <= this.#revision)
    );
  }

  #requestProgress(): void {
    this.#progressRequests.push(this.#createResponses);
    this.#outbound.send({ requestUnion: { case: "progressRequest", value: {} } });
  }

  #end(error: CallFailure | null): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer?.cancel();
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

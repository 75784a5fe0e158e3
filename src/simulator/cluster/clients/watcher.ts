/**
 * A client that watches keys, records every response, and resumes the watch when the stream breaks. At random it also
 * pauses reading, requests progress, cancels the watch and listens for stray responses, or reconnects although the
 * stream is healthy.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { encodeMessage } from "../../../server/member/messages.ts";
import { bytesOf } from "../../../shared/wire/byte-string.ts";
import {
  WatchCreateRequest_FilterType as FilterType,
  WatchRequestSchema,
} from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import type { WatchResponse } from "../../../shared/wire/kv.ts";
import { decodeWatchResponse } from "../../../shared/wire/watch-codec.ts";
import type { WatchRecord } from "../history.ts";
import type { LinkCall } from "../world/client-link.ts";
import type { Caller } from "./caller.ts";
import { KEY_END, KEY_PREFIX } from "./kv-client.ts";

const PATH = "/etcdserverpb.Watch/Watch";
const RECONNECT_DELAY_MS = 50;
/** The client abandons a stream that is silent for this long, because the member may be partitioned. */
const SILENCE_MS = 4_000;
/** The watch ID of a response to a progress request, which applies to the whole stream. */
const ALL_WATCHES = -1;
/**
 * Exclusive upper bound on how many revisions early a resumed watch may start. Starting early simulates a client that
 * saves its position only occasionally.
 */
const MAX_REWIND_REVISIONS = 4;
/** After a cancellation, the client listens for up to this long to catch stray responses. */
const LINGER_MS = 1_000;

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

export class WatchClient {
  readonly #caller: Caller;
  readonly #random: SeededRandom;
  #stopped = false;
  #nextRevision = 0;
  #call: LinkCall | null = null;
  #record: Mutable<WatchRecord> | null = null;
  #lastReceivedAt = 0;
  /** The watch ID assigned by the member, or null until the watch is created. */
  #watchId: bigint | null = null;

  constructor(caller: Caller) {
    this.#caller = caller;
    this.#random = caller.random;
  }

  /** The current watch and the revision up to which it has received all events, or null if no watch is established. */
  get progress(): { readonly watch: WatchRecord; readonly revision: number } | null {
    return this.#record === null || this.#watchId === null
      ? null
      : { watch: this.#record, revision: this.#nextRevision - 1 };
  }

  start(): void {
    this.#open();
    this.#scheduleAction();
  }

  /** Stops the random actions. The client keeps watching, and still reconnects if its stream breaks. */
  stopRandomActions(): void {
    this.#stopped = true;
    this.#call?.resume();
  }

  #later(delayMs: number, run: () => void): void {
    const { timeline } = this.#caller.world;
    timeline.at(timeline.now + delayMs, run);
  }

  #open(): void {
    const { link, recorder, client } = this.#caller;
    const random = this.#random;
    const single = random.bernoulli(0.2);
    const record: Mutable<WatchRecord> = {
      client,
      member: link.member.id,
      key: single ? `${KEY_PREFIX}0` : KEY_PREFIX,
      rangeEnd: single ? "" : KEY_END,
      startRevision: this.#startRevision(),
      prevKv: random.bernoulli(0.4),
      noPut: random.bernoulli(0.05),
      noDelete: random.bernoulli(0.1),
      messages: [],
      ended: null,
    };
    recorder.watches.push(record);
    this.#record = record;
    this.#watchId = null;
    this.#lastReceivedAt = this.#caller.world.timeline.now;
    const request = encodeMessage(WatchRequestSchema, {
      requestUnion: {
        case: "createRequest",
        value: {
          key: bytesOf(record.key),
          rangeEnd: bytesOf(record.rangeEnd),
          startRevision: BigInt(record.startRevision),
          prevKv: record.prevKv,
          progressNotify: random.bernoulli(0.5),
          fragment: random.bernoulli(0.3),
          filters: [...(record.noPut ? [FilterType.NOPUT] : []), ...(record.noDelete ? [FilterType.NODELETE] : [])],
        },
      },
    });
    this.#call = link.call(PATH, request, {
      message: (bytes) => {
        this.#caller.world.trace.bytes(bytes);
        this.#handleResponse(record, decodeWatchResponse(bytes));
      },
      end: (ending) => this.#handleEnd(record, ending.type === "error" ? ending.error.message : ending.type),
    });
  }

  /**
   * Returns the start revision of the next watch. 0 means that the watch starts after the member's current revision.
   */
  #startRevision(): number {
    const next = this.#nextRevision;
    return next > 0 && this.#random.bernoulli(0.3)
      ? Math.max(1, next - this.#random.below(MAX_REWIND_REVISIONS))
      : next;
  }

  #handleResponse(record: Mutable<WatchRecord>, response: WatchResponse): void {
    const { recorder, world, client } = this.#caller;
    this.#lastReceivedAt = world.timeline.now;
    const timestamp = recorder.timestamp();
    const { revision } = response.header;
    world.trace.annotate(`c${client}`, () => `watch: ${describe(response)}`);
    if (response.created && !response.canceled) {
      record.messages.push({ type: "created", timestamp, revision });
      this.#watchId = BigInt(response.watchId);
      // A watch without a start revision receives only the events after the revision at which it was created.
      if (record.startRevision === 0) this.#nextRevision = Math.max(this.#nextRevision, revision + 1);
    }
    if (response.canceled) {
      const { compactRevision, cancelReason: reason } = response;
      record.messages.push({ type: "canceled", timestamp, revision, compactRevision, reason });
      if (compactRevision > 0) this.#nextRevision = compactRevision;
      const call = this.#call;
      return this.#later(compactRevision > 0 ? 0 : this.#random.between(0, LINGER_MS), () => {
        call?.cancel();
        this.#handleEnd(record, "canceled");
      });
    }
    if (response.created) return;
    if (response.events.length === 0) {
      // A progress response for the whole stream does not apply to a canceled watch.
      if (response.watchId === ALL_WATCHES && record.messages.at(-1)?.type === "canceled") return;
      record.messages.push({ type: "progress", timestamp, revision });
      this.#nextRevision = Math.max(this.#nextRevision, revision + 1);
      return;
    }
    const { events, fragment } = response;
    record.messages.push({ type: "events", timestamp, revision, fragment, events });
    const last = events.at(-1)?.kv.modRevision ?? 0;
    // After a fragment, the next message may contain more events of the same revision.
    if (!fragment) this.#nextRevision = Math.max(this.#nextRevision, last + 1);
  }

  #handleEnd(record: Mutable<WatchRecord>, reason: string): void {
    if (record.ended !== null) return;
    record.ended = reason;
    if (this.#record !== record) return;
    this.#record = null;
    this.#call = null;
    this.#caller.failOver();
    this.#later(RECONNECT_DELAY_MS, () => this.#open());
  }

  /** Periodically reconnects a silent stream or performs a random action. */
  #scheduleAction(): void {
    this.#later(this.#random.between(100, 2_000), () => {
      const { timeline } = this.#caller.world;
      const call = this.#call;
      const record = this.#record;
      if (call !== null && record !== null) {
        // After the faults have ended, silence justifies a reconnect only if the connection was severed.
        const keepWaiting = this.#stopped && !call.severed;
        if (timeline.now - this.#lastReceivedAt > SILENCE_MS && !keepWaiting) {
          call.cancel();
          this.#handleEnd(record, "silence");
        } else if (!this.#stopped) {
          this.#randomAction(call, record);
        }
      }
      this.#scheduleAction();
    });
  }

  #randomAction(call: LinkCall, record: Mutable<WatchRecord>): void {
    const random = this.#random;
    if (random.bernoulli(0.3)) {
      call.pause();
      this.#later(random.between(100, 1_500), () => call.resume());
    } else if (random.bernoulli(0.4)) {
      call.send(encodeMessage(WatchRequestSchema, { requestUnion: { case: "progressRequest", value: {} } }));
    } else if (random.bernoulli(0.2) && this.#watchId !== null) {
      const value = { watchId: this.#watchId };
      call.send(encodeMessage(WatchRequestSchema, { requestUnion: { case: "cancelRequest", value } }));
    } else if (random.bernoulli(0.2)) {
      call.cancel();
      this.#handleEnd(record, "moved");
    }
  }
}

function describe({ header, created, canceled, events, compactRevision }: WatchResponse): string {
  if (canceled) return `canceled at revision ${header.revision}, compacted up to ${compactRevision}`;
  if (created) return `created at revision ${header.revision}`;
  if (events.length === 0) return `progress to revision ${header.revision}`;
  return events.map(({ type, kv }) => `${type} ${kv.key}@${kv.modRevision}`).join(", ");
}

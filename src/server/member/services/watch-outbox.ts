/**
 * The ordered send queue of one watch stream, which holds control responses and events.
 *
 * Queued events are references to the keyspace's records, and are encoded only when the connection is writable, so a
 * client that does not read uses a bounded amount of memory. A watcher's events are split into messages at revision
 * boundaries. If the watcher enabled fragments, a revision that is too large for one message is sent as consecutive
 * fragments.
 */

import { writeMessage } from "../../../shared/grpc/call.ts";
import type { ResponseHeader, WatchEvent, WatchResponse } from "../../../shared/wire/kv.ts";
import type { StreamCall } from "../grpc-listener.ts";
import { errorFor } from "../messages.ts";
import type { WatchEncoder } from "./watch-encoder.ts";

/** Target message size. A message that would exceed it ends at a revision boundary. */
const MESSAGE_BYTES = 1 << 20;
/** Approximate upper bound on the bytes that an event's numeric fields, tags and length prefixes take. */
const EVENT_OVERHEAD = 96;

/** Events for one watcher. */
export interface WatcherEvents {
  readonly watchId: number;
  readonly events: readonly WatchEvent[];
  /** These events bring the watcher up to date through this revision. */
  readonly revision: number;
  readonly fragment: boolean;
}

interface QueuedEvents extends WatcherEvents {
  /** The index of the first unsent event. */
  next: number;
}

export interface WatchOutboxOptions {
  readonly call: StreamCall;
  readonly encoder: WatchEncoder;
  readonly header: (revision: number) => ResponseHeader;
  /** Maximum size of a fragment, unless a single event is larger. */
  readonly maxFragmentBytes: number;
  /** Called when the connection has drained and the outbox is empty again. */
  readonly onEmpty: () => void;
}

export class WatchOutbox {
  readonly #options: WatchOutboxOptions;
  #queue: (WatchResponse | QueuedEvents)[] = [];
  #head = 0;

  constructor(options: WatchOutboxOptions) {
    this.#options = options;
    options.call.onDrain(() => {
      this.#pump();
      if (this.isEmpty) options.onEmpty();
    });
  }

  /** True if nothing is queued and the connection is writable. */
  get isEmpty(): boolean {
    return this.#queue.length === 0 && this.#options.call.writable;
  }

  /** Queues a response that is sent as one message. */
  sendResponse(response: WatchResponse): void {
    this.#queue.push(response);
    this.#pump();
  }

  /** Queues a watcher's events. Returns true if all were written and the connection is still writable. */
  sendEvents({ watchId, events, revision, fragment }: WatcherEvents): boolean {
    this.#queue.push({ watchId, events, revision, fragment, next: 0 });
    this.#pump();
    return this.isEmpty;
  }

  /**
   * Discards the queued events of a cancelled watcher. A partly sent list of events is completed, so that no fragmented
   * revision is cut short.
   */
  drop(watchId: number): void {
    const remaining = this.#queue.slice(this.#head).filter((waiting) => {
      if (!("next" in waiting) || waiting.watchId !== watchId) return true;
      return waiting.next > 0;
    });
    this.#queue = remaining;
    this.#head = 0;
  }

  #pump(): void {
    const { call, encoder } = this.#options;
    while (call.writable && this.#head < this.#queue.length) {
      const first = this.#queue[this.#head];
      if (first === undefined) break;
      const message = "next" in first ? this.#nextMessage(first) : first;
      try {
        writeMessage(call, encoder.encode(message));
      } catch (error) {
        // A revision that is too large for one message ends only this stream. The error must not reach the watch hub.
        call.end(errorFor(error));
        this.#head = this.#queue.length;
        break;
      }
      if ("next" in first && first.next < first.events.length) continue;
      this.#head += 1;
    }
    if (this.#head === this.#queue.length) {
      this.#queue = [];
      this.#head = 0;
    } else if (this.#head > 1024) {
      this.#queue = this.#queue.slice(this.#head);
      this.#head = 0;
    }
  }

  /** Builds the next message from `queued`, and advances past the events that it contains. */
  #nextMessage(queued: QueuedEvents): WatchResponse {
    const { events, watchId } = queued;
    const start = queued.next;
    let end = start;
    let bytes = 0;
    let fragment = false;
    for (; end < events.length; end++) {
      const event = events[end];
      if (event === undefined) break;
      const size = sizeOf(event);
      const isNewRevision = end > start && events[end - 1]?.kv.modRevision !== event.kv.modRevision;
      if (isNewRevision && bytes + size > MESSAGE_BYTES) break;
      if (queued.fragment && end > start && bytes + size > this.#options.maxFragmentBytes) {
        fragment = !isNewRevision;
        break;
      }
      bytes += size;
    }
    queued.next = end;
    // The header revision must not be ahead of the events sent so far, because clients resume from it.
    const last = events[end - 1]?.kv.modRevision ?? queued.revision;
    const revision = end === events.length ? queued.revision : last;
    return {
      header: this.#options.header(revision),
      watchId,
      created: false,
      canceled: false,
      compactRevision: 0,
      cancelReason: "",
      fragment,
      events: start === 0 && end === events.length ? events : events.slice(start, end),
    };
  }
}

/** Approximate bytes of an encoded event. */
export function sizeOf({ kv, prevKv }: WatchEvent): number {
  const previous = prevKv === null ? 0 : prevKv.key.length + prevKv.value.length;
  return EVENT_OVERHEAD + kv.key.length + kv.value.length + previous;
}

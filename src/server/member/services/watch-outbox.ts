/**
 * What goes out on one watch stream, in order: answers to its requests, and events.
 *
 * Events wait as what they are, references to what the keyspace holds, and are encoded only when there is room on the
 * connection: a client that does not read costs a bounded number of bytes. What one watcher is told at once is cut into
 * messages between revisions; a revision too large for one is cut within, as fragments that follow each other, if the
 * watcher asked for that.
 */

import { writeMessage } from "../../../shared/grpc/call.ts";
import type { ResponseHeader, WatchEvent, WatchResponse } from "../../../shared/wire/kv.ts";
import type { StreamCall } from "../grpc-listener.ts";
import { errorFor } from "../messages.ts";
import type { WatchEncoder } from "./watch-encoder.ts";

/** Where a message ends if a revision does, too. */
const MESSAGE_BYTES = 1 << 20;
/** Numbers, tags and lengths of an event, at most about. */
const EVENT_OVERHEAD = 96;

/** Events for one watcher. */
export interface WatcherEvents {
  readonly watchId: number;
  readonly events: readonly WatchEvent[];
  /** All its changes up to here are told with it. */
  readonly revision: number;
  readonly fragment: boolean;
}

interface QueuedEvents extends WatcherEvents {
  /** Events before this one are out. */
  next: number;
}

export interface WatchOutboxOptions {
  readonly call: StreamCall;
  readonly encoder: WatchEncoder;
  readonly header: (revision: number) => ResponseHeader;
  /** Fragments are no larger, if their events are not. */
  readonly maxFragmentBytes: number;
  /** Everything is out and there is room again, after it was not so. */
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

  /** Nothing waits, and the connection has room. */
  get isEmpty(): boolean {
    return this.#queue.length === 0 && this.#options.call.writable;
  }

  /** A message of its own. */
  sendResponse(response: WatchResponse): void {
    this.#queue.push(response);
    this.#pump();
  }

  /** Returns whether all of it is out already. */
  sendEvents({ watchId, events, revision, fragment }: WatcherEvents): boolean {
    this.#queue.push({ watchId, events, revision, fragment, next: 0 });
    this.#pump();
    return this.isEmpty;
  }

  /** Forgets what waits for a watcher that is cancelled; a fragment that has begun is finished. */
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
        // A revision too large for one message is the misfortune of who wants it whole, not of who tells it.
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

  /** Takes the next message out of a parcel. */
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
    // Up to here, and no further, has this watcher been told everything: clients resume from this number.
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

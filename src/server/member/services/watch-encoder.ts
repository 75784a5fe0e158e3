/** Encodes a list of events once for all the watchers that receive it. One instance serves all streams of a member. */
import { SplitMessage } from "../../../shared/grpc/split-message.ts";
import type { WatchEvent, WatchResponse } from "../../../shared/wire/kv.ts";
import { encodeWatchEnvelope, encodeWatchResponse } from "../../../shared/wire/watch-codec.ts";

/**
 * The number of cached event lists. A few suffice, because the watchers of one key are served consecutively and differ
 * only in their filters and `prev_kv`.
 */
const CACHED_LISTS = 4;
const MAX_CACHED_BYTES = 2 << 20;

interface Encoded {
  readonly response: WatchResponse;
  readonly message: Uint8Array;
  /** The part of `message` that holds the encoded events. Null until the message is first reused. */
  tail: Uint8Array | null;
}

export class WatchEncoder {
  readonly #recent: Encoded[] = [];
  #oldest = 0;

  /** @throws QuorateError RESPONSE_TOO_LARGE */
  encode(response: WatchResponse): Uint8Array | SplitMessage {
    for (const known of this.#recent) {
      if (!areSame(known.response.events, response.events)) continue;
      known.tail ??= known.message.subarray(encodeWatchEnvelope(known.response).length);
      return new SplitMessage(encodeWatchEnvelope(response), known.tail);
    }
    const message = encodeWatchResponse(response);
    if (response.events.length > 0 && message.length <= MAX_CACHED_BYTES) {
      this.#recent[this.#oldest] = { response, message, tail: null };
      this.#oldest = (this.#oldest + 1) % CACHED_LISTS;
    }
    return message;
  }
}

/**
 * Compares two event lists by object identity, because the hub passes the same event objects to all watchers of a
 * change.
 */
function areSame(a: readonly WatchEvent[], b: readonly WatchEvent[]): boolean {
  return a.length === b.length && a.every((event, at) => event === b[at]);
}

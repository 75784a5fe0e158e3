/** Where a queue keeps what; `docs/internals/work.md` says why. All below `queue/<name>//`. */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { decodeKeyTime, encodeKeyTime, hex, ORDERED_ID_LENGTH } from "../../kv/ordered-ids.ts";
import { murmur3 } from "../../placement/murmur3.ts";

export const LOWEST_PRIORITY = 9;

export class Layout {
  readonly prefix: ByteString;
  readonly partitions: number;
  /** Cached prefixes, by partition. */
  readonly #ready: ByteString[] = [];
  readonly #claims: ByteString[] = [];

  constructor(prefix: ByteString, partitions: number) {
    this.prefix = prefix;
    this.partitions = partitions;
  }

  /** A message that is ready: smaller priorities first, then in the order of tokens. */
  message(partition: number, priority: number, messageId: ByteString): ByteString {
    return `${this.ready(partition)}${priority}/${messageId}`;
  }
  ready(partition: number): ByteString {
    this.#ready[partition] ??= `${this.prefix}m/${hex(partition, 2)}/`;
    return this.#ready[partition];
  }
  /** Who has a message, on the holder's lease. */
  claim(partition: number, messageId: ByteString): ByteString {
    return `${this.claims(partition)}${messageId}`;
  }
  claims(partition: number): ByteString {
    this.#claims[partition] ??= `${this.prefix}c/${hex(partition, 2)}/`;
    return this.#claims[partition];
  }
  /** A line of messages with one key. */
  group(partition: number, groupKey: ByteString): ByteString {
    return `${this.prefix}k/${hex(partition, 2)}/${groupKey}/`;
  }
  /** Says that a line may have messages. */
  groupMarker(partition: number, groupKey: ByteString): ByteString {
    return `${this.groupMarkers(partition)}${groupKey}`;
  }
  groupMarkers(partition: number): ByteString {
    return `${this.prefix}s/${hex(partition, 2)}/`;
  }
  /** Who has a line. No token begins with "@". */
  groupClaim(partition: number, groupKey: ByteString): ByteString {
    return `${this.claims(partition)}@${groupKey}`;
  }
  /** How often a message was begun. */
  attempts(messageId: ByteString): ByteString {
    return `${this.prefix}a/${messageId}`;
  }
  delayed(dueMs: number, messageId: ByteString): ByteString {
    return `${this.allDelayed}${encodeKeyTime(dueMs)}/${messageId}`;
  }
  /** When the delayed message at `key` is due, in Unix milliseconds. */
  dueOf(key: ByteString): number {
    return decodeKeyTime(key.slice(this.allDelayed.length));
  }
  get allDelayed(): ByteString {
    return `${this.prefix}d/`;
  }
  /** Where messages count towards `maxLength`: ready, in a message group, or delayed. */
  get backlogPrefixes(): readonly ByteString[] {
    return [`${this.prefix}m/`, `${this.prefix}k/`, this.allDelayed];
  }
  dead(messageId: ByteString): ByteString {
    return `${this.allDead}${messageId}`;
  }
  get allDead(): ByteString {
    return `${this.prefix}x/`;
  }
  /** An id that was used. */
  dedupeKey(encodedId: ByteString): ByteString {
    return `${this.prefix}i/${encodedId}`;
  }
  chunk(messageId: ByteString, index: number): ByteString {
    return `${this.chunks(messageId)}${hex(index, 4)}`;
  }
  chunks(messageId: ByteString): ByteString {
    return `${this.prefix}b/${messageId}/`;
  }
  /** Put whenever something came into a lane: what consumers watch. */
  wake(partition: number): ByteString {
    return `${this.wakes}${hex(partition, 2)}`;
  }
  get wakes(): ByteString {
    return `${this.prefix}w/`;
  }
  /** Exists while the queue is paused. It is among the wake keys so that consumers need no second watch. */
  get paused(): ByteString {
    return `${this.wakes}paused`;
  }
  /** Who consumes, on its lease. */
  consumer(id: ByteString): ByteString {
    return `${this.consumers}${id}`;
  }
  get consumers(): ByteString {
    return `${this.prefix}u/`;
  }
  /** Offers of waiting consumers to take a message directly, on their leases. */
  get offers(): ByteString {
    return `${this.prefix}f/o/`;
  }
  /** A copy of the message that was handed to a consumer, on its lease. */
  inbox(consumer: ByteString): ByteString {
    return `${this.prefix}f/m/${consumer}`;
  }
  /** How many lanes all who use it have. */
  get partitionCount(): ByteString {
    return `${this.prefix}t`;
  }

  /** What the combiner leaves. */
  get writers(): ByteString {
    return `${this.prefix}o/`;
  }

  partitionOf(key: ByteString): number {
    return murmur3(key, 0) % this.partitions;
  }
}

/** The token at the end of a key. */
export function messageIdOf(key: ByteString): ByteString {
  return key.slice(-ORDERED_ID_LENGTH);
}

/** The place of a message in its line: `…/<place>.<token>`. */
export function sequenceOf(key: ByteString): ByteString {
  return key.slice(-(2 * ORDERED_ID_LENGTH + 1), -(ORDERED_ID_LENGTH + 1));
}

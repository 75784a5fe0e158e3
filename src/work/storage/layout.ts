/** The keys of a queue, all under `queue/<name>//`. `docs/internals/work.md` explains the layout. */

import { decodeKeyTime, encodeKeyTime, hex, ORDERED_ID_LENGTH } from "../../client/kv/ordered-ids.ts";
import { murmur3 } from "../../client/placement/murmur3.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** The newest format of a queue or task type that this client can use. */
export const FORMAT_VERSION = 1;

export const LOWEST_PRIORITY = 9;

/**
 * Each partition of a task type has a hidden one, which holds the messages of tasks with steps. Both partitions share
 * their claims and their wake-up key.
 */
const HIDDEN = 0x80;

export function hiddenPartition(partition: number): number {
  return partition | HIDDEN;
}

export function visiblePartition(partition: number): number {
  return partition & ~HIDDEN;
}

export function isHidden(partition: number): boolean {
  return partition >= HIDDEN;
}

export class Layout {
  readonly prefix: ByteString;
  readonly partitions: number;
  /** True for the queue of a task type. */
  readonly hasHidden: boolean;
  /** Cached prefixes, by partition. */
  readonly #ready: ByteString[] = [];
  readonly #claims: ByteString[] = [];

  constructor(prefix: ByteString, partitions: number, hasHidden = false) {
    this.prefix = prefix;
    this.partitions = partitions;
    this.hasHidden = hasHidden;
  }

  /** Returns the partition and, if it has one, its hidden partition. */
  withHidden(partition: number): readonly number[] {
    return this.hasHidden ? [partition, hiddenPartition(partition)] : [partition];
  }

  /** The key of a ready message. Keys sort by priority number, then by message ID. */
  message(partition: number, priority: number, messageId: ByteString): ByteString {
    return `${this.ready(partition)}${priority}/${messageId}`;
  }
  ready(partition: number): ByteString {
    this.#ready[partition] ??= `${this.allReady}${hex(partition, 2)}/`;
    return this.#ready[partition];
  }
  get allReady(): ByteString {
    return `${this.prefix}m/`;
  }
  /** The key of a message's claim, which is attached to the holder's lease. */
  claim(partition: number, messageId: ByteString): ByteString {
    return `${this.claims(partition)}${messageId}`;
  }
  claims(partition: number): ByteString {
    const visible = visiblePartition(partition);
    this.#claims[visible] ??= `${this.prefix}c/${hex(visible, 2)}/`;
    return this.#claims[visible];
  }
  /** The prefix of the messages in a message group. */
  group(partition: number, groupKey: ByteString): ByteString {
    return `${this.prefix}k/${hex(partition, 2)}/${groupKey}/`;
  }
  /** The marker key that exists while a message group may have messages. */
  groupMarker(partition: number, groupKey: ByteString): ByteString {
    return `${this.groupMarkers(partition)}${groupKey}`;
  }
  groupMarkers(partition: number): ByteString {
    return `${this.allGroupMarkers}${hex(partition, 2)}/`;
  }
  get allGroupMarkers(): ByteString {
    return `${this.prefix}s/`;
  }
  /**
   * The key of a message group's claim. It cannot collide with a message's claim, because no message ID starts with
   * "@".
   */
  groupClaim(partition: number, groupKey: ByteString): ByteString {
    return `${this.claims(partition)}@${groupKey}`;
  }
  /** The key that counts a message's delivery attempts. */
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
  /** The prefixes of the messages that count towards `maxLength`: ready, in a message group, or delayed. */
  get backlogPrefixes(): readonly ByteString[] {
    return [this.allReady, `${this.prefix}k/`, this.allDelayed];
  }
  dead(messageId: ByteString): ByteString {
    return `${this.allDead}${messageId}`;
  }
  get allDead(): ByteString {
    return `${this.prefix}x/`;
  }
  /** The key that records a used deduplication ID. */
  dedupeKey(encodedId: ByteString): ByteString {
    return `${this.prefix}i/${encodedId}`;
  }
  /** The key that names the pending submission of a debounce key. */
  debounceMarker(encodedKey: ByteString): ByteString {
    return `${this.prefix}debounce/${encodedKey}`;
  }
  chunk(messageId: ByteString, index: number): ByteString {
    return `${this.chunks(messageId)}${hex(index, 4)}`;
  }
  chunks(messageId: ByteString): ByteString {
    return `${this.prefix}b/${messageId}/`;
  }
  /**
   * A partition's wake-up key. Consumers watch it, and a client puts it when it makes a message available in the
   * partition.
   */
  wake(partition: number): ByteString {
    return `${this.wakes}${hex(visiblePartition(partition), 2)}`;
  }
  get wakes(): ByteString {
    return `${this.prefix}w/`;
  }
  /** Exists while the queue is paused. It is among the wake keys so that consumers need no second watch. */
  get paused(): ByteString {
    return `${this.wakes}paused`;
  }
  /** The prefix of the keys of `../queue/fleet/roster.ts`. They are under `wakes`, where no partition has that number. */
  get roster(): ByteString {
    return `${this.wakes}ff/`;
  }
  get enrolments(): ByteString {
    return `${this.roster}member/`;
  }
  get helpCalls(): ByteString {
    return `${this.roster}help/`;
  }
  /** A consumer's registration key, which is attached to its lease. */
  consumer(id: ByteString): ByteString {
    return `${this.consumers}${id}`;
  }
  get consumers(): ByteString {
    return `${this.prefix}u/`;
  }
  /** A consumer's host, process and concurrency; see `../handlers/worker-registry.ts`. It is attached to the consumer's lease. */
  registration(id: ByteString): ByteString {
    return `${this.registrations}${id}`;
  }
  get registrations(): ByteString {
    return `${this.prefix}worker/`;
  }
  get allClaims(): ByteString {
    return `${this.prefix}c/`;
  }
  /** The key that stores the partition count, which all clients of the queue must share. */
  get partitionCount(): ByteString {
    return `${this.prefix}t`;
  }
  /** See `format-version.ts`. It is among a task type's control keys, so that workers need no further watch. */
  get format(): ByteString {
    return `${this.prefix}g/format`;
  }

  /** The prefix of the marker keys that `TxnBatcher` writes to resolve unknown outcomes. */
  get writers(): ByteString {
    return `${this.prefix}o/`;
  }
  /** Put with every claim under a limit; see `../queue/claims/limited-claims.ts`. */
  get limitVersion(): ByteString {
    return `${this.writers}limit-version`;
  }
  /** The number of claims in the current rate window. Its lease expires at the end of the window. */
  get limitWindow(): ByteString {
    return `${this.writers}limit-window`;
  }
  /**
   * A task type's settings; see `../tasks/store/options/type-settings.ts`. It is among the markers because every worker's role
   * covers that prefix, and no release lists or watches it.
   */
  get settings(): ByteString {
    return `${this.writers}settings`;
  }

  partitionOf(key: ByteString): number {
    return murmur3(key, 0) % this.partitions;
  }
}

/** Returns the message ID at the end of a key. */
export function messageIdOf(key: ByteString): ByteString {
  return key.slice(-ORDERED_ID_LENGTH);
}

/** Returns a message's sequence number within its group, from a key that ends in `/<sequence>.<message ID>`. */
export function sequenceOf(key: ByteString): ByteString {
  return key.slice(-(2 * ORDERED_ID_LENGTH + 1), -(ORDERED_ID_LENGTH + 1));
}

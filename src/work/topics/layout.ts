/** The key layout of a topic, under `topic/<name>//`. `docs/internals/work.md` explains the design. */

import { hex, STAMP_LENGTH } from "../../client/kv/ordered-ids.ts";
import { prefixEnd } from "../../client/kv/requests.ts";
import { murmur3 } from "../../client/placement/murmur3.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** Sorts after "." and before every digit. Appended to an offset, it gives a key between that message and the next. */
const AFTER_OFFSET = "/";

export class TopicLayout {
  readonly prefix: ByteString;
  readonly partitions: number;

  constructor(prefix: ByteString, partitions: number) {
    this.prefix = prefix;
    this.partitions = partitions;
  }

  /** A message's key, which contains its offset and its size. */
  message(partition: number, offset: ByteString, bytes: number): ByteString {
    return `${this.log(partition)}${offset}.${bytes.toString(16)}`;
  }
  log(partition: number): ByteString {
    return `${this.prefix}l/${hex(partition, 2)}/`;
  }
  /** The range of a partition's messages after an offset. */
  after(partition: number, offset: ByteString): { readonly key: ByteString; readonly rangeEnd: ByteString } {
    return { key: `${this.log(partition)}${offset}${AFTER_OFFSET}`, rangeEnd: prefixEnd(this.log(partition)) };
  }
  /** The range of a partition's messages up to and including an offset. */
  upTo(partition: number, offset: ByteString): { readonly key: ByteString; readonly rangeEnd: ByteString } {
    return { key: this.log(partition), rangeEnd: `${this.log(partition)}${offset}${AFTER_OFFSET}` };
  }
  /** Maps the offset of a large message to the message ID under which its chunks are stored. */
  large(partition: number, offset: ByteString): ByteString {
    return `${this.allLarge(partition)}${offset}`;
  }
  allLarge(partition: number): ByteString {
    return `${this.prefix}y/${hex(partition, 2)}/`;
  }
  /** Replaces `large` when retention has deleted the message, but a dead letter needs its chunks. */
  kept(partition: number, offset: ByteString): ByteString {
    return `${this.allKept}${hex(partition, 2)}/${offset}`;
  }
  get allKept(): ByteString {
    return `${this.prefix}k/`;
  }
  parseKept(key: ByteString): { readonly partition: number; readonly offset: ByteString } {
    const [partition = "", offset = ""] = key.slice(this.allKept.length).split("/");
    return { partition: Number.parseInt(partition, 16), offset };
  }
  chunk(messageId: ByteString, at: number): ByteString {
    return `${this.chunks(messageId)}${hex(at, 4)}`;
  }
  chunks(messageId: ByteString): ByteString {
    return `${this.prefix}b/${messageId}/`;
  }
  /**
   * The last offset that retention deleted when it emptied the partition. Publishers continue after it, so offsets
   * never decrease even if their clocks are skewed.
   */
  floor(partition: number): ByteString {
    return `${this.prefix}z/${hex(partition, 2)}`;
  }
  /** The wake-up key that consumers watch. It is written whenever a message is added to the partition. */
  wake(partition: number): ByteString {
    return `${this.wakes}${hex(partition, 2)}`;
  }
  get wakes(): ByteString {
    return `${this.prefix}w/`;
  }
  /** Prefix of the outcome markers of publishers' writes. */
  get writers(): ByteString {
    return `${this.prefix}o/`;
  }
  get groups(): ByteString {
    return `${this.prefix}g/`;
  }

  group(encodedName: ByteString): GroupLayout {
    return new GroupLayout(this, encodedName);
  }
  /** Prefix of all groups' positions (committed offsets) in a partition. */
  positions(partition: number): ByteString {
    return `${this.prefix}p/${hex(partition, 2)}/`;
  }
  groupOfPosition(partition: number, key: ByteString): ByteString {
    return key.slice(this.positions(partition).length);
  }
  /** Holds the partition count, on which all clients of the topic must agree. */
  get partitionCount(): ByteString {
    return `${this.prefix}t`;
  }
  /** See `../queue/store/encryption-mark.ts`. */
  get format(): ByteString {
    return `${this.prefix}format`;
  }

  partitionOf(key: ByteString): number {
    return murmur3(key, 0) % this.partitions;
  }
}

/** Keys of one group, below `topic/<name>//g/<group>/`. */
export class GroupLayout {
  readonly prefix: ByteString;
  /** The group's name, encoded for use in keys. */
  readonly encodedName: ByteString;
  readonly #topic: TopicLayout;

  constructor(topic: TopicLayout, encodedName: ByteString) {
    this.#topic = topic;
    this.encodedName = encodedName;
    this.prefix = `${topic.groups}${encodedName}/`;
  }

  /** The group's position (committed offset). All messages up to and including it are done. */
  position(partition: number): ByteString {
    return `${this.#topic.positions(partition)}${this.encodedName}`;
  }
  /**
   * The highest offset that may have been delivered. Unfinished messages up to it may have crashed the previous
   * consumer.
   */
  startedUpTo(partition: number): ByteString {
    return `${this.prefix}e/${hex(partition, 2)}`;
  }
  /** The claim of the consumer that owns the partition, attached to its lease. */
  claim(partition: number): ByteString {
    return `${this.claims}${hex(partition, 2)}`;
  }
  get claims(): ByteString {
    return `${this.prefix}c/`;
  }
  /** Marks a message that was acknowledged out of order, while an earlier one is unfinished. */
  done(partition: number, offset: ByteString): ByteString {
    return `${this.allDone(partition)}${offset}`;
  }
  allDone(partition: number): ByteString {
    return `${this.prefix}f/${hex(partition, 2)}/`;
  }
  /**
   * A message's attempt count. It is stored only after a failed attempt or a consumer crash, or for a replayed dead
   * letter.
   */
  attempts(partition: number, offset: ByteString): ByteString {
    return `${this.allAttempts(partition)}${offset}`;
  }
  allAttempts(partition: number): ByteString {
    return `${this.prefix}a/${hex(partition, 2)}/`;
  }
  /** Records the messages that retention deleted before the group processed them. */
  lost(partition: number): ByteString {
    return `${this.allLost}${hex(partition, 2)}`;
  }
  get allLost(): ByteString {
    return `${this.prefix}v/`;
  }
  dead(partition: number, offset: ByteString): ByteString {
    return `${this.allDead}${hex(partition, 2)}-${offset}`;
  }
  get allDead(): ByteString {
    return `${this.prefix}x/`;
  }
  /** A dead letter that is queued for replay. */
  replay(partition: number, offset: ByteString): ByteString {
    return `${this.allReplays(partition)}${offset}`;
  }
  allReplays(partition: number): ByteString {
    return `${this.prefix}j/${hex(partition, 2)}/`;
  }
  offsetOfReplay(partition: number, key: ByteString): ByteString {
    return key.slice(this.allReplays(partition).length);
  }
  /** A consumer's membership key, attached to its lease. */
  member(id: ByteString): ByteString {
    return `${this.members}${id}`;
  }
  get members(): ByteString {
    return `${this.prefix}u/`;
  }
  get writers(): ByteString {
    return `${this.prefix}o/`;
  }
}

/** Returns the offset in a message's key. */
export function offsetOfMessage(layout: TopicLayout, partition: number, key: ByteString): ByteString {
  const from = layout.log(partition).length;
  return key.slice(from, from + STAMP_LENGTH);
}

/** Returns the size in a message's key, in bytes. Publishers of 0.1 and 0.2 do not include the chunks in it. */
export function bytesOfMessage(layout: TopicLayout, partition: number, key: ByteString): number {
  return Number.parseInt(key.slice(layout.log(partition).length + STAMP_LENGTH + 1), 16) || 0;
}

/** Where a topic keeps what; `docs/internals/work.md` says why. All below `topic/<name>//`. */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { hex, STAMP_LENGTH } from "../../kv/ordered-ids.ts";
import { prefixEnd } from "../../kv/requests.ts";
import { murmur3 } from "../../placement/murmur3.ts";

/** Greater than "." and less than every digit of a later place: behind one place, before the next. */
const AFTER_OFFSET = "/";

export class TopicLayout {
  readonly prefix: ByteString;
  readonly partitions: number;

  constructor(prefix: ByteString, partitions: number) {
    this.prefix = prefix;
    this.partitions = partitions;
  }

  /** A message: its name says where it is in its partition, and how large it is. */
  message(partition: number, offset: ByteString, bytes: number): ByteString {
    return `${this.log(partition)}${offset}.${bytes.toString(16)}`;
  }
  log(partition: number): ByteString {
    return `${this.prefix}l/${hex(partition, 2)}/`;
  }
  /** What comes after a place in a partition. */
  after(partition: number, offset: ByteString): { readonly key: ByteString; readonly rangeEnd: ByteString } {
    return { key: `${this.log(partition)}${offset}${AFTER_OFFSET}`, rangeEnd: prefixEnd(this.log(partition)) };
  }
  /** What is at a place or before. */
  upTo(partition: number, offset: ByteString): { readonly key: ByteString; readonly rangeEnd: ByteString } {
    return { key: this.log(partition), rangeEnd: `${this.log(partition)}${offset}${AFTER_OFFSET}` };
  }
  /** Says which chunks belong to a message. */
  large(partition: number, offset: ByteString): ByteString {
    return `${this.allLarge(partition)}${offset}`;
  }
  allLarge(partition: number): ByteString {
    return `${this.prefix}y/${hex(partition, 2)}/`;
  }
  chunk(messageId: ByteString, at: number): ByteString {
    return `${this.chunks(messageId)}${hex(at, 4)}`;
  }
  chunks(messageId: ByteString): ByteString {
    return `${this.prefix}b/${messageId}/`;
  }
  /** The last place that retention took when nothing was behind it: a place does not come back, whatever clocks say. */
  floor(partition: number): ByteString {
    return `${this.prefix}z/${hex(partition, 2)}`;
  }
  /** Put whenever something came into a partition: what members watch. */
  wake(partition: number): ByteString {
    return `${this.wakes}${hex(partition, 2)}`;
  }
  get wakes(): ByteString {
    return `${this.prefix}w/`;
  }
  /** What publishers leave. */
  get writers(): ByteString {
    return `${this.prefix}o/`;
  }
  get groups(): ByteString {
    return `${this.prefix}g/`;
  }

  group(encodedName: ByteString): GroupLayout {
    return new GroupLayout(this, encodedName);
  }
  /** Of all groups: everything up to this place is done. */
  positions(partition: number): ByteString {
    return `${this.prefix}p/${hex(partition, 2)}/`;
  }
  groupOfPosition(partition: number, key: ByteString): ByteString {
    return key.slice(this.positions(partition).length);
  }
  /** What all who use it must agree on. */
  get partitionCount(): ByteString {
    return `${this.prefix}t`;
  }

  partitionOf(key: ByteString): number {
    return murmur3(key, 0) % this.partitions;
  }
}

/** Keys of one group, below `topic/<name>//g/<group>/`. */
export class GroupLayout {
  readonly prefix: ByteString;
  /** The group's name, as a part of keys. */
  readonly encodedName: ByteString;
  readonly #topic: TopicLayout;

  constructor(topic: TopicLayout, encodedName: ByteString) {
    this.#topic = topic;
    this.encodedName = encodedName;
    this.prefix = `${topic.groups}${encodedName}/`;
  }

  /** Everything up to this place is done. */
  position(partition: number): ByteString {
    return `${this.#topic.positions(partition)}${this.encodedName}`;
  }
  /** Up to which place messages were begun: those that a dead member may have died of. */
  clearStarted(partition: number): ByteString {
    return `${this.prefix}e/${hex(partition, 2)}`;
  }
  /** Who has a partition, on its lease. */
  claim(partition: number): ByteString {
    return `${this.claims}${hex(partition, 2)}`;
  }
  get claims(): ByteString {
    return `${this.prefix}c/`;
  }
  /** Done, though something before is not. */
  done(partition: number, offset: ByteString): ByteString {
    return `${this.allDone(partition)}${offset}`;
  }
  allDone(partition: number): ByteString {
    return `${this.prefix}f/${hex(partition, 2)}/`;
  }
  /** How often a message was begun: of those that failed, or whose member died. */
  attempts(partition: number, offset: ByteString): ByteString {
    return `${this.allAttempts(partition)}${offset}`;
  }
  allAttempts(partition: number): ByteString {
    return `${this.prefix}a/${hex(partition, 2)}/`;
  }
  /** What retention took before it was done. */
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
  /** Dead letters that are to be tried again. */
  replay(partition: number, offset: ByteString): ByteString {
    return `${this.allReplays(partition)}${offset}`;
  }
  allReplays(partition: number): ByteString {
    return `${this.prefix}j/${hex(partition, 2)}/`;
  }
  offsetOfReplay(partition: number, key: ByteString): ByteString {
    return key.slice(this.allReplays(partition).length);
  }
  /** Who is a member, on its lease. */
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

/** The place that a message's key says. */
export function offsetOfMessage(layout: TopicLayout, partition: number, key: ByteString): ByteString {
  const from = layout.log(partition).length;
  return key.slice(from, from + STAMP_LENGTH);
}

/** The bytes that a message's key says. */
export function bytesOfMessage(layout: TopicLayout, partition: number, key: ByteString): number {
  return Number.parseInt(key.slice(layout.log(partition).length + STAMP_LENGTH + 1), 16) || 0;
}

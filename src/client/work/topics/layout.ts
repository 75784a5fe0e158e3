/** Where a topic keeps what; `docs/internals/work.md` says why. All below `topic/<name>//`. */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { hex, STAMP_LENGTH } from "../../kv/ordered-ids.ts";
import { prefixEnd } from "../../kv/requests.ts";
import { murmur3 } from "../../placement/murmur3.ts";

/** Greater than "." and less than every digit of a later place: behind one place, before the next. */
const BEHIND = "/";

export class TopicLayout {
  readonly prefix: ByteString;
  readonly partitions: number;

  constructor(prefix: ByteString, partitions: number) {
    this.prefix = prefix;
    this.partitions = partitions;
  }

  /** A message: its name says where it is in its partition, and how large it is. */
  message(partition: number, place: ByteString, bytes: number): ByteString {
    return `${this.log(partition)}${place}.${bytes.toString(16)}`;
  }
  log(partition: number): ByteString {
    return `${this.prefix}l/${hex(partition, 2)}/`;
  }
  /** What comes after a place in a partition. */
  after(partition: number, place: ByteString): { readonly key: ByteString; readonly rangeEnd: ByteString } {
    return { key: `${this.log(partition)}${place}${BEHIND}`, rangeEnd: prefixEnd(this.log(partition)) };
  }
  /** What is at a place or before. */
  upTo(partition: number, place: ByteString): { readonly key: ByteString; readonly rangeEnd: ByteString } {
    return { key: this.log(partition), rangeEnd: `${this.log(partition)}${place}${BEHIND}` };
  }
  /** Says which chunks belong to a message. */
  large(partition: number, place: ByteString): ByteString {
    return `${this.allLarge(partition)}${place}`;
  }
  allLarge(partition: number): ByteString {
    return `${this.prefix}y/${hex(partition, 2)}/`;
  }
  chunk(token: ByteString, at: number): ByteString {
    return `${this.chunks(token)}${hex(at, 4)}`;
  }
  chunks(token: ByteString): ByteString {
    return `${this.prefix}b/${token}/`;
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

  group(part: ByteString): GroupLayout {
    return new GroupLayout(this, part);
  }
  /** Of all groups: everything up to this place is done. */
  positions(partition: number): ByteString {
    return `${this.prefix}p/${hex(partition, 2)}/`;
  }
  groupOfPosition(partition: number, key: ByteString): ByteString {
    return key.slice(this.positions(partition).length);
  }
  /** What all who use it must agree on. */
  get terms(): ByteString {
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
  readonly part: ByteString;
  readonly #topic: TopicLayout;

  constructor(topic: TopicLayout, part: ByteString) {
    this.#topic = topic;
    this.part = part;
    this.prefix = `${topic.groups}${part}/`;
  }

  /** Everything up to this place is done. */
  position(partition: number): ByteString {
    return `${this.#topic.positions(partition)}${this.part}`;
  }
  /** Up to which place messages were begun: those that a dead member may have died of. */
  begun(partition: number): ByteString {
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
  done(partition: number, place: ByteString): ByteString {
    return `${this.allDone(partition)}${place}`;
  }
  allDone(partition: number): ByteString {
    return `${this.prefix}f/${hex(partition, 2)}/`;
  }
  /** How often a message was begun: of those that failed, or whose member died. */
  attempts(partition: number, place: ByteString): ByteString {
    return `${this.allAttempts(partition)}${place}`;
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
  dead(partition: number, place: ByteString): ByteString {
    return `${this.allDead}${hex(partition, 2)}-${place}`;
  }
  get allDead(): ByteString {
    return `${this.prefix}x/`;
  }
  /** Dead letters that are to be tried again. */
  again(partition: number, place: ByteString): ByteString {
    return `${this.allAgain(partition)}${place}`;
  }
  allAgain(partition: number): ByteString {
    return `${this.prefix}j/${hex(partition, 2)}/`;
  }
  placeOfAgain(partition: number, key: ByteString): ByteString {
    return key.slice(this.allAgain(partition).length);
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
export function placeOfMessage(layout: TopicLayout, partition: number, key: ByteString): ByteString {
  const from = layout.log(partition).length;
  return key.slice(from, from + STAMP_LENGTH);
}

/** The bytes that a message's key says. */
export function bytesOfMessage(layout: TopicLayout, partition: number, key: ByteString): number {
  return Number.parseInt(key.slice(layout.log(partition).length + STAMP_LENGTH + 1), 16) || 0;
}

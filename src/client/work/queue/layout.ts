/** Where a queue keeps what; `docs/internals/work.md` says why. All below `queue/<name>//`. */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { hex, moment, momentOf, TOKEN_LENGTH } from "../../kv/ordered-ids.ts";
import { murmur3 } from "../../placement/murmur3.ts";

export const LOWEST_PRIORITY = 9;

export class Layout {
  readonly prefix: ByteString;
  readonly lanes: number;
  /** Cached prefixes, by partition. */
  readonly #ready: ByteString[] = [];
  readonly #claims: ByteString[] = [];

  constructor(prefix: ByteString, lanes: number) {
    this.prefix = prefix;
    this.lanes = lanes;
  }

  /** A message that is ready: smaller priorities first, then in the order of tokens. */
  message(lane: number, priority: number, token: ByteString): ByteString {
    return `${this.ready(lane)}${priority}/${token}`;
  }
  ready(lane: number): ByteString {
    this.#ready[lane] ??= `${this.prefix}m/${hex(lane, 2)}/`;
    return this.#ready[lane];
  }
  /** Who has a message, on the holder's lease. */
  claim(lane: number, token: ByteString): ByteString {
    return `${this.claims(lane)}${token}`;
  }
  claims(lane: number): ByteString {
    this.#claims[lane] ??= `${this.prefix}c/${hex(lane, 2)}/`;
    return this.#claims[lane];
  }
  /** A line of messages with one key. */
  line(lane: number, part: ByteString): ByteString {
    return `${this.prefix}k/${hex(lane, 2)}/${part}/`;
  }
  /** Says that a line may have messages. */
  lineMark(lane: number, part: ByteString): ByteString {
    return `${this.lineMarks(lane)}${part}`;
  }
  lineMarks(lane: number): ByteString {
    return `${this.prefix}s/${hex(lane, 2)}/`;
  }
  /** Who has a line. No token begins with "@". */
  lineClaim(lane: number, part: ByteString): ByteString {
    return `${this.claims(lane)}@${part}`;
  }
  /** How often a message was begun. */
  begun(token: ByteString): ByteString {
    return `${this.prefix}a/${token}`;
  }
  delayed(dueMs: number, token: ByteString): ByteString {
    return `${this.allDelayed}${moment(dueMs)}/${token}`;
  }
  /** When the delayed message at `key` is due, in Unix milliseconds. */
  dueOf(key: ByteString): number {
    return momentOf(key.slice(this.allDelayed.length));
  }
  get allDelayed(): ByteString {
    return `${this.prefix}d/`;
  }
  /** Where messages count towards `maxLength`: ready, in a message group, or delayed. */
  get backlogPrefixes(): readonly ByteString[] {
    return [`${this.prefix}m/`, `${this.prefix}k/`, this.allDelayed];
  }
  dead(token: ByteString): ByteString {
    return `${this.allDead}${token}`;
  }
  get allDead(): ByteString {
    return `${this.prefix}x/`;
  }
  /** An id that was used. */
  id(part: ByteString): ByteString {
    return `${this.prefix}i/${part}`;
  }
  chunk(token: ByteString, at: number): ByteString {
    return `${this.chunks(token)}${hex(at, 4)}`;
  }
  chunks(token: ByteString): ByteString {
    return `${this.prefix}b/${token}/`;
  }
  /** Put whenever something came into a lane: what consumers watch. */
  wake(lane: number): ByteString {
    return `${this.wakes}${hex(lane, 2)}`;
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
  get terms(): ByteString {
    return `${this.prefix}t`;
  }

  /** What the combiner leaves. */
  get writers(): ByteString {
    return `${this.prefix}o/`;
  }

  laneOf(key: ByteString): number {
    return murmur3(key, 0) % this.lanes;
  }
}

/** The token at the end of a key. */
export function tokenOf(key: ByteString): ByteString {
  return key.slice(-TOKEN_LENGTH);
}

/** The place of a message in its line: `…/<place>.<token>`. */
export function placeOf(key: ByteString): ByteString {
  return key.slice(-(2 * TOKEN_LENGTH + 1), -(TOKEN_LENGTH + 1));
}

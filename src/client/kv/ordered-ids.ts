/**
 * Stamps order what a program sends: they grow, sort as text, and are close to the time.
 *
 *     stamp = max(last + 1, wall clock in ms · 2048)      14 hexadecimal digits
 *     token = stamp + 13 digits that this object drew     unique among all programs
 *
 * Two programs that send in the same millisecond give the same stamps, so all depends on the digits behind: 64 random bits,
 * drawn once. Of a million objects that give tokens for one queue at the same time, two have the same with a chance of
 * (10^6)^2 / 2^65, one in 37 million; bits drawn for each message would be as many chances as there are messages. So no write
 * needs to compare that a token is new.
 *
 * Clocks of machines differ, so stamps of two programs say who was first only roughly. Where that matters (the line of a
 * key) the transaction compares that nothing later is there, and `seen` lets the next stamp be greater.
 */
import type { Clock, Random } from "../../environment.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

const STAMPS_PER_MS = 2_048;
/** Digits of a stamp. */
export const STAMP_LENGTH = 14;
/** 64 bits to the base of 36. */
const SUFFIX_LENGTH = 13;
export const ORDERED_ID_LENGTH: number = STAMP_LENGTH + SUFFIX_LENGTH;

export class OrderedIds {
  readonly #clock: Clock;
  readonly #suffix: ByteString;
  #last = 0;

  constructor({ clock, random }: { readonly clock: Clock; readonly random: Random }) {
    this.#clock = clock;
    this.#suffix = random.uint64().toString(36).padStart(SUFFIX_LENGTH, "0");
  }

  /** A token that is greater than all that this object gave or has seen. */
  next(): ByteString {
    return `${this.nextStamp()}${this.#suffix}`;
  }

  /** A stamp alone: others may give the same. */
  nextStamp(): ByteString {
    this.#last = Math.max(this.#last + 1, Math.floor(this.#clock.wallClock()) * STAMPS_PER_MS);
    return hex(this.#last, STAMP_LENGTH);
  }

  /** The next token is greater than this one, too. */
  seen(id: ByteString): void {
    const stamp = Number.parseInt(id.slice(0, STAMP_LENGTH), 16);
    if (Number.isSafeInteger(stamp)) this.#last = Math.max(this.#last, stamp);
  }
}

/** The first stamp of a moment; ms of Unix time. */
export function stampOfTime(ms: number): ByteString {
  return hex(Math.max(0, Math.ceil(ms)) * STAMPS_PER_MS, STAMP_LENGTH);
}

/** When a stamp was given, ms of Unix time. */
export function timeOfStamp(stamp: ByteString): number {
  return Math.floor(Number.parseInt(stamp.slice(0, STAMP_LENGTH), 16) / STAMPS_PER_MS);
}

/** A moment as part of a key; ms of Unix time. */
export function encodeKeyTime(ms: number): ByteString {
  return hex(Math.max(0, Math.ceil(ms)), 12);
}

export function decodeKeyTime(part: ByteString): number {
  return Number.parseInt(part, 16);
}

export function hex(number: number, digits: number): ByteString {
  return number.toString(16).padStart(digits, "0");
}

/**
 * Offsets in a topic. Within a partition, an offset is a time-ordered stamp (`client/kv/ordered-ids.ts`). It increases
 * with each message and begins with the time, so a time can be converted to an offset. The offsets of the public API
 * also include the partition: `03-0d1c8a9f6e2800`.
 */

import { hex, STAMP_LENGTH, stampOfTime, timeOfStamp } from "../../client/kv/ordered-ids.ts";
import { badValue, invalidArgument } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** An offset that precedes all messages. */
export const BEGINNING: ByteString = hex(0, STAMP_LENGTH);

export interface ParsedOffset {
  readonly partition: number;
  readonly partitionOffset: ByteString;
}

export function formatOffset(partition: number, offset: ByteString): string {
  return `${hex(partition, 2)}-${offset}`;
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function parseOffset(offset: string, partitions: number): ParsedOffset {
  is.string(offset, "topic position", "offset");
  const [, first = "", partitionOffset = ""] = /^([0-9a-f]{2})-([0-9a-f]{14})$/.exec(offset) ?? [];
  const partition = Number.parseInt(first, 16);
  if (!(partition < partitions)) {
    throw invalidArgument(
      `${JSON.stringify(offset)} is not an offset of this topic: use one from a message or from publish()`,
    );
  }
  return { partition, partitionOffset };
}

/**
 * Returns the last offset before a time.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function offsetBeforeTime(time: Date | number): ByteString {
  const ms = typeof time === "number" ? time : time.getTime();
  if (!(ms >= 0 && ms < 2 ** 41))
    throw badValue(time, "topic position", "time", "give a valid Date, or milliseconds of Unix time");
  const stamp = stampOfTime(ms);
  return stamp === BEGINNING ? BEGINNING : previousOffset(stamp);
}

/** Returns the offset minus one, or `BEGINNING` if there is no smaller offset. */
export function previousOffset(offset: ByteString): ByteString {
  return hex(Math.max(0, Number.parseInt(offset, 16) - 1), STAMP_LENGTH);
}

/**
 * Returns the time encoded in an offset, in Unix milliseconds. It is the publish time by the publisher's clock, or
 * later if the offset had to follow one from a clock that was ahead.
 */
export function timeOfOffset(offset: ByteString): number {
  return timeOfStamp(offset);
}

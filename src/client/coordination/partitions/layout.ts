/**
 * The keys of a set of partitions.
 *
 *     partitions/<name>//count             the number of partitions, in decimal
 *     partitions/<name>//failing/<member>  on the member's session, while it has failing partitions; see `encodeFailures`
 *     partitions/<name>//member/<member>   one for each running `own()`, on its session; value: its `instanceId`, if any
 *     partitions/<name>//owner/<number>    the partition's lock, on its owner's session; value: `<member> <value>`
 *
 * A member's ID is `<lease>.<n>`, preceded by `<hash of instanceId>-` if it has one. It contains no space.
 */

import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { namePrefix } from "../../kv/names.ts";
import { murmur3 } from "../../placement/murmur3.ts";

/** Relative to the prefix. */
export const COUNT = "count";
export const OWNERS = "owner/";

const MAX_ERRORS = 5;
const MAX_ERROR_LENGTH = 200;

export interface PartitionsLayout {
  readonly prefix: ByteString;
  readonly count: ByteString;
  readonly failing: ByteString;
  readonly members: ByteString;
  readonly owners: ByteString;
}

export function partitionsLayout(name: string): PartitionsLayout {
  const prefix = namePrefix("partitions", name);
  return {
    prefix,
    count: prefix + COUNT,
    failing: `${prefix}failing/`,
    members: `${prefix}member/`,
    owners: prefix + OWNERS,
  };
}

/** The result must never change, because applications store state by partition. */
export function partitionOfKey(key: string | Uint8Array, count: number): number {
  return murmur3(key, 0) % count;
}

/** Begins the IDs of an instance's members. It is a hash, because every owner's key repeats the ID. */
export function instancePrefix(instanceId: string): string {
  return `${[0, 1].map((seed) => murmur3(instanceId, seed).toString(16).padStart(8, "0")).join("")}-`;
}

export function encodeOwner(member: string, value: string): string {
  return `${member} ${value}`;
}

export function decodeOwner(text: string): { readonly member: string; readonly value: string } {
  const end = text.indexOf(" ");
  return { member: text.slice(0, end), value: text.slice(end + 1) };
}

/** Returns JSON of the form `[{ error, partitions }]`. Partitions with further errors share a last entry, whose error is "". */
export function encodeFailures(errors: ReadonlyMap<number, string>): ByteString {
  const groups = new Map<string, number[]>();
  for (const [partition, full] of errors) {
    const short = full.length > MAX_ERROR_LENGTH ? `${full.slice(0, MAX_ERROR_LENGTH - 1)}…` : full;
    const error = groups.has(short) || groups.size < MAX_ERRORS ? short : "";
    const partitions = groups.get(error) ?? [];
    groups.set(error, partitions);
    partitions.push(partition);
  }
  return byteStringOfText(JSON.stringify([...groups].map(([error, partitions]) => ({ error, partitions }))));
}

/** Returns the error of each partition below `count`. A value of another form has none. */
export function decodeFailures(value: ByteString, count: number): Map<number, string> {
  const errors = new Map<number, string>();
  try {
    for (const { error, partitions } of JSON.parse(textOf(value)) as { error: unknown; partitions: number[] }[]) {
      for (const partition of partitions) {
        if (Number.isInteger(partition) && partition >= 0 && partition < count)
          errors.set(partition, typeof error === "string" ? error.slice(0, MAX_ERROR_LENGTH) : "");
      }
    }
  } catch {
    errors.clear();
  }
  return errors;
}

/**
 * The keys of a set of partitions.
 *
 *     partitions/<name>//count             the number of partitions, in decimal
 *     partitions/<name>//member/<member>   one for each running `own()`, on its session; the ID is `<lease>.<n>`
 *     partitions/<name>//owner/<number>    the partition's lock, on its owner's session; value: `<member> <value>`
 */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { namePrefix } from "../../kv/names.ts";

/** Relative to the prefix. */
export const COUNT = "count";
export const OWNERS = "owner/";

export interface PartitionsLayout {
  readonly prefix: ByteString;
  readonly count: ByteString;
  readonly members: ByteString;
  readonly owners: ByteString;
}

export function partitionsLayout(name: string): PartitionsLayout {
  const prefix = namePrefix("partitions", name);
  return { prefix, count: prefix + COUNT, members: `${prefix}member/`, owners: prefix + OWNERS };
}

export function encodeOwner(member: string, value: string): string {
  return `${member} ${value}`;
}

export function decodeOwner(text: string): { readonly member: string; readonly value: string } {
  const end = text.indexOf(" ");
  return { member: text.slice(0, end), value: text.slice(end + 1) };
}

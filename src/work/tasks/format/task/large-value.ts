/**
 * Stores a result or checkpoint that does not fit in one request. Its key then holds a head in place of the JSON:
 *
 *     #<bytes> <generation>     the value is in the chunks <key>/<generation>/<n>, which are written before the head
 *     #<JSON string>            the value was not stored, for this reason
 *
 * Each writer has its own generation, so a reader never mixes the chunks of two values.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import type { NotStored } from "../../../../shared/arguments/result.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { CHUNK_BYTES, splitPayload } from "../../../storage/chunks.ts";
import { encodeJson, MAX_VALUE_BYTES } from "./record.ts";

export interface SplitValue {
  readonly head: ByteString;
  readonly chunks: readonly (readonly [key: ByteString, value: ByteString])[];
}

/** Where the chunks of a value are. */
export interface ChunkRange {
  readonly prefix: ByteString;
  readonly count: number;
  readonly bytes: number;
}

/** Returns a generation that sorts after those of earlier holders of the task, and after this holder's lower numbers. */
export function generationOf(fence: bigint, number = 0): ByteString {
  return `${fence.toString(16).padStart(16, "0")}.${hex(number, 8)}`;
}

/** @param maxBytes the size up to which the value is its own head */
export function splitValue(
  key: ByteString,
  value: ByteString,
  generation: ByteString,
  maxBytes: number = MAX_VALUE_BYTES,
): SplitValue {
  if (value.length <= maxBytes) return { head: value, chunks: [] };
  const parts = value.length <= CHUNK_BYTES ? [value] : splitPayload(value);
  const chunks = parts.map((part, at) => [`${key}/${generation}/${hex(at, 4)}`, part] as const);
  return { head: `#${value.length} ${generation}`, chunks };
}

export function notStoredHead({ problem }: NotStored): ByteString {
  return `#${encodeJson(problem)}`;
}

/** Returns why the value of this head was not stored, or null if it was. */
export function notStoredOf(head: ByteString): NotStored | null {
  return head.startsWith('#"') ? { problem: decodeJson("a result", head.slice(1)) as string } : null;
}

/** Returns null if the head is the value itself. */
export function chunkRangeOf(key: ByteString, head: ByteString): ChunkRange | null {
  const [, size, generation] = /^#(\d+) (\S+)$/.exec(head) ?? [];
  if (size === undefined) return null;
  const bytes = Number(size);
  return { prefix: `${key}/${generation}/`, count: Math.ceil(bytes / CHUNK_BYTES), bytes };
}

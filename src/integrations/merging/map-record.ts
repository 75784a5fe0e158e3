/**
 * The record of one map key: a multi-value register with a dotted version vector.
 *
 * Its encoding is a line of JSON, followed by the bytes of the values:
 *
 *     {"v":1,"writers":[[writer, highest number], ...],"values":[[writer, number, bytes], ...]}
 */
import type { ByteString } from "../../shared/wire/kv.ts";
import type { RecordFormat } from "./layout.ts";

/** A value, tagged with its writer and with that writer's sequence number. */
export interface TaggedValue {
  readonly writer: string;
  readonly number: number;
  readonly bytes: ByteString;
}

export interface MapRecord {
  /** Each writer's highest number. A value up to that number that is not in `values` has been replaced or deleted. */
  readonly writers: ReadonlyMap<string, number>;
  readonly values: readonly TaggedValue[];
}

export const EMPTY_RECORD: MapRecord = { writers: new Map(), values: [] };

const WRITER_ID = /^[\da-z]{1,32}$/;

const compare = (a: string, b: string): number => (a < b ? -1 : Number(a > b));
const tagOf = ({ writer, number }: TaggedValue): string => `${writer}-${number}`;

/** Sorts by content first, so that the order that readers see does not depend on random writer IDs. */
function inOrder(a: TaggedValue, b: TaggedValue): number {
  return compare(a.bytes, b.bytes) || compare(a.writer, b.writer) || a.number - b.number;
}

/** Returns the values of `record` that `other` still holds, or has never seen. */
function survivors(record: MapRecord, other: MapRecord): TaggedValue[] {
  const held = new Set(other.values.map(tagOf));
  return record.values.filter(
    (value) => held.has(tagOf(value)) || (other.writers.get(value.writer) ?? 0) < value.number,
  );
}

function merge(a: MapRecord, b: MapRecord): MapRecord {
  const writers = new Map(a.writers);
  for (const [writer, number] of b.writers) writers.set(writer, Math.max(number, writers.get(writer) ?? 0));
  const sorted = [...survivors(a, b), ...survivors(b, a)].sort(inOrder);
  return { writers, values: sorted.filter((value, at) => at === 0 || inOrder(sorted[at - 1] ?? value, value) !== 0) };
}

/** Removes each writer's values up to its number in `seen`, including those that have not arrived yet. */
export function withoutSeen(record: MapRecord, seen: ReadonlyMap<string, number>): MapRecord {
  return merge(record, { writers: seen, values: [] });
}

/** Adds the writer's next value. */
export function withValue(record: MapRecord, value: TaggedValue): MapRecord {
  const writers = new Map(record.writers).set(value.writer, value.number);
  return { writers, values: [...record.values, value].sort(inOrder) };
}

function encode({ writers, values }: MapRecord): ByteString {
  const header = {
    v: 1,
    writers: [...writers].sort(([a], [b]) => compare(a, b)),
    values: values.map(({ writer, number, bytes }) => [writer, number, bytes.length]),
  };
  return `${JSON.stringify(header)}\n${values.map(({ bytes }) => bytes).join("")}`;
}

function isTag(tag: unknown): tag is [writer: string, number: number, bytes?: unknown] {
  const [writer, number] = (Array.isArray(tag) ? tag : []) as unknown[];
  return typeof writer === "string" && WRITER_ID.test(writer) && Number.isSafeInteger(number) && Number(number) > 0;
}

function decode(stored: ByteString): MapRecord | null {
  let offset = stored.indexOf("\n") + 1;
  let header: { readonly v?: unknown; readonly writers?: unknown; readonly values?: unknown } | null;
  try {
    header = JSON.parse(stored.slice(0, offset)) as typeof header;
  } catch {
    return null;
  }
  if (header?.v !== 1 || !Array.isArray(header.writers) || !Array.isArray(header.values)) return null;
  if (!header.writers.every(isTag) || !header.values.every(isTag)) return null;
  const writers = new Map(header.writers.map(([writer, number]) => [writer, number]));
  const values: TaggedValue[] = [];
  for (const [writer, number, length] of header.values) {
    if (!Number.isSafeInteger(length) || Number(length) < 0 || number > (writers.get(writer) ?? 0)) return null;
    values.push({ writer, number, bytes: stored.slice(offset, offset + Number(length)) });
    offset += Number(length);
  }
  return offset === stored.length ? { writers, values } : null;
}

export const MAP_RECORD: RecordFormat<MapRecord> = { decode, encode, merge };

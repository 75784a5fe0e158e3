/**
 * The stored form of what a task publishes and streams. Paths are relative to `steps/<id>/`, and only the holder writes them.
 *
 *     p/<name>            a published value
 *     o/<name>            the head of a stream; it is written with every change to the entries
 *     ~/<name>/<offset>   an entry: one line of JSON and the value. These sort after the keys that a handler loads.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";

export const MAX_OUTPUT_BYTES: number = 256 << 10;
/** Limits of one task. Published values and streams each have this many names. */
export const MAX_OUTPUT_NAMES = 1_000;
export const MAX_PUBLISHED_BYTES: number = 4 << 20;
export const MAX_STREAM_ENTRIES = 100_000;
export const MAX_STREAM_BYTES: number = 16 << 20;

export const OUTPUTS = {
  allPublished: "p/",
  published: (name: string): ByteString => `p/${encodeURIComponent(name)}`,
  /** Says that a rewind has deleted the value, and has kept an earlier `publish` of it. */
  retracted: (name: string): ByteString => `w/retracted/${encodeURIComponent(name)}`,
  heads: "o/",
  head: (name: string): ByteString => `o/${encodeURIComponent(name)}`,
  allEntries: "~/",
  entry: (name: string, offset: number): ByteString => `~/${encodeURIComponent(name)}/${hex(offset, 14)}`,
  nameOf: (path: ByteString): string => decodeURIComponent(path.split("/")[1] ?? ""),
} as const;

/** The step whose function appended a stream entry. */
export interface OutputSource {
  /** The name of the step. */
  readonly step: string;
  /** Counts the steps with this name, from 1. */
  readonly occurrence: number;
  /** Differs for each run of the step's function, so a reader can discard the entries of a run that was repeated. */
  readonly execution: string;
}

export interface StoredEntry {
  /** Its position among the entries of all the task's streams. */
  readonly order: number;
  readonly source?: OutputSource | undefined;
  readonly value: ByteString;
}

/** A stream holds the offsets from `dropped + 1` to `last`. */
export interface StreamHead {
  readonly dropped: number;
  readonly last: number;
  /** The size of those entries, with their paths. */
  readonly bytes: number;
  /** The value of `last` at each rewind. */
  readonly rewoundAt?: readonly number[];
  /** The offset up to which a continuation has re-encrypted the entries, and the hash of its keys. */
  readonly converted?: { readonly form: string; readonly through: number };
}

export const EMPTY_STREAM: StreamHead = { dropped: 0, last: 0, bytes: 0 };

export function isOutput(path: ByteString): boolean {
  return [OUTPUTS.allPublished, OUTPUTS.heads, OUTPUTS.allEntries].some((prefix) => path.startsWith(prefix));
}

export function headOf(stored: ByteString | undefined): StreamHead {
  return stored === undefined ? EMPTY_STREAM : (decodeJson("the head of a stream", stored) as StreamHead);
}

/** Returns the heads of a task's streams, by name. */
export function headsIn(data: ReadonlyMap<ByteString, ByteString>): Map<string, StreamHead> {
  const heads = new Map<string, StreamHead>();
  for (const [path, stored] of data)
    if (path.startsWith(OUTPUTS.heads)) heads.set(OUTPUTS.nameOf(path), headOf(stored));
  return heads;
}

/** Returns what the streams hold together, and how many entries were ever appended. */
export function usageOf(heads: ReadonlyMap<string, StreamHead>): { entries: number; bytes: number; appended: number } {
  const usage = { entries: 0, bytes: 0, appended: 0 };
  for (const { dropped, last, bytes } of heads.values()) {
    usage.entries += last - dropped;
    usage.bytes += bytes;
    usage.appended += last;
  }
  return usage;
}

/** Routes for browsing and editing keys. Keys are sent in the encoding of `escaped-bytes.ts`. */
import { prefixEnd } from "../../../client/kv/requests.ts";
import { type Entry, put, QuorateError, remove } from "../../../index.ts";
import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { bytesOf } from "../../../shared/wire/byte-string.ts";
import type { HttpError } from "../http.ts";
import { type Action, action, changed, IN_THE_WRITE, type NoInput, type Query, query } from "../route.ts";
import { escapeBytes, isPlainText, unescapeBytes } from "./escaped-bytes.ts";
import { children, LISTING, type Listing, type Paged } from "./key-tree.ts";

interface KeyMetadata {
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
  readonly lease: string | null;
}

export interface KeyVersion extends KeyMetadata {
  readonly value: string;
  readonly escaped: boolean;
  /** True if `value` is only the start of the stored value, in which case it must not be written back. */
  readonly truncated: boolean;
  readonly sizeBytes: number;
}

interface KeyAt {
  readonly key: string;
  readonly revision: number;
}

const KEY_AT: Spec<KeyAt> = { key: required(is.nonEmptyText), revision: required(is.revision) };
const MAX_VALUE_BYTES = 256 * 1024;
const PREVIEW_BYTES = 80;
const HISTORY_PAGE = 10;

/** Lists one level of keys and folders. `metadata` is null for a folder. */
export const listKeys: Query<Listing, Paged<{ key: string; metadata: KeyMetadata | null }>> = query(
  LISTING,
  async ({ prefix = "", cursor }, context) => {
    const { rows, next } = await children(context, unescapeBytes(prefix), "/", cursor);
    return {
      rows: rows.map(({ key, entry }) => ({ key: escapeBytes(key), metadata: entry && metadataOf(entry) })),
      next,
    };
  },
);

/** For a user who may not list all keys. A range that is no prefix is left out. */
export const listReadable: Query<NoInput, ({ key: string } | { prefix: string })[]> = query(
  {},
  async (_input, { q, call }) => {
    const ranges = (await q.store.grantedRanges?.(call)) ?? [];
    const distinct = new Map(ranges.map((range) => [JSON.stringify(range), range]));
    return [...distinct.values()]
      .filter(({ key, rangeEnd }) => rangeEnd === "" || rangeEnd === prefixEnd(key))
      .map(({ key, rangeEnd }) => {
        const name = escapeBytes(bytesOf(key));
        return rangeEnd === "" ? { key: name } : { prefix: name };
      });
  },
);

/** Reads a key at a revision, where 0 means the latest. */
export const getKey: Query<KeyAt, KeyVersion | null> = query(KEY_AT, async ({ key, revision }, { q, call }) => {
  const entry = await q.kv.get(unescapeBytes(key), { ...call, revision });
  return entry && versionOf(entry, MAX_VALUE_BYTES);
});

/**
 * Returns one page of a key's versions, newest first, starting at `revision`. The history ends at the key's creation or
 * the last compaction.
 */
export const keyHistory: Query<KeyAt, { rows: KeyVersion[]; next: number | null; compacted: boolean }> = query(
  KEY_AT,
  async ({ key, revision }, { q, call }) => {
    const rows: KeyVersion[] = [];
    let next: number | null = revision;
    try {
      while (next !== null && rows.length < HISTORY_PAGE) {
        const entry: Entry | null = await q.kv.get(unescapeBytes(key), { ...call, revision: next });
        if (entry !== null) rows.push(versionOf(entry, PREVIEW_BYTES));
        next = entry === null || entry.version === 1 ? null : entry.revision - 1;
      }
      return { rows, next, compacted: false };
    } catch (error) {
      if (error instanceof QuorateError && error.code === "COMPACTED") return { rows, next: null, compacted: true };
      throw error;
    }
  },
);

/**
 * Writes only if the key is still at `revision` (0: does not exist). The key keeps its lease. `duplicate` means that it
 * has been given this value since, as after a lost response.
 */
export const putKey: Action<KeyAt & { value: string; escaped?: boolean }, { duplicate: boolean }> = action(
  { ...KEY_AT, value: required(is.text), escaped: is.exactBoolean },
  IN_THE_WRITE,
  async ({ key: name, revision, value, escaped }, { q, call }) => {
    const [key, bytes] = [unescapeBytes(name), escaped ? unescapeBytes(value) : Buffer.from(value)];
    const current = await q.kv.get(key, call);
    const write = put(key, bytes, { lease: current?.lease ?? 0n });
    const { succeeded } = await q.kv.if({ key, revision }).then(write).commit(call);
    if (succeeded) return { duplicate: false };
    const stored = await q.kv.get(key, call);
    if (stored === null || Buffer.compare(stored.bytes(), bytes) !== 0) throw conflict(name, revision);
    return { duplicate: true };
  },
);

export const deleteKey: Action<KeyAt, null> = action(
  KEY_AT,
  IN_THE_WRITE,
  async ({ key: name, revision }, { q, call }) => {
    const key = unescapeBytes(name);
    const { succeeded } = await q.kv.if({ key, revision }).then(remove(key)).commit(call);
    if (!succeeded) throw conflict(name, revision);
    return null;
  },
);

function conflict(key: string, revision: number): HttpError {
  return changed(`key "${key}" ${revision === 0 ? "already exists" : `has changed since revision ${revision}`}`);
}

function metadataOf({ revision, createRevision, version, lease }: Entry): KeyMetadata {
  return { revision, createRevision, version, lease: lease === 0n ? null : lease.toString(16) };
}

function versionOf(entry: Entry, maxBytes: number): KeyVersion {
  const bytes = entry.bytes();
  const shown = Buffer.from(bytes.subarray(0, maxBytes));
  const escaped = !isPlainText(bytes);
  const value = escaped ? escapeBytes(shown, { multiline: true }) : shown.toString();
  return { ...metadataOf(entry), value, escaped, truncated: bytes.length > maxBytes, sizeBytes: bytes.length };
}

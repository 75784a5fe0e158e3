/**
 * A record is one version of one key. The tree, the history and the watchers share records, so reads do not copy them.
 *
 *     tree: key ─▶ newest record ─older▶ record ─older▶ … ─▶ null
 *                       ▲                  ▲
 *     history: … [rev 7] ┘     [rev 4] ────┘      (ordered by revision, then by `sub`)
 *
 * The client-visible fields are immutable, because snapshots, reads and watchers share them. Only `older` changes, when
 * the sweep unlinks unreadable versions (`mvcc.ts`).
 */
import type { ByteString, KeyValue, LeaseId } from "../../shared/wire/kv.ts";

export interface KeyRecord extends KeyValue {
  /** The zero-based index of this change within `modRevision`. */
  readonly sub: number;
  /** True for a tombstone, which has `createRevision` and `version` 0, no value and no lease. */
  readonly deleted: boolean;
  /** The key's previous record, or null if there is none or it has been swept after a compaction. */
  readonly older: KeyRecord | null;
}

/** The ordered history of changes, from which `WatchHub` replays events. */
export interface HistorySource {
  /** The newest revision. */
  readonly revision: number;
  /**
   * Changes below this revision may be gone; -1 if the store has never been compacted. Changes at this revision are
   * still available, because a watch may start there.
   */
  readonly compactRevision: number;
  /**
   * Calls `visit` for every change with revision >= `from`, in order, until it returns false or the end is reached.
   * `from` must not be below `compactRevision`.
   */
  forEachChange(from: number, visit: (record: KeyRecord) => boolean): void;
  /**
   * Returns the key's version at the revision before this record's. Returns null if the record created the key, if the
   * key did not exist then, or if that revision is compacted.
   */
  previous(record: KeyRecord): KeyValue | null;
}

/**
 * Bytes charged to the quota for each record in addition to its key and value. This is the measured memory use,
 * rounded.
 */
export const RECORD_OVERHEAD_BYTES = 128;

/** Returns the size that a record contributes to `liveBytes` or `historyBytes`. */
export function recordBytes(record: KeyValue): number {
  return record.key.length + record.value.length + RECORD_OVERHEAD_BYTES;
}

/**
 * Creates a record. All records are created here, so that they share one V8 shape and property access stays
 * monomorphic.
 */
export function makeRecord(
  key: ByteString,
  createRevision: number,
  modRevision: number,
  version: number,
  value: ByteString,
  lease: LeaseId,
  sub: number,
  deleted: boolean,
  older: KeyRecord | null,
): KeyRecord {
  return { key, createRevision, modRevision, version, value, lease, sub, deleted, older };
}

export function makeTombstone(key: ByteString, modRevision: number, sub: number, older: KeyRecord | null): KeyRecord {
  return makeRecord(key, 0, modRevision, 0, "", 0n, sub, true, older);
}

/**
 * Sets or clears the link to the previous version. This is the only mutation of a record; the loader and the sweep use
 * it.
 */
export function setOlder(record: KeyRecord, older: KeyRecord | null): void {
  (record as { older: KeyRecord | null }).older = older;
}

/** The contents of the store at every revision, according to the reference history. */
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { CommittedChange, ReferenceHistory } from "../history.ts";
import { isInRange, type KeyRange, lowerBound } from "./key-range.ts";
import type { StoreView } from "./store-view.ts";

/** The revision of an empty store. */
export const FIRST_REVISION = 1;

interface Version {
  readonly revision: number;
  readonly kv: KeyValue | null;
}

export class ReferenceStore {
  readonly #reference: ReferenceHistory;
  readonly #versions = new Map<ByteString, Version[]>();
  readonly #keys: readonly ByteString[];

  constructor(reference: ReferenceHistory) {
    this.#reference = reference;
    for (const { revision, events } of reference.changes) {
      for (const { type, kv } of events) {
        const versions = this.#versions.get(kv.key) ?? [];
        versions.push({ revision, kv: type === "put" ? kv : null });
        this.#versions.set(kv.key, versions);
      }
    }
    this.#keys = [...this.#versions.keys()].sort();
  }

  get revision(): number {
    return FIRST_REVISION + this.#reference.changes.length;
  }

  /** Returns the change made at `revision`, or null if the log has none. */
  change(revision: number): CommittedChange | null {
    return this.#reference.changes[revision - FIRST_REVISION - 1] ?? null;
  }

  /** Returns the version of `key` at `revision`, or null if the key did not exist then. */
  get(key: ByteString, revision: number): KeyValue | null {
    const versions = this.#versions.get(key) ?? [];
    let low = 0;
    let high = versions.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((versions[middle] as Version).revision <= revision) low = middle + 1;
      else high = middle;
    }
    return versions[low - 1]?.kv ?? null;
  }

  liveKvs(range: KeyRange, revision: number): KeyValue[] {
    const liveKvs: KeyValue[] = [];
    for (let at = lowerBound(this.#keys, range.key); at < this.#keys.length; at++) {
      const key = this.#keys[at] as ByteString;
      if (!isInRange(key, range)) break;
      const kv = this.get(key, revision);
      if (kv !== null) liveKvs.push(kv);
    }
    return liveKvs;
  }

  /** Returns a view of the store at `revision`. */
  at(revision: number): StoreView {
    return {
      liveKvs: (range, older) => this.liveKvs(range, Math.min(older ?? revision, revision)),
      covers: () => true,
    };
  }

  /**
   * Returns the highest revision of any compaction committed before the event with sequence number `order`, or -1 if
   * there is none.
   */
  compactedBy(order: number): number {
    let compacted = -1;
    for (const { revision, committed } of this.#reference.compactions) {
      if (committed.order < order) compacted = Math.max(compacted, revision);
    }
    return compacted;
  }
}

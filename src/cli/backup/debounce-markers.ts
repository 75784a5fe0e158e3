/**
 * A debounced task can be replaced only while its record has the revision of its marker. A restore therefore writes the
 * two in one transaction if they had the same revision, and otherwise in different ones.
 */

import type { ByteString } from "../../shared/wire/kv.ts";
import { debouncedRecordOf } from "../../work/backup.ts";
import { modRevisionOf, type SavedKey } from "./format.ts";

export class DebounceMarkers {
  /** By the key of the task's record, which follows the marker in a backup. */
  readonly #unpaired = new Map<ByteString, SavedKey>();
  readonly #pairs: SavedKey[] = [];

  /** Keeps a marker, or the record that was written with one. Returns false for any other key. */
  hold(saved: SavedKey): boolean {
    const record = debouncedRecordOf(saved);
    if (record !== null && !this.#unpaired.has(record)) {
      this.#unpaired.set(record, saved);
      return true;
    }
    const marker = this.#unpaired.get(saved.key);
    if (marker === undefined || modRevisionOf(marker) !== modRevisionOf(saved)) return false;
    this.#unpaired.delete(saved.key);
    this.#pairs.push(marker, saved);
    return true;
  }

  /** Removes and returns the pairs of marker and record, once they have `minKeys` keys. */
  takePairs(minKeys: number): SavedKey[] {
    return this.#pairs.length < minKeys ? [] : this.#pairs.splice(0);
  }

  /** Returns the remaining pairs, followed by the other markers. */
  keys(): SavedKey[] {
    return [...this.#pairs, ...this.#unpaired.values()];
  }
}

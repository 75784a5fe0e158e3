/**
 * Indexes watchers by key, using a map for single keys and an interval tree for ranges. Finding the watchers of a
 * change does not scan unrelated watchers.
 */

import {
  addToGroup,
  forEachInGroup,
  type Group,
  groupHas,
  removeFromGroup,
} from "../../shared/collections/interval-group.ts";
import { type IntervalEnd, IntervalTree } from "../../shared/collections/interval-tree.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** A watched range, as in `RangeRequest`. A `rangeEnd` of "" means only `key`, and "\0" means all keys >= `key`. */
export interface WatchedRange {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
}

/** True if no key can ever be in the range. */
export function isEmptyRange(range: WatchedRange): boolean {
  return range.rangeEnd !== "" && range.rangeEnd !== "\0" && range.rangeEnd <= range.key;
}

/** Whether a key is in the range. */
export function isWatched({ key: from, rangeEnd }: WatchedRange, key: ByteString): boolean {
  if (rangeEnd === "") return key === from;
  return key >= from && (rangeEnd === "\0" || key < rangeEnd);
}

export class WatchIndex<T extends object> {
  readonly #single = new Map<ByteString, Group<T>>();
  readonly #ranges = new IntervalTree<T>();

  add(range: WatchedRange, watcher: T): void {
    if (range.rangeEnd === "") this.#single.set(range.key, addToGroup(this.#single.get(range.key), watcher));
    else this.#ranges.insert(range.key, endOf(range), watcher);
  }

  /** Removes a watcher. Returns false if it was not in the index. */
  remove(range: WatchedRange, watcher: T): boolean {
    if (range.rangeEnd !== "") return this.#ranges.remove(range.key, endOf(range), watcher);
    const group = this.#single.get(range.key);
    if (group === undefined || !groupHas(group, watcher)) return false;
    const rest = removeFromGroup(group, watcher);
    if (rest === undefined) this.#single.delete(range.key);
    else this.#single.set(range.key, rest);
    return true;
  }

  /**
   * Calls `visit` for each watcher of `key`. The callback must not modify the index. Returns the number of nodes
   * examined.
   */
  match(key: ByteString, visit: (watcher: T) => void): number {
    // Skip the lookup if the map is empty, because even a lookup in an empty map hashes the key.
    const group = this.#single.size === 0 ? undefined : this.#single.get(key);
    if (group !== undefined) forEachInGroup(group, visit);
    return 1 + this.#ranges.stab(key, visit);
  }
}

function endOf(range: WatchedRange): IntervalEnd {
  return range.rangeEnd === "\0" ? null : range.rangeEnd;
}

/**
 * Holds back the latest finished tasks, so that a restore can write them last and in their saved order. That takes a
 * transaction for each revision, so older tasks are written in the order of their IDs.
 */

import type { ByteString } from "../../shared/wire/kv.ts";
import { finishedListOf } from "../../work/backup.ts";
import { modRevisionOf, type SavedKey } from "./format.ts";

const MAX_LIST_KEYS = 1_000;
const MAX_LIST_BYTES = 16 << 20;
/** Task types share their transactions until this much is held. */
const FULL_BYTES = 16 << 20;
const OBJECT_BYTES = 200;

interface List {
  /** Oldest first. */
  readonly keys: SavedKey[];
  bytes: number;
  /** The highest revision that was released early. */
  floor: number;
}

export class LatestTasks {
  /** The fewest tasks that kept their order in a list that exceeded its limits, or null if none did. */
  ordered: number | null = null;
  readonly #lists = new Map<ByteString, List>();
  #bytes = 0;

  get isFull(): boolean {
    return this.#bytes >= FULL_BYTES;
  }

  /** Returns the keys to write now: this one, or the older ones that it displaces. */
  exchange(saved: SavedKey): SavedKey[] {
    const name = finishedListOf(saved);
    if (name === null) return [saved];
    const list = this.#lists.get(name) ?? { keys: [], bytes: 0, floor: 0 };
    this.#lists.set(name, list);
    const { keys } = list;
    const revision = modRevisionOf(saved);
    if (revision < list.floor) return [saved];
    keys.splice(keys.findLastIndex((held) => modRevisionOf(held) <= revision) + 1, 0, saved);
    this.#count(list, saved, 1);
    let surplus = 0;
    for (const oldest of keys) {
      if (keys.length - surplus <= MAX_LIST_KEYS && list.bytes <= MAX_LIST_BYTES) break;
      surplus++;
      this.#count(list, oldest, -1);
      list.floor = modRevisionOf(oldest);
      this.ordered = Math.min(this.ordered ?? MAX_LIST_KEYS, keys.length - surplus);
    }
    return keys.splice(0, surplus);
  }

  /** Removes all held keys. Round n has those with the nth revision of each list. */
  takeRounds(): SavedKey[][] {
    const rounds: SavedKey[][] = [];
    for (const { keys } of this.#lists.values()) {
      for (const [at, tied] of [...Map.groupBy(keys, modRevisionOf).values()].entries()) {
        rounds[at] ??= [];
        rounds[at].push(...tied);
      }
    }
    this.#lists.clear();
    this.#bytes = 0;
    return rounds;
  }

  #count(list: List, { key, value }: SavedKey, sign: 1 | -1): void {
    const bytes = sign * (key.length + value.length + OBJECT_BYTES);
    list.bytes += bytes;
    this.#bytes += bytes;
  }
}

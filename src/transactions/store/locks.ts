/** Locking modes, and the comparisons with which a branch checks for the locks of other transactions. */

import { isWithin } from "../../client/kv/key-range.ts";
import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import { isOfWaitingWrite } from "../../client/kv/lock-keys.ts";
import { comparison, getOp, isAbsent, prefixRange } from "../../client/kv/requests.ts";
import type { ByteString, Compare, KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import type { TransactionName } from "../participant.ts";
import { decodeRanges, RANGES, rangeLock, writeLocks } from "./layout.ts";

/** The default time that a pessimistic transaction waits for a lock. */
const DEFAULT_LOCK_TIMEOUT_MS = 5_000;

/**
 * The settings of pessimistic locking. Passing null instead selects optimistic locking, which takes locks only at
 * prepare.
 */
export interface Locking {
  readonly timeoutMs: number;
}

export function lockingOf(locking: "optimistic" | "pessimistic", timeoutMs?: number): Locking | null {
  if (locking === "optimistic") return null;
  return { timeoutMs: timeoutMs ?? DEFAULT_LOCK_TIMEOUT_MS };
}

/** Returns comparisons that hold if the range has no write lock other than those in `held`. */
export function noWriteLocks(range: KeyRange, held: Iterable<ByteString>): Compare[] {
  const { key, rangeEnd } = writeLocks(range);
  const ownLocks = [...held].filter((lock) => isWithin({ key, rangeEnd }, lock)).sort();
  if (ownLocks.length === 0) return [isAbsent(key, rangeEnd)];
  if (rangeEnd === "") return [];
  // Check the gaps between the branch's own locks.
  const gaps: Compare[] = [];
  let from = key;
  for (const lock of ownLocks) {
    if (from < lock) gaps.push(isAbsent(from, lock));
    from = `${lock}\0`;
  }
  if (from < rangeEnd) gaps.push(isAbsent(from, rangeEnd));
  return gaps;
}

/**
 * The locks of waiting writes that a branch ignores, because it has already read their keys. Such a write has not happened
 * yet, and will find the branch's locks or its changes.
 */
export class OvertakenLocks {
  /** Lists the write locks on what the branch has read. They belong in the request's failure branch. */
  readonly reads: readonly RequestOp[];
  readonly #revisions = new Map<ByteString, number>();

  constructor(readKeys: Iterable<ByteString>, readRanges: readonly KeyRange[]) {
    const singleKeys = [...readKeys].filter((key) => !readRanges.some((range) => isWithin(range, key)));
    const locks = [...singleKeys.map((key) => ({ key, rangeEnd: "" })), ...readRanges].map(writeLocks);
    this.reads = locks.map(({ key, rangeEnd }) => getOp(key, { rangeEnd }));
  }

  get keys(): readonly ByteString[] {
    return [...this.#revisions.keys()];
  }

  /** Comparisons that hold unless another lock has taken the place of one of these. */
  get compare(): readonly Compare[] {
    return [...this.#revisions].map(([lock, revision]) => comparison(lock, { modRevision: revision + 1 }, "<"));
  }

  /** Takes the results of `reads`. Returns true if they have a waiting write that the request did not ignore. */
  learn(locks: readonly KeyValue[]): boolean {
    const added = locks.filter((lock) => isOfWaitingWrite(lock) && this.#revisions.get(lock.key) !== lock.modRevision);
    for (const { key, modRevision } of added) this.#revisions.set(key, modRevision);
    return added.length > 0;
  }
}

/** One request's check that no range lock covers the keys that it writes. */
export interface RangeLockCheck {
  readonly compare: Compare;
  /** Lists the range locks. It belongs in the request's failure branch. */
  readonly read: RequestOp;
  /**
   * Explains a failed request: another transaction has `locked` one of the keys; `compare` was `outdated`, so a retry may
   * succeed; or it `passed`, so another comparison failed.
   */
  explain(locks: readonly KeyValue[], revision: number): "locked" | "outdated" | "passed";
}

/** Caches the ranges that other transactions have locked, so that a write only has to check that none is new. */
export class RangeLocks {
  readonly #ownLock: ByteString;
  #ranges: readonly KeyRange[] = [];
  /** The revision at which `#ranges` was read, or 0. */
  #revision = 0;

  constructor(name: TransactionName) {
    this.#ownLock = rangeLock(name);
  }

  check(keys: readonly ByteString[]): RangeLockCheck {
    const covers = (range: KeyRange): boolean => keys.some((key) => isWithin(range, key));
    const since = this.#ranges.some(covers) ? 0 : this.#revision;
    const { key, rangeEnd } = prefixRange(RANGES);
    return {
      compare: since === 0 ? isAbsent(key, rangeEnd) : comparison(key, { modRevision: since + 1 }, "<", rangeEnd),
      read: getOp(key, { rangeEnd }),
      explain: (locks, revision) => {
        this.#ranges = locks.filter((lock) => lock.key !== this.#ownLock).flatMap((lock) => decodeRanges(lock));
        this.#revision = revision;
        if (this.#ranges.some(covers)) return "locked";
        return locks.some(({ modRevision }) => modRevision > since) ? "outdated" : "passed";
      },
    };
  }
}

/**
 * Combines writes into one transaction. A transaction may write a key only once, so a write lists the wake-up keys that it
 * shares with others apart from its operations. They become puts only here, when the transaction is complete.
 */
import type { ByteString, RequestOp } from "../../shared/wire/kv.ts";
import { putOp } from "../kv/requests.ts";
import { SortedKeys, SortedRanges } from "./sorted-keys.ts";
import type { WriteFootprint } from "./write-footprint.ts";

/** etcd's limit on a transaction's operations, to which it adds those of the largest nested transaction. */
export const MAX_TXN_OPS = 128;
/**
 * The maximum number of writes per batch. It bounds the size of the response, in which each write may return a message.
 */
export const MAX_BATCH_WRITES = 256;
/** Leaves a margin to etcd's limit of 1.5 MiB for a request. */
export const BYTES_PER_TXN = 1_000_000;

/**
 * A message name to store in a wake-up key. The value of that key is the names from all writes of the
 * transaction, separated by spaces.
 */
export interface WakeHint {
  readonly key: ByteString;
  readonly messageName: ByteString;
}

export interface WakeUps {
  /** Keys that several writes may put. Among independent writes, they are put even if the write's conditions fail. */
  readonly wakeKeys?: readonly ByteString[];
  /** A hint to store in one of the wake-up keys. A wake-up key without hints has an empty value. */
  readonly wakeHint?: WakeHint | null;
}

/** Returns one put for each wake-up key of all the writes of a transaction. */
export function wakeOps(writes: readonly WakeUps[]): RequestOp[] {
  const values = new Map<ByteString, ByteString[]>();
  for (const { wakeKeys = [], wakeHint } of writes) {
    for (const key of wakeKeys) if (!values.has(key)) values.set(key, []);
    if (wakeHint) values.get(wakeHint.key)?.push(wakeHint.messageName);
  }
  // A wake-up names all of its messages or none, so that a consumer that has claimed them need not scan.
  for (const { wakeKeys = [], wakeHint } of writes) {
    for (const key of wakeKeys) if (key !== wakeHint?.key) values.get(key)?.splice(0);
  }
  return Array.from(values, ([key, names]) => putOp(key, names.join(" ")));
}

/** Decides which independent writes fit in one transaction, each as a nested one. */
export class TxnCapacity {
  readonly #written = new Set<ByteString>();
  readonly #wakeKeys = new Set<ByteString>();
  /** The keys of both sets. */
  readonly #allKeys = new SortedKeys();
  readonly #deleted = new SortedRanges();
  #bytes = 0;
  #largestOps = 0;
  #isEmpty = true;

  /**
   * Adds a write and returns true, unless the transaction would exceed a limit or write a key twice. The first write always
   * fits, so that the store reports its problem.
   * @param outerOps the transaction's operations with this write, apart from the wake-ups and those inside the writes
   */
  add(write: WriteFootprint, { wakeKeys = [] }: WakeUps, outerOps: number): boolean {
    const largestOps = Math.max(this.#largestOps, write.ops);
    if (!this.#isEmpty) {
      const wakeUps = this.#wakeKeys.size + wakeKeys.length - countIn(this.#wakeKeys, wakeKeys);
      if (outerOps + wakeUps + largestOps > MAX_TXN_OPS || this.#bytes + write.bytes > BYTES_PER_TXN) return false;
      if (this.#overlaps(write, wakeKeys)) return false;
    }
    this.#isEmpty = false;
    this.#largestOps = largestOps;
    this.#bytes += write.bytes;
    for (const range of write.ranges) this.#deleted.add(range);
    this.#allKeys.add(write.keys);
    this.#allKeys.add(wakeKeys);
    for (const key of write.keys) this.#written.add(key);
    for (const key of wakeKeys) this.#wakeKeys.add(key);
    return true;
  }

  #overlaps({ keys, ranges }: WriteFootprint, wakeKeys: readonly ByteString[]): boolean {
    return (
      countIn(this.#written, keys) + countIn(this.#written, wakeKeys) + countIn(this.#wakeKeys, keys) > 0 ||
      this.#deleted.hasAny(keys) ||
      this.#deleted.hasAny(wakeKeys) ||
      ranges.some((range) => this.#allKeys.hasAnyIn(range))
    );
  }
}

function countIn(set: ReadonlySet<ByteString>, keys: readonly ByteString[]): number {
  if (set.size === 0) return 0;
  let count = 0;
  for (const key of keys) if (set.has(key)) count++;
  return count;
}

/** Sets of keys and of key ranges that find an overlap by binary search, so that filling a batch is not quadratic. */
import type { ByteString, DeleteRangeRequest } from "../../shared/wire/kv.ts";

type Range = Pick<DeleteRangeRequest, "key" | "rangeEnd">;

/** It sorts only once it is asked about a range, which most batches never do. */
export class SortedKeys {
  readonly #sorted: ByteString[] = [];
  #added: (readonly ByteString[])[] = [];

  add(keys: readonly ByteString[]): void {
    if (keys.length > 0) this.#added.push(keys);
  }

  hasAnyIn({ key, rangeEnd }: Range): boolean {
    for (const keys of this.#added)
      for (const each of keys) this.#sorted.splice(countBelow(this.#sorted, each), 0, each);
    this.#added = [];
    const next = this.#sorted[countBelow(this.#sorted, key)];
    return next !== undefined && next < rangeEnd;
  }
}

/** The union of ranges, kept as sorted ones that neither overlap nor touch. */
export class SortedRanges {
  readonly #starts: ByteString[] = [];
  readonly #ends: ByteString[] = [];

  add({ key, rangeEnd }: Range): void {
    if (rangeEnd <= key) return;
    const first = countBelow(this.#ends, key);
    let [start, end, after] = [key, rangeEnd, first];
    for (; after < this.#starts.length && (this.#starts[after] as ByteString) <= rangeEnd; after++) {
      const [otherStart, otherEnd] = [this.#starts[after] as ByteString, this.#ends[after] as ByteString];
      if (otherStart < start) start = otherStart;
      if (otherEnd > end) end = otherEnd;
    }
    this.#starts.splice(first, after - first, start);
    this.#ends.splice(first, after - first, end);
  }

  hasAny(keys: readonly ByteString[]): boolean {
    if (this.#ends.length === 0) return false;
    return keys.some((key) => {
      const at = countBelow(this.#ends, key);
      return at < this.#ends.length && (this.#starts[at] as ByteString) <= key && key !== this.#ends[at];
    });
  }
}

function countBelow(sorted: readonly ByteString[], key: ByteString): number {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] as ByteString) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

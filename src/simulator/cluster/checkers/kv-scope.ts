/**
 * The keys that the linearizability check covers, sorted and indexed. Keys attached to leases are excluded, because
 * lease expiry deletes them without a call, at a revision that no response reports.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Call } from "../history.ts";
import { forEachKv, isKvRequest, isSuccessfulKv, type KvRequest, visitCompares, visitOps } from "./client-calls.ts";
import { isInRange, type KeyRange, lowerBound } from "./key-range.ts";
import type { Parts } from "./linearization-search.ts";

/** Keys with this prefix are treated as leased, as is every key that any call puts with a lease. */
const LEASE_PREFIX = "lease/";

export class KvScope {
  /** The keys in sorted order. The index of a key is its bit in `Parts`. */
  readonly keys: readonly ByteString[];
  readonly #indexes = new Map<ByteString, number>();
  readonly #leased: readonly ByteString[];
  readonly #masksBelow: readonly Parts[];

  constructor(calls: readonly Call[]) {
    const all = new Set<ByteString>();
    const leased = new Set<ByteString>();
    for (const call of calls) {
      if (!isKvRequest(call.request)) continue;
      visitOps(call.request, (op) => {
        if (op.type !== "put") return;
        all.add(op.request.key);
        if (op.request.lease !== 0n) leased.add(op.request.key);
      });
      if (isSuccessfulKv(call)) forEachKv(call, ({ key }) => all.add(key));
    }
    for (const key of all) if (key.startsWith(LEASE_PREFIX)) leased.add(key);
    this.keys = [...all].filter((key) => !leased.has(key)).sort();
    this.keys.forEach((key, at) => this.#indexes.set(key, at));
    this.#leased = [...leased].sort();
    this.#masksBelow = Array.from({ length: this.keys.length + 1 }, (_, index) => (1n << BigInt(index)) - 1n);
  }

  /** Returns true if the range contains no leased key. */
  covers(range: KeyRange): boolean {
    const first = this.#leased[lowerBound(this.#leased, range.key)];
    return first === undefined || !isInRange(first, range);
  }

  /** Returns the index of `key`, or -1 if it is not in the scope. */
  indexOf(key: ByteString): number {
    return this.#indexes.get(key) ?? -1;
  }

  /** Returns the indexes of the keys in `range`, as the half-open interval [from, to). */
  indexRange(range: KeyRange): { from: number; to: number } {
    if (range.rangeEnd === "") {
      const index = this.indexOf(range.key);
      return index < 0 ? { from: 0, to: 0 } : { from: index, to: index + 1 };
    }
    const from = lowerBound(this.keys, range.key);
    if (range.rangeEnd === "\0") return { from, to: this.keys.length };
    return { from, to: Math.max(from, lowerBound(this.keys, range.rangeEnd)) };
  }

  /** Returns the bit mask of all keys in `ranges`. */
  parts(ranges: readonly KeyRange[]): Parts {
    let parts = 0n;
    for (const range of ranges) parts |= this.#parts(range);
    return parts;
  }

  #parts(range: KeyRange): Parts {
    const { from, to } = this.indexRange(range);
    return from === to ? 0n : this.#below(to) ^ this.#below(from);
  }

  /** Returns the bit mask of all indexes below `index`. */
  #below(index: number): Parts {
    return this.#masksBelow[index] ?? 0n;
  }

  /** Returns the keys that a request may read, change or compare. */
  footprint(request: KvRequest): Footprint {
    let reads = 0n;
    let changes = 0n;
    let depends = 0n;
    let isWithinScope = true;
    const visit = (range: KeyRange): Parts => {
      isWithinScope &&= this.covers(range);
      return this.#parts(range);
    };
    visitOps(request, (op) => {
      if (op.type === "range") reads |= visit(op.request);
      else changes |= visit(op.type === "put" ? { key: op.request.key, rangeEnd: "" } : op.request);
    });
    visitCompares(request, (compare) => {
      depends |= visit(compare);
    });
    return { reads, changes, depends, isWithinScope };
  }
}

/** The keys in a scope that a request may access, in any transaction branch. */
export interface Footprint {
  /** The keys that its range operations read. */
  readonly reads: Parts;
  readonly changes: Parts;
  /** The keys that its comparisons read, which determine the branch it takes. */
  readonly depends: Parts;
  /** True if the request involves no leased key. */
  readonly isWithinScope: boolean;
}

/**
 * The keys of a counter, and the transactions that change them. docs/internals/counters.md has
 * the correctness argument.
 *
 *     value             per-writer:<base>, or per-writer-sealed:<base> before a fold; a number in the single layout
 *     value/<slot>      a part: <total> <lease> <revision>:<earlier total> ..., newest first; not on a lease
 *     result/<lease>    on that lease: <revision>:<the counter's value> for the last addition to a folded part
 *
 * The counter's value is the base plus the totals of all parts.
 */

import type { ByteString, KeyValue, LeaseId, RangeRequest, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";
import { comparison, deletePrefixOp, prefixEnd, putOp, putRequest, rangeRequest } from "../kv/requests.ts";
import type { CounterLayout } from "./counter-options.ts";
import { mismatch } from "./errors.ts";

/** A fold has one operation per part, and a transaction may have 128. */
export const MAX_PARTS = 64;
export const MAX_PART_BYTES = 512;
/** A fold writes a value for each part. To bound its size, a counter with a larger base gets no parts. */
const MAX_BASE = 10n ** BigInt(MAX_PART_BYTES);
const MIN_BASE = -MAX_BASE;
/** A writer folds after this many writes to its part, so that the parts of former writers are not read for ever. */
export const WRITES_PER_FOLD = 1_000;

const BASE = /^(per-writer(-sealed)?:)?(-?\d+)$/;
const PART = /^(-?\d+) (-?[0-9a-f]+)(?: \d+:-?\d+)*$/;

interface Part {
  readonly kv: KeyValue;
  readonly total: bigint;
  /** The writer's lease, in hexadecimal. */
  readonly owner: string;
}

/** A counter's keys at one revision. */
export interface CounterState {
  readonly layout: CounterLayout;
  /** Whether the parts can no longer change. The next update must fold them. */
  readonly isSealed: boolean;
  readonly base: bigint;
  readonly baseRevision: number;
  readonly parts: readonly Part[];
  readonly value: bigint;
}

/** Whether a counter whose `value` key contains `text` is in the per-writer layout. */
export function isPerWriter(text: ByteString | null): boolean {
  return text?.startsWith("per-writer") === true;
}

/** Returns the state that a fold leaves at `revision`. */
export function folded(value: bigint, layout: CounterLayout, revision: number): CounterState {
  return { layout, isSealed: false, base: value, baseRevision: revision, parts: [], value };
}

/** Returns the counter's value at `revision`, which must be the modification revision of one of its parts. */
export function valueAt({ base, parts }: CounterState, revision: number): bigint {
  return parts.reduce(
    (sum, part) => sum + BigInt(totalsOf(part).find(({ from }) => from <= revision)?.total ?? 0),
    base,
  );
}

/** Returns a part's current and earlier totals, newest first, each with the revision that wrote it. */
function totalsOf({ kv }: Part): { readonly from: number; readonly total: string }[] {
  const [total = "", , ...earlier] = kv.value.split(" ");
  const parse = (entry: string) => ({ from: Number.parseInt(entry, 10), total: entry.slice(entry.indexOf(":") + 1) });
  return [{ from: kv.modRevision, total }, ...earlier.map(parse)];
}

/**
 * Encodes the totals that the next version of `own` must keep for `valueAt`: those that it had when the other parts were
 * last written. That includes its current total, because other parts may be written before the next version.
 */
function totalsToKeep(own: Part, parts: readonly Part[]): string {
  let kept = "";
  let until = Number.POSITIVE_INFINITY;
  for (const { from, total } of totalsOf(own)) {
    if (parts.some(({ kv }) => from <= kv.modRevision && kv.modRevision < until)) kept += ` ${from}:${total}`;
    until = from;
  }
  return kept;
}

/** Each transaction reads the whole counter if it fails. */
export class CounterKeys {
  /** Reads `value` and the parts. */
  readonly range: RangeRequest;
  readonly #read: RequestOp;
  readonly #prefix: ByteString;
  readonly #valueKey: ByteString;
  readonly #partPrefix: ByteString;
  readonly #description: string;

  constructor(prefix: ByteString, description: string) {
    this.#prefix = prefix;
    this.#valueKey = `${prefix}value`;
    this.#partPrefix = `${prefix}value/`;
    this.#description = description;
    this.range = rangeRequest(this.#valueKey, { rangeEnd: prefixEnd(this.#partPrefix) });
    this.#read = { type: "range", request: this.range };
  }

  resultKey(owner: string): ByteString {
    return `${this.#prefix}result/${owner}`;
  }

  /**
   * Decodes the result of `range`. Parts that remain after `value` was deleted or set to a number do not count.
   * @throws QuorateError `MISMATCH` if a key has other contents
   */
  decode(kvs: readonly KeyValue[]): CounterState {
    const first = kvs[0]?.key === this.#valueKey ? kvs[0] : undefined;
    const [, perWriter, sealed, digits] = BASE.exec(first?.value ?? "0") ?? [];
    if (digits === undefined) throw mismatch(this.#description, JSON.stringify(first?.value), "a number");
    const base = BigInt(digits);
    const parts = perWriter === undefined ? [] : kvs.slice(1).map((kv) => this.#decodePart(kv));
    return {
      layout: perWriter === undefined ? "single" : "per-writer",
      isSealed: sealed !== undefined,
      base,
      baseRevision: first?.modRevision ?? 0,
      parts,
      value: parts.reduce((sum, { total }) => sum + total, base),
    };
  }

  /**
   * Adds to the part of `lease`, and reads the counter as the second operation. Returns null if a fold is due instead.
   * @param random returns a non-negative integer, which chooses the slot of a new part
   */
  addToPart(state: CounterState, lease: LeaseId, delta: bigint, random: () => number): TxnRequest | null {
    if (state.base >= MAX_BASE || state.base <= MIN_BASE) return null;
    const owner = lease.toString(16);
    const own = state.parts.find((part) => part.owner === owner);
    const key = own?.kv.key ?? this.#freeSlot(state, random());
    const text =
      own === undefined ? `${delta} ${owner}` : `${own.total + delta} ${owner}${totalsToKeep(own, state.parts)}`;
    if (key === undefined || text.length > MAX_PART_BYTES || (own?.kv.version ?? 0) >= WRITES_PER_FOLD) return null;
    const success = [putOp(key, text), this.#read];
    if (own === undefined) success.push(putOp(this.resultKey(owner), "", lease));
    return this.#ifUnchanged(state, success, comparison(key, { modRevision: own?.kv.modRevision ?? 0 }));
  }

  /** Stops all writes to the parts, and reads the counter as the second operation. */
  seal(state: CounterState): TxnRequest {
    return this.#ifUnchanged(state, [putOp(this.#valueKey, `per-writer-sealed:${state.base}`), this.#read]);
  }

  /** Replaces a counter that is sealed or in the single layout with one that has `value` and no parts. */
  fold(state: CounterState, value: bigint, layout: CounterLayout): TxnRequest {
    if (state.layout === "single" && layout === "single")
      return this.#ifUnchanged(state, [putOp(this.#valueKey, `${value}`)]);
    // A session has two parts if it gave up on the write that created the first. Only its last write can be awaited.
    const oldestFirst = state.parts.toSorted((a, b) => a.kv.modRevision - b.kv.modRevision);
    const lastWrites = new Map(oldestFirst.map(({ owner, kv }) => [this.resultKey(owner), kv.modRevision]));
    return this.#ifUnchanged(state, [
      putOp(this.#valueKey, layout === "single" ? `${value}` : `per-writer:${value}`),
      deletePrefixOp(this.#partPrefix),
      ...Array.from(lastWrites, ([key, revision]) => updateIfPresent(key, `${revision}:${valueAt(state, revision)}`)),
    ]);
  }

  #ifUnchanged({ baseRevision }: CounterState, success: RequestOp[], ...others: TxnRequest["compare"]): TxnRequest {
    const compare = [comparison(this.#valueKey, { modRevision: baseRevision }), ...others];
    return { compare, success, failure: [this.#read] };
  }

  #freeSlot({ parts }: CounterState, random: number): ByteString | undefined {
    const used = new Set(parts.map(({ kv }) => kv.key));
    const free = Array.from({ length: MAX_PARTS }, (_, slot) => this.#partPrefix + slot).filter(
      (key) => !used.has(key),
    );
    return free[random % free.length];
  }

  #decodePart(kv: KeyValue): Part {
    const [, total, owner] = PART.exec(kv.value) ?? [];
    if (total !== undefined && owner !== undefined) return { kv, total: BigInt(total), owner };
    throw mismatch(this.#description, `${JSON.stringify(kv.value)} in ${JSON.stringify(kv.key)}`, "a writer's total");
  }
}

/** Keeps the key's lease without naming it, which would need write permission on all keys of that lease. */
function updateIfPresent(key: ByteString, value: ByteString): RequestOp {
  const put: RequestOp = { type: "put", request: { ...putRequest(key, value), ignoreLease: true } };
  return { type: "txn", request: { compare: [comparison(key, { version: 0 }, ">")], success: [put], failure: [] } };
}

/** Recognizes the transactions that `write_flat` can run (`sql/routines/fast-write.sql`), on the assumption that all comparisons hold. */

import { BRANCHES } from "../../../client/kv/lock-keys.ts";
import {
  type ByteString,
  type Compare,
  CompareResult,
  CompareTarget,
  type KeyValue,
  type RequestOp,
  type ResponseOp,
  type TxnRequest,
  type TxnResult,
} from "../../../shared/wire/kv.ts";
import { changesLock } from "./lock-hints.ts";
import { queryFor, rangeResult } from "./ranges.ts";
import { byteaArray, endOf, numberArray, type Reader } from "./wire.ts";

/** Of comparisons and operations together. */
const MAX_OPERATIONS = 48;
/** The same for a small write, without its comparisons of ranges. The prefixes of this many keys fit in one notification. */
const MAX_SMALL_OPERATIONS = 16;

export class FlatWrite {
  readonly #request: TxnRequest;
  /** A create revision, a negated modification revision, or 0 for an absent key. */
  readonly #expected = new Map<ByteString, number>();
  /** All keys of each range must be older than its bound. */
  readonly #ranges: { readonly start: ByteString; readonly end: ByteString; readonly bound: number }[] = [];
  readonly #reads: ByteString[] = [];
  readonly #puts = new Map<ByteString, { readonly value: ByteString; readonly lease: bigint; readonly at: number }>();
  /** The position of each among the operations. */
  readonly #deletions = new Map<ByteString, number>();
  #operations = 0;
  #comparisons = 0;

  private constructor(request: TxnRequest) {
    this.#request = request;
  }

  /** Returns null if `write_flat` cannot run the request. */
  static of(request: TxnRequest): FlatWrite | null {
    const write = new FlatWrite(request);
    return write.#addTxn(request) && write.#puts.size > 0 ? write : null;
  }

  /** Returns null unless the request only deletes a key with a given create revision, as the release of a lock does. */
  static ofRelease(request: TxnRequest): FlatWrite | null {
    const [[comparison], [op]] = [request.compare, request.success];
    if (request.compare.length !== 1 || request.success.length !== 1 || op?.type !== "deleteRange") return null;
    if (comparison?.key !== op.request.key || !changesLock(op.request)) return null;
    const write = new FlatWrite(request);
    // The procedure always takes a revision, so the comparison must prove that the key exists.
    return write.#addTxn(request) && (write.#expected.get(comparison.key) ?? 0) > 0 ? write : null;
  }

  /**
   * Whether it is worth trying as a broadcast: it only compares revisions, checks for prepared locks, and puts a few keys.
   * Claims do more. They often fail, which costs a second round trip.
   */
  get isSmall(): boolean {
    return (
      this.#operations === this.#puts.size &&
      this.#comparisons - this.#ranges.length + this.#operations <= MAX_SMALL_OPERATIONS &&
      this.#ranges.every(({ start }) => start === BRANCHES)
    );
  }

  get comparesRanges(): boolean {
    return this.#ranges.length > 0;
  }

  /** The arguments of `write_small`, which can run a small write that compares no range. */
  get smallParameters(): unknown[] {
    const [expected, puts] = [[...this.#expected.values()], [...this.#puts.values()]];
    return [
      byteaArray([...this.#expected.keys()]),
      numberArray(expected.map((revision) => Number(revision >= 0))),
      numberArray(expected.map((revision) => Math.abs(revision))),
      byteaArray([...this.#puts.keys()]),
      byteaArray(puts.map(({ value }) => value)),
      numberArray(puts.map(({ lease }) => BigInt.asIntN(64, lease))),
    ];
  }

  /** The arguments of `write_flat`, after the listener. */
  get parameters(): unknown[] {
    const [expected, puts] = [[...this.#expected.values()], [...this.#puts.values()]];
    return [
      byteaArray([...this.#expected.keys()]),
      numberArray(expected),
      numberArray(expected.filter((revision) => revision !== 0).fill(1)),
      byteaArray(this.#ranges.map(({ start }) => start)),
      byteaArray(this.#ranges.map(({ end }) => end)),
      numberArray(this.#ranges.map(({ bound }) => bound)),
      byteaArray(this.#reads),
      byteaArray([...this.#deletions.keys()]),
      byteaArray([...this.#puts.keys()]),
      byteaArray(puts.map(({ value }) => value)),
      numberArray(puts.map(({ lease }) => BigInt.asIntN(64, lease))),
      numberArray([...puts.map(({ at }) => at), ...this.#deletions.values()]),
    ];
  }

  /** Returns the result, once `write_flat` has applied the request at `revision`. */
  result(body: Reader, revision: number): TxnResult {
    const found = this.#reads.map((): KeyValue[] => (body.byte() === 1 ? [body.kv()] : []));
    const deleted: number[] = [];
    while (body.hasMore) {
      // Each element of a binary array follows its length.
      body.int();
      deleted.push(body.int());
    }
    // As in etcd, the operations before the first change report the previous revision.
    let [position, current] = [0, revision - 1];
    const responseOf = (op: RequestOp): ResponseOp => {
      if (op.type === "txn") return { type: "txn", revision: 0, result: resultOf(op.request) };
      position++;
      if (op.type === "range") {
        const kvs = found.shift() ?? [];
        return { type: "range", revision: current, result: rangeResult(op.request, kvs, kvs.length, []) };
      }
      const count = Number(deleted.includes(position));
      if (op.type === "put" || count > 0) current = revision;
      if (op.type === "put") return { type: "put", revision, result: { prevKv: null } };
      return { type: "deleteRange", revision: current, result: { deleted: count, prevKvs: [] } };
    };
    const resultOf = ({ success }: TxnRequest): TxnResult => ({ succeeded: true, responses: success.map(responseOf) });
    return resultOf(this.#request);
  }

  #addTxn({ compare, success }: TxnRequest): boolean {
    this.#comparisons += compare.length;
    if (this.#comparisons + this.#operations > MAX_OPERATIONS) return false;
    return compare.every((each) => this.#addComparison(each)) && success.every((op) => this.#addOperation(op));
  }

  #addComparison(compare: Compare): boolean {
    const { key, target, result } = compare;
    const isCreation = target === CompareTarget.create;
    const revision = isCreation ? compare.createRevision : compare.modRevision;
    if ((!isCreation && target !== CompareTarget.mod) || revision < 0 || compare.leasedOnly === true) return false;
    if (result === CompareResult.equal && compare.rangeEnd === "") {
      const signed = isCreation ? revision : 0 - revision;
      const earlier = this.#expected.get(key) ?? signed;
      this.#expected.set(key, signed);
      return earlier === signed;
    }
    this.#ranges.push({ start: key, end: endOf(compare), bound: revision });
    return revision === 0 ? result === CompareResult.equal : result === CompareResult.less && !isCreation;
  }

  #addOperation(op: RequestOp): boolean {
    if (op.type === "empty") return false;
    if (op.type === "txn") return this.#addTxn(op.request);
    const { key } = op.request;
    const at = ++this.#operations;
    // The procedure reads first, and writes each key once.
    if (this.#puts.has(key) || this.#deletions.has(key) || this.#comparisons + at > MAX_OPERATIONS) return false;
    if (op.type === "range") {
      this.#reads.push(key);
      return op.request.rangeEnd === "" && !op.request.countOnly && queryFor(op.request).special === null;
    }
    if (op.type === "deleteRange") {
      this.#deletions.set(key, at);
      return op.request.rangeEnd === "" && !op.request.prevKv;
    }
    const { value, lease, prevKv, ignoreValue, ignoreLease } = op.request;
    this.#puts.set(key, { value, lease, at });
    return !prevKv && !ignoreValue && !ignoreLease;
  }
}

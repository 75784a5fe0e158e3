/**
 * Flattens a transaction into the arrays that `sql/transactions.ts` runs.
 *
 * Operations of one kind share a step, and so a statement, unless their order matters. Each gets the lowest level that
 * comes after every earlier operation that it conflicts with. Levels cycle through reads, puts and deletes.
 */
import { assert } from "../../../../errors.ts";
import {
  type ByteString,
  type Compare,
  CompareTarget,
  type RequestOp,
  type TxnRequest,
} from "../../../../shared/wire/kv.ts";
import { FLAG, FLAG_BITS, STEP, TEST_LEASED_ONLY } from "../sql/transactions.ts";
import { needsNoValues, queryFor, skipsUnleased } from "./ranges.ts";
import { byteaArray, endOf, numberArray } from "./wire.ts";

const ROOT_BRANCH = 1;
const LEVELS = { range: 0, put: 1, deleteRange: 2 } as const;
const LEVELS_PER_ROUND = 3;

/** One entry of the parallel arrays. */
export interface Entry {
  readonly kind: number;
  readonly level: number;
  /** For a comparison, the number of its transaction. */
  readonly branch: number;
  readonly key: ByteString;
  readonly end: ByteString;
  readonly value: ByteString;
  readonly flags: number;
  readonly number: number | bigint;
}

export type PlannedOp =
  | { readonly op: Extract<RequestOp, { type: "range" | "put" | "deleteRange" }>; readonly entry: Entry }
  | { readonly txn: PlannedTxn };

export interface PlannedTxn {
  /** The number of the success branch. The failure branch is the next. */
  readonly branch: number;
  readonly success: readonly PlannedOp[];
  readonly failure: readonly PlannedOp[];
}

/** The highest levels at which a key or range is read and written. */
interface Access {
  readonly key: ByteString;
  readonly end: ByteString;
  read: number;
  written: number;
}

export class Plan {
  readonly root: PlannedTxn;
  readonly isWrite: boolean;
  /** In the order of the arrays. */
  readonly entries: Entry[] = [];
  readonly #parents: number[] = [];
  readonly #extras: number[] = [];
  readonly #keys = new Map<ByteString, Access>();
  readonly #ranges: Access[] = [];

  /** @param isWrite false if the request has no put or delete */
  constructor(request: TxnRequest, isWrite: boolean) {
    this.isWrite = isWrite;
    this.root = this.#addTxn(request, ROOT_BRANCH);
    this.entries.sort((a, b) => a.level - b.level || a.kind - b.kind);
  }

  get branchCount(): number {
    return 2 * this.#parents.length + 1;
  }

  /** The arguments of the SQL functions `read` and `write`. */
  parameters(): unknown[] {
    const { entries } = this;
    return [
      numberArray(this.#parents),
      numberArray(this.#steps()),
      numberArray(entries.map(({ branch }) => branch)),
      byteaArray(entries.map(({ key }) => key)),
      byteaArray(entries.map(({ end }) => end)),
      byteaArray(entries.map(({ value }) => value)),
      numberArray(entries.map(({ flags }) => flags)),
      numberArray(entries.map(({ number }) => number)),
      numberArray(this.#extras),
    ];
  }

  #steps(): number[] {
    const countOf = (kind: number): number => this.entries.findLastIndex((entry) => entry.kind <= kind) + 1;
    const compares = countOf(STEP.compareRange);
    const steps = [STEP.compare, countOf(STEP.compare), ROOT_BRANCH, STEP.compareRange, compares, ROOT_BRANCH];
    let previous: Entry | undefined;
    for (const [at, entry] of this.entries.entries()) {
      if (at < compares) continue;
      const { kind, level, branch } = entry;
      if (kind !== previous?.kind || level !== previous.level || kind === STEP.specialRead) {
        steps.push(kind, at + 1, branch);
      } else {
        steps[steps.length - 2] = at + 1;
        if (branch !== previous.branch) steps[steps.length - 1] = ROOT_BRANCH;
      }
      previous = entry;
    }
    return steps;
  }

  #addTxn(request: TxnRequest, parent: number): PlannedTxn {
    const number = this.#parents.push(parent);
    for (const compare of request.compare) this.#addCompare(compare, number);
    const branch = 2 * number;
    // Only one branch runs, so their order is free. A failure branch usually reads what the other would write.
    const failure = request.failure.map((op) => this.#addOp(op, branch + 1));
    return { branch, success: request.success.map((op) => this.#addOp(op, branch)), failure };
  }

  #addCompare(compare: Compare, txn: number): void {
    const { target, result, key, rangeEnd, version, createRevision, modRevision, lease } = compare;
    this.entries.push({
      kind: rangeEnd === "" ? STEP.compare : STEP.compareRange,
      level: -1,
      branch: txn,
      key,
      end: rangeEnd === "" ? "" : endOf(compare),
      value: target === CompareTarget.value ? compare.value : "",
      flags: 4 * target + result + (rangeEnd !== "" && compare.leasedOnly === true ? TEST_LEASED_ONLY : 0),
      number: [version, createRevision, modRevision, 0, BigInt.asIntN(64, lease)][target] ?? 0,
    });
  }

  #addOp(op: RequestOp, branch: number): PlannedOp {
    assert(op.type !== "empty", "an empty operation passed validation");
    if (op.type === "txn") return { txn: this.#addTxn(op.request, branch) };
    const { key } = op.request;
    const position = this.entries.length << FLAG_BITS;
    let entry: Entry;
    if (op.type === "put") {
      const { value, lease, prevKv, ignoreValue, ignoreLease } = op.request;
      const options =
        (prevKv ? FLAG.prevKv : 0) | (ignoreValue ? FLAG.keepValue : 0) | (ignoreLease ? FLAG.keepLease : 0);
      const level = this.#levelOf(op.type, key, "");
      const number = BigInt.asIntN(64, lease);
      entry = { kind: STEP.put, level, branch, key, end: "", value, flags: position | options, number };
    } else if (op.type === "deleteRange") {
      const level = this.#levelOf(op.type, key, op.request.rangeEnd);
      const flags = position | (op.request.prevKv ? FLAG.prevKv : 0);
      entry = { kind: STEP.delete, level, branch, key, end: endOf(op.request), value: "", flags, number: 0 };
    } else {
      const { maxRows, maxCount, special } = queryFor(op.request);
      // A read of the past undoes logged events, so it runs before this transaction's writes, which are not logged yet.
      const level = this.isWrite && op.request.revision <= 0 ? this.#levelOf(op.type, key, op.request.rangeEnd) : 0;
      const options =
        (needsNoValues(op.request) ? FLAG.keysOnly : 0) | (skipsUnleased(op.request) ? FLAG.leasedOnly : 0);
      const flags = (maxCount << FLAG_BITS) | options;
      const kind = special === null ? STEP.read : STEP.specialRead;
      const number = special === null ? maxRows : this.#extras.push(...special) - special.length + 1;
      entry = { kind, level, branch, key, end: endOf(op.request), value: "", flags, number };
    }
    this.entries.push(entry);
    return { op, entry };
  }

  #levelOf(type: keyof typeof LEVELS, key: ByteString, rangeEnd: ByteString): number {
    const isRead = type === "range";
    const end = endOf({ key, rangeEnd });
    let after = -1;
    const follow = (other: Access): void => {
      if (other.key < end && key < other.end) after = Math.max(after, other.written, isRead ? -1 : other.read);
    };
    let access = rangeEnd === "" ? this.#keys.get(key) : undefined;
    this.#ranges.forEach(follow);
    if (rangeEnd !== "") this.#keys.forEach(follow);
    else if (access !== undefined) follow(access);
    const level = LEVELS[type] + LEVELS_PER_ROUND * Math.ceil((after + 1 - LEVELS[type]) / LEVELS_PER_ROUND);
    if (access === undefined) {
      access = { key, end, read: -1, written: -1 };
      if (rangeEnd === "") this.#keys.set(key, access);
      else this.#ranges.push(access);
    }
    if (isRead) access.read = Math.max(access.read, level);
    else access.written = level;
    return level;
  }
}

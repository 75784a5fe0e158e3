/**
 * Implements a minimal keyspace for generating valid histories, with a map of the current keys and a copy for each past
 * revision. It is independent of `kv-execution.ts`, so that each can be tested against the other.
 */
import type {
  Compare,
  KeyValue,
  PutRequest,
  RangeRequest,
  RangeResult,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResult,
  WatchEvent,
} from "../../../../shared/wire/kv.ts";
import type { KvRequest, KvResult } from "../client-calls.ts";
import { isInRange } from "../key-range.ts";

export interface Applied {
  readonly revision: number;
  readonly result: KvResult;
  /** Empty if the request changed nothing. */
  readonly events: readonly WatchEvent[];
}

const COMPARE_FIELDS = ["version", "createRevision", "modRevision", "value", "lease"] as const;
const MISSING_KEY = { version: 0, createRevision: 0, modRevision: 0, value: "", lease: 0n };
const SORT_FIELDS = ["key", "version", "createRevision", "modRevision", "value"] as const;

export class PlainStore {
  revision = 1;
  readonly #current = new Map<string, KeyValue>();
  readonly #past: ReadonlyMap<string, KeyValue>[] = [new Map(), new Map()];
  #events: WatchEvent[] = [];

  /** Applies a request. Returns null, without changing anything, if the request is rejected. */
  apply(request: KvRequest): Applied | null {
    if (!this.#isPossible(request)) return null;
    const { type, result } = this.#op(request) as ResponseOp;
    return { revision: this.#finishRevision(), result: { type, result } as KvResult, events: this.#takeEvents() };
  }

  /** Advances to `revision`, as if other clients had changed unrelated keys. */
  skipTo(revision: number): void {
    for (; this.revision < revision; this.revision++) this.#past.push(new Map(this.#current));
  }

  /** Deletes all keys attached to `lease`, and returns the delete events. */
  revoke(lease: bigint): readonly WatchEvent[] {
    const keys = [...this.#current.values()].filter((kv) => kv.lease === lease).map(({ key }) => key);
    for (const key of keys.sort()) this.#delete(key);
    this.#finishRevision();
    return this.#takeEvents();
  }

  range(request: RangeRequest): RangeResult {
    const state = request.revision > 0 ? this.#past[request.revision] : this.#current;
    const all = sorted(state ?? new Map()).filter(({ key }) => isInRange(key, request));
    if (request.countOnly) return { kvs: [], more: false, count: all.length, keysOnly: false };
    const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
    let kvs = all
      .filter((kv) => minModRevision === 0 || kv.modRevision >= minModRevision)
      .filter((kv) => maxModRevision === 0 || kv.modRevision <= maxModRevision)
      .filter((kv) => minCreateRevision === 0 || kv.createRevision >= minCreateRevision)
      .filter((kv) => maxCreateRevision === 0 || kv.createRevision <= maxCreateRevision);
    const isFiltered = minModRevision + maxModRevision + minCreateRevision + maxCreateRevision > 0;
    if (request.limit > 0 && request.sortOrder === 0 && !isFiltered) kvs = kvs.slice(0, request.limit + 1);
    const field = SORT_FIELDS[request.sortTarget] ?? "key";
    kvs.sort((a, b) => (a[field] < b[field] ? -1 : a[field] > b[field] ? 1 : 0) * (request.sortOrder === 2 ? -1 : 1));
    const more = request.limit > 0 && kvs.length > request.limit;
    if (more) kvs = kvs.slice(0, request.limit);
    if (request.keysOnly) kvs = kvs.map((kv) => ({ ...kv, value: "" }));
    // The wire format of a range response has no `keysOnly` field, so a decoded result always has it set to false.
    return { kvs, more, count: all.length, keysOnly: false };
  }

  #finishRevision(): number {
    if (this.#events.length > 0) {
      this.revision += 1;
      this.#past.push(new Map(this.#current));
    }
    return this.revision;
  }

  #takeEvents(): readonly WatchEvent[] {
    const events = this.#events;
    this.#events = [];
    return events;
  }

  #isPossible(op: RequestOp): boolean {
    switch (op.type) {
      case "range":
        return op.request.revision <= this.revision;
      case "put":
        return !(op.request.ignoreValue || op.request.ignoreLease) || this.#current.has(op.request.key);
      case "txn":
        return this.#chooseBranch(op.request).every((inner) => this.#isPossible(inner));
      case "deleteRange":
      case "empty":
        return true;
    }
  }

  #chooseBranch({ compare, success, failure }: TxnRequest): readonly RequestOp[] {
    return compare.every((one) => this.#holds(one)) ? success : failure;
  }

  #holds(compare: Compare): boolean {
    const found = [...this.#current.values()].filter(({ key }) => isInRange(key, compare));
    if (found.length === 0 && compare.target === 3) return false;
    const field = COMPARE_FIELDS[compare.target] ?? "version";
    return (found.length === 0 ? [MISSING_KEY] : found).every((kv) => {
      const actual = kv[field];
      const expected = compare[field];
      return [actual === expected, actual > expected, actual < expected, actual !== expected][compare.result] ?? true;
    });
  }

  #op(op: RequestOp): ResponseOp | null {
    switch (op.type) {
      case "range":
        return { type: "range", result: this.range(op.request), revision: this.#header };
      case "put": {
        const result = { prevKv: this.#put(op.request) };
        return { type: "put", result, revision: this.#header };
      }
      case "deleteRange": {
        const deletedKvs = sorted(this.#current).filter(({ key }) => isInRange(key, op.request));
        for (const { key } of deletedKvs) this.#delete(key);
        const result = { deleted: deletedKvs.length, prevKvs: op.request.prevKv ? deletedKvs : [] };
        return { type: "deleteRange", result, revision: this.#header };
      }
      case "txn":
        return { type: "txn", result: this.#txn(op.request), revision: 0 };
      case "empty":
        return null;
    }
  }

  #txn(request: TxnRequest): TxnResult {
    // Nested comparisons do not see the outer transaction's writes, so all branches are chosen first.
    const chosen = new Map<TxnRequest, readonly RequestOp[]>();
    const choose = (one: TxnRequest): void => {
      const branch = this.#chooseBranch(one);
      chosen.set(one, branch);
      for (const op of branch) if (op.type === "txn") choose(op.request);
    };
    choose(request);
    const execute = (one: TxnRequest): TxnResult => {
      const branch = chosen.get(one) ?? [];
      const responses = branch.map((op): ResponseOp | null =>
        op.type === "txn" ? { type: "txn", result: execute(op.request), revision: 0 } : this.#op(op),
      );
      return { succeeded: branch === one.success, responses: responses.filter((response) => response !== null) };
    };
    return execute(request);
  }

  get #header(): number {
    return this.#events.length > 0 ? this.revision + 1 : this.revision;
  }

  #put({ key, value, lease, prevKv, ignoreValue, ignoreLease }: PutRequest): KeyValue | null {
    const before = this.#current.get(key) ?? null;
    const kv: KeyValue = {
      key,
      value: ignoreValue ? (before?.value ?? "") : value,
      lease: ignoreLease ? (before?.lease ?? 0n) : lease,
      modRevision: this.revision + 1,
      createRevision: before?.createRevision ?? this.revision + 1,
      version: (before?.version ?? 0) + 1,
    };
    this.#current.set(key, kv);
    this.#events.push({ type: "put", kv, prevKv: before });
    return prevKv ? before : null;
  }

  #delete(key: string): void {
    const prevKv = this.#current.get(key) ?? null;
    this.#current.delete(key);
    const kv = { key, value: "", lease: 0n, modRevision: this.revision + 1, createRevision: 0, version: 0 };
    this.#events.push({ type: "delete", kv, prevKv });
  }
}

function sorted(state: ReadonlyMap<string, KeyValue>): KeyValue[] {
  return [...state.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
}

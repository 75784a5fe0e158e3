/**
 * A client that reads and writes random keys according to the plan's operation mix. Each value contains the ID of the
 * call that wrote it.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import {
  type ByteString,
  type Compare,
  CompareResult,
  CompareTarget,
  type PutRequest,
  type RequestOp,
} from "../../../shared/wire/kv.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import type { ClientRequest, Outcome } from "../history.ts";
import type { OperationMix, WorkloadPlan } from "../plan/workload-plan.ts";
import type { Caller } from "./caller.ts";

export const KEY_PREFIX = "k/";
/** The exclusive end of the range of keys with `KEY_PREFIX`. */
export const KEY_END = "k0";

/** A lease that is never granted. */
const NO_LEASE = 404n;
/** A revision that no run reaches. */
const FAR_REVISION = 2 ** 40;

export function putRequest(key: ByteString, value: ByteString, overrides: Partial<PutRequest> = {}): PutRequest {
  return { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false, ...overrides };
}

export function compare(target: number, key: ByteString, overrides: Partial<Compare> = {}): Compare {
  return {
    result: CompareResult.equal,
    target,
    key,
    rangeEnd: "",
    version: 0,
    createRevision: 0,
    modRevision: 0,
    value: "",
    lease: 0n,
    ...overrides,
  };
}

export class KvClient {
  readonly #caller: Caller;
  readonly #plan: WorkloadPlan;
  readonly #random: SeededRandom;
  readonly #operations: readonly (keyof OperationMix)[];
  /** The last mod revision that this client read for each key. */
  readonly #seen = new Map<ByteString, number>();
  /** The highest revision that this client has seen in a response. */
  #revision = 1;
  #stopped = false;

  constructor(caller: Caller, plan: WorkloadPlan) {
    this.#caller = caller;
    this.#plan = plan;
    this.#random = caller.random;
    const names = Object.keys(plan.mix) as (keyof OperationMix)[];
    this.#operations = names.flatMap((name) => Array.from({ length: plan.mix[name] }, () => name));
  }

  start(): void {
    const { world } = this.#caller;
    const pause = this.#random.between(0, this.#plan.thinkMs);
    world.timeline.at(world.timeline.now + pause, () => {
      if (this.#stopped) return;
      this.#caller.call(this.#randomRequest(), (outcome) => {
        this.#handleOutcome(outcome);
        this.start();
      });
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  #randomRequest(): ClientRequest {
    const random = this.#random;
    const key = this.#key();
    switch (this.#operations[random.below(this.#operations.length)] ?? "put") {
      case "put":
        return { type: "put", request: putRequest(key, this.#value(0), { prevKv: random.bernoulli(0.3) }) };
      case "get":
        return { type: "range", request: rangeRequest(key) };
      case "range": {
        const limit = random.bernoulli(0.3) ? 1 + random.below(3) : 0;
        const keysOnly = random.bernoulli(0.1);
        return { type: "range", request: rangeRequest(KEY_PREFIX, { rangeEnd: KEY_END, limit, keysOnly }) };
      }
      case "history": {
        const revision = Math.max(1, this.#revision - random.below(20));
        return { type: "range", request: rangeRequest(KEY_PREFIX, { rangeEnd: KEY_END, revision }) };
      }
      case "serializable":
        return {
          type: "range",
          request: rangeRequest(KEY_PREFIX, { rangeEnd: KEY_END, serializable: true }),
        };
      case "deleteRange":
        return { type: "deleteRange", request: this.#deletion(key) };
      case "compareAndSet": {
        const keys = random.bernoulli(0.4) ? [key, this.#key()] : [key];
        return {
          type: "txn",
          request: {
            compare: keys.map((each) => compare(CompareTarget.mod, each, { modRevision: this.#seen.get(each) ?? 0 })),
            success: [{ type: "put", request: putRequest(key, this.#value(0)) }],
            failure: [{ type: "range", request: rangeRequest(key) }],
          },
        };
      }
      case "multi":
        return { type: "txn", request: this.#multi(key) };
      case "compact":
        return { type: "compact", revision: Math.max(1, this.#revision - random.below(10)) };
    }
  }

  /** Returns a request that deletes one key, all keys from `key` on, or a half-open range between two keys. */
  #deletion(key: ByteString): Extract<ClientRequest, { type: "deleteRange" }>["request"] {
    const random = this.#random;
    const prevKv = random.bernoulli(0.5);
    const choice = random.fraction();
    if (choice < 0.3) return { key, rangeEnd: KEY_END, prevKv };
    const other = choice < 0.6 ? this.#key() : key;
    if (other === key) return { key, rangeEnd: "", prevKv };
    return other > key ? { key, rangeEnd: other, prevKv } : { key: other, rangeEnd: key, prevKv };
  }

  /**
   * Returns a transaction that reads or writes several keys. Some are read-only, some are nested, and some must be
   * rejected.
   */
  #multi(key: ByteString): Extract<ClientRequest, { type: "txn" }>["request"] {
    const random = this.#random;
    const others = new Set<ByteString>([key]);
    for (let more = random.below(3); more >= 0; more--) others.add(this.#key());
    let part = 0;
    const writes = [...others].map(
      (other): RequestOp =>
        random.bernoulli(0.2)
          ? { type: "deleteRange", request: { key: other, rangeEnd: "", prevKv: true } }
          : { type: "put", request: putRequest(other, this.#value(part++), { prevKv: true }) },
    );
    if (random.bernoulli(0.15)) return { compare: [], success: [...writes, this.#invalidOperation(key)], failure: [] };
    const reads = [...others].map((other): RequestOp => ({ type: "range", request: rangeRequest(other) }));
    const exists = compare(CompareTarget.version, key, { result: CompareResult.greater });
    if (random.bernoulli(0.2)) return { compare: [exists], success: reads, failure: reads.slice(0, 1) };
    const inner = { compare: [exists], success: writes, failure: reads };
    if (random.bernoulli(0.2))
      return { compare: [], success: [{ type: "txn", request: inner }, ...reads], failure: [] };
    return random.bernoulli(0.5) ? inner : { compare: [], success: [...reads, ...writes], failure: [] };
  }

  /**
   * Returns an operation that makes the whole transaction fail, because it uses a nonexistent lease or a future
   * revision.
   */
  #invalidOperation(key: ByteString): RequestOp {
    if (this.#random.bernoulli(0.5)) {
      return { type: "put", request: putRequest(`${key}+`, this.#value(9), { lease: NO_LEASE }) };
    }
    return { type: "range", request: rangeRequest(key, { revision: FAR_REVISION }) };
  }

  #key(): ByteString {
    return `${KEY_PREFIX}${this.#random.below(this.#plan.keys)}`;
  }

  #value(part: number): ByteString {
    return `#${this.#caller.recorder.nextId}#${part}`.padEnd(this.#plan.valueBytes, ".");
  }

  #handleOutcome(outcome: Outcome): void {
    if (outcome.type !== "succeeded") return;
    this.#revision = Math.max(this.#revision, outcome.revision);
    const { result } = outcome;
    if (result.type === "range") for (const kv of result.result.kvs) this.#seen.set(kv.key, kv.modRevision);
  }
}

/** Key-value access within a distributed transaction, with the same codecs and namespaces as `Kv`. */

import { encodeWith } from "../../client/kv/codec.ts";
import { LEASE, leaseIdOf, type Scope } from "../../client/kv/conditions.ts";
import { Entry } from "../../client/kv/entry.ts";
import { type Key, type Keys, keyIn, keysIn } from "../../client/kv/key-range.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import type { InFlightCalls } from "../handle-calls.ts";
import { type Locking, lockingOf } from "./locks.ts";
import type { StoreBranch } from "./store-branch.ts";

/** Concurrency control options of `tx.on(kv)`. For a task type or queue, they apply to the submitted IDs. */
export interface TransactionKvOptions {
  /**
   * - `optimistic` (default): takes no locks while the callback runs; the transaction aborts with `CONFLICT` if another
   *   client changes a key that it read
   * - `pessimistic`: locks each key when it is read or written, so other transactions wait
   */
  readonly locking?: "optimistic" | "pessimistic";
  /** With pessimistic locking, the wait for a lock fails with `CONFLICT` after this many ms; default 5 s. */
  readonly lockTimeoutMs?: number;
}

const OPTIONS: Spec<TransactionKvOptions> = {
  locking: is.oneOf("optimistic", "pessimistic"),
  lockTimeoutMs: is.timeout,
};

/** @throws QuorateError `INVALID_ARGUMENT` */
export function checkedLocking(options: TransactionKvOptions, call: string = "tx.on"): Locking | null {
  const { locking = "optimistic", lockTimeoutMs } = checkOptions(call, options, OPTIONS);
  return lockingOf(locking, lockTimeoutMs);
}

/**
 * Reads and writes keys in a distributed transaction. Returned by `tx.on(kv)`.
 *
 * @typeParam In the type of values written.
 * @typeParam Out the type of values read.
 */
export class TransactionKv<In, Out> {
  readonly #branch: Promise<StoreBranch>;
  readonly #scope: Scope<In, Out>;
  readonly #calls: Pick<InFlightCalls, "run">;
  readonly #locking: Locking | null;

  /**
   * @internal Use `tx.on(kv)`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(
    branch: Promise<StoreBranch>,
    scope: Scope<In, Out>,
    calls: Pick<InFlightCalls, "run">,
    options: TransactionKvOptions,
  ) {
    this.#branch = branch;
    this.#scope = scope;
    this.#calls = calls;
    this.#locking = checkedLocking(options);
  }

  /**
   * Returns the current entry, including this transaction's own writes, or null if the key does not exist. Waits while
   * another transaction holds a write lock on the key.
   * @throws QuorateError `CONFLICT` if another client changed a key that was read earlier, or, with pessimistic
   * locking, if the wait exceeds `lockTimeoutMs`
   */
  async get(key: Key): Promise<Entry<Out> | null> {
    const kv = await this.#call((branch) => branch.get(keyIn(this.#scope.prefix, key), this.#locking));
    return kv === null ? null : new Entry(kv, this.#scope);
  }

  /**
   * Reads a range in key order, with the same semantics as `get`.
   * @throws QuorateError `CONFLICT`
   */
  async range(keys: Keys): Promise<readonly Entry<Out>[]> {
    const kvs = await this.#call((branch) => branch.range(keysIn(this.#scope.prefix, keys), this.#locking));
    return kvs.map((kv) => new Entry(kv, this.#scope));
  }

  /**
   * Buffers a write until the commit.
   * @throws QuorateError `CONFLICT`, only with pessimistic locking
   */
  async put(key: Key, value: In, options: { readonly lease?: LeaseId | { readonly id: LeaseId } } = {}): Promise<void> {
    const { lease = 0n } = checkOptions("tx.put", options, LEASE);
    const name = keyIn(this.#scope.prefix, key);
    const encoded = encodeWith(this.#scope.codec, value);
    await this.#call((branch) => branch.write(name, { value: encoded, lease: leaseIdOf(lease) }, this.#locking));
  }

  /**
   * Deletes one key at the commit. To delete a range, read it and delete each key.
   * @throws QuorateError `CONFLICT`, only with pessimistic locking
   */
  async delete(key: Key): Promise<void> {
    await this.#call((branch) => branch.write(keyIn(this.#scope.prefix, key), null, this.#locking));
  }

  #call<T>(operation: (branch: StoreBranch) => Promise<T>): Promise<T> {
    return this.#calls.run(async () => await operation(await this.#branch));
  }
}

/**
 * A counter for many concurrent writers. Each addition goes to one of several shards, which reduces contention. The
 * counter's value is the sum of the shards.
 *
 *     sharded/<name>//<shard>            the shard's value in decimal; shards are numbered from 0
 *     sharded/<name>//writer/<lease>     see `exactly-once-key.ts`
 *
 * Guarantees: each addition is applied exactly once. `get` returns the sum at one revision, which includes every
 * addition that completed before the call.
 *
 * Not guaranteed: an order among additions. `add` does not return the resulting total.
 *
 * Errors: the same as in `counter.ts`.
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions, Store } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { prefixRange, rangeRequest } from "../kv/requests.ts";
import { clusterContext } from "../session/cluster-context.ts";
import type { SessionSource } from "../session/session.ts";
import { SharedState } from "../session/shared-state.ts";
import { parseCounterValue, toBigInt } from "./counter.ts";
import { type CounterBatch, CounterBatcher, updated } from "./counter-batcher.ts";
import { ExactlyOnceKey, type Update, WRITES_BETWEEN_READS } from "./exactly-once-key.ts";

/** Options for `ShardedCounter`. */
export interface ShardedCounterOptions {
  /** The number of keys that this client spreads its additions over. Clients may use different values. Default 16. */
  readonly shards?: number;
}

const DEFAULT_SHARDS = 16;
const MAX_SHARDS = 1_024;

const SHARDED: Spec<ShardedCounterOptions> = { shards: is.integer(1, MAX_SHARDS) };

const writers = new SharedState<ShardWriter>();

/**
 * A counter for many concurrent writers, spread over several keys and summed on read. Each addition is applied exactly
 * once. A client's concurrent additions share a request.
 */
export class ShardedCounter {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #description: string;
  readonly #shards: readonly ExactlyOnceKey[];
  readonly #writer: ShardWriter;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or `shards` is invalid */
  constructor(source: SessionSource, name: string, options: ShardedCounterOptions = {}) {
    const { shards = DEFAULT_SHARDS } = checkOptions("shardedCounter", options, SHARDED);
    this.name = name;
    this.#source = source;
    this.#prefix = namePrefix("sharded", name);
    this.#description = describeNamed("sharded counter", name);
    const writersPrefix = this.#prefix;
    this.#shards = Array.from(
      { length: shards },
      (_, index) => new ExactlyOnceKey(source, writersPrefix, `${index}`, this.#description),
    );
    this.#writer = writers.get(
      source,
      `${this.#prefix}${shards}`,
      () => new ShardWriter(source.store, this.#description),
    );
  }

  async get(options?: ReadOptions): Promise<bigint> {
    options = checkOptions("shardedCounter.get", options, is.READ);
    const { key, rangeEnd } = prefixRange(this.#prefix);
    const { kvs } = await this.#source.store.range(rangeRequest(key, { rangeEnd }), options);
    const parts = kvs.filter((kv) => /^[0-9]+$/.test(kv.key.slice(this.#prefix.length)));
    return parts.reduce((sum, kv) => sum + parseCounterValue(kv.value, this.#description), 0n);
  }

  /** Adds an integer, which may be negative. */
  async add(delta: bigint | number = 1n, options?: CallOptions): Promise<void> {
    options = checkOptions("shardedCounter.add", options, is.CALL);
    const added = toBigInt(delta, this.#description);
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    await this.#writer.add(added, this.#shards, ctx);
  }
}

/** Combines the concurrent additions of one client, whichever handle they use. Each batch goes to a random shard. */
class ShardWriter {
  readonly #store: Store;
  readonly #description: string;
  readonly #batcher: CounterBatcher;
  /** Those of the latest caller's handle. A new handle reads its shard, which costs less than a stale comparison. */
  #shards: readonly ExactlyOnceKey[] = [];
  #busyWrites = 0;

  constructor(store: Store, description: string) {
    this.#store = store;
    this.#description = description;
    this.#batcher = new CounterBatcher(store, description, (batch) => this.#apply(batch));
  }

  async add(amount: bigint, shards: readonly ExactlyOnceKey[], ctx: OperationContext): Promise<void> {
    this.#shards = shards;
    await this.#batcher.update({ add: amount }, ctx, "automatic");
  }

  #apply(batch: CounterBatch): Promise<bigint> {
    const shards = this.#shards;
    const shard = shards[this.#store.random.uint32() % shards.length] as ExactlyOnceKey;
    // A busy client would win every compare-and-swap of a sole shard. Others can commit while it reads.
    if (shards.length === 1 && batch.isConcurrent && ++this.#busyWrites % WRITES_BETWEEN_READS === 0) shard.forget();
    const compute = (value: ByteString | null): Update<bigint> => {
      const before = parseCounterValue(value, this.#description);
      return { value: `${updated(before, batch.update)}`, result: before };
    };
    return shard.updateInContext(compute, batch.ctx, batch);
  }
}

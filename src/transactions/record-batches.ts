/** Group commit for three-phase records: compare-and-set calls made while a write is in flight share the next write. */

import type { CallOptions } from "../client/connection/store.ts";
import { OperationContext } from "../client/context/operation-context.ts";
import type { Clock } from "../environment.ts";
import { currentTrace } from "../shared/tracing/context.ts";
import type { InTrace } from "../shared/tracing/in-trace.ts";
import type { TransactionName } from "./participant.ts";

/** The arguments of `TransactionRecords.replace`. */
export interface Replacement {
  readonly transaction: TransactionName;
  readonly expected: string | null;
  readonly next: string;
}

/**
 * Applies a batch of replacements, each for a different transaction, and returns for each whether its comparison held.
 */
export type WriteBatch = (batch: readonly Replacement[], call: CallOptions) => Promise<readonly boolean[]>;

interface Queued extends Replacement {
  readonly inTrace: InTrace;
  readonly result: PromiseWithResolvers<boolean>;
  readonly timeoutMs: number;
  /** Called when the caller stops waiting. */
  leave: () => void;
}

/**
 * The maximum number of records per request. It is well below etcd's default limit of 128 operations per transaction.
 */
const BATCH_SIZE = 48;
const DEFAULT_TIMEOUT_MS = 10_000;

export class RecordBatches {
  readonly #clock: Clock;
  readonly #write: WriteBatch;
  readonly #queue = new Set<Queued>();
  #freeSlots: number;

  /** @param concurrency the maximum number of writes in flight */
  constructor(clock: Clock, concurrency: number, write: WriteBatch) {
    this.#clock = clock;
    this.#freeSlots = concurrency;
    this.#write = write;
  }

  /** Adds a replacement to the next batch. A caller that times out or cancels does not affect the rest of its batch. */
  async replace(replacement: Replacement, call: CallOptions): Promise<boolean> {
    const { timeoutMs = DEFAULT_TIMEOUT_MS } = call;
    using ctx = new OperationContext(this.#clock, { ...call, timeoutMs });
    ctx.throwIfDone();
    const result = Promise.withResolvers<boolean>();
    const queued: Queued = {
      ...replacement,
      result,
      timeoutMs,
      inTrace: currentTrace(),
      leave: () => void this.#queue.delete(queued),
    };
    this.#queue.add(queued);
    if (this.#freeSlots > 0) void this.#drain();
    try {
      return await ctx.race(result.promise);
    } finally {
      queued.leave();
    }
  }

  async #drain(): Promise<void> {
    this.#freeSlots--;
    for (let batch = this.#take(); batch[0] !== undefined; batch = this.#take()) {
      await batch[0].inTrace(() => this.#send(batch));
    }
    this.#freeSlots++;
  }

  #take(): readonly Queued[] {
    const batch = new Map<TransactionName, Queued>();
    for (const queued of this.#queue) {
      if (batch.size === BATCH_SIZE) break;
      if (batch.has(queued.transaction)) continue;
      batch.set(queued.transaction, queued);
      this.#queue.delete(queued);
    }
    return [...batch.values()];
  }

  async #send(batch: readonly Queued[]): Promise<void> {
    const abandoned = new AbortController();
    let waiting = batch.length;
    let isInFlight = true;
    const leave = (): void => {
      if (--waiting === 0 && isInFlight) abandoned.abort();
    };
    for (const queued of batch) queued.leave = leave;
    try {
      const timeoutMs = Math.max(...batch.map((queued) => queued.timeoutMs));
      const written = await this.#write(batch, { timeoutMs, signal: abandoned.signal });
      for (const [index, { result }] of batch.entries()) result.resolve(written[index] === true);
    } catch (error) {
      for (const { result } of batch) result.reject(error);
    }
    isInFlight = false;
  }
}

/** Splits a list into batches of at most `BATCH_SIZE` items, so that each fits in one request. */
export function* inBatches<T>(items: readonly T[]): Generator<readonly T[]> {
  for (let offset = 0; offset < items.length; offset += BATCH_SIZE) yield items.slice(offset, offset + BATCH_SIZE);
}

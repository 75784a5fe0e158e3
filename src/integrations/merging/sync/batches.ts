/** Divides a link's work into requests that are bounded in items and in bytes. */
import { hasCode } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import { MAX_OPERATIONS } from "../site.ts";
import { Pace } from "./pace.ts";

/** A single item may be larger. */
const BATCH_BYTES = 256 * 1_024;
const FIRST_BYTES = 16 * 1_024;
const CONCURRENT_BATCHES = 4;

export interface Cost {
  readonly operations: number;
  readonly bytes: number;
  /** Set if the next item needs a request, for which this one must not wait. */
  readonly endsBatch?: boolean;
}

export function batchPace(clock: Clock, timeoutMs: number): Pace {
  return new Pace(clock, timeoutMs, FIRST_BYTES, CONCURRENT_BATCHES * BATCH_BYTES);
}

/**
 * Calls `handle` for each batch, a few at a time. Rejects with the first error, without waiting for the other batches.
 * @param passed gets the items in order, once a later attempt should resume behind them. That includes a large item that
 * has timed out alone, which would otherwise hold up the rest for ever.
 */
export async function inBatches<T>(
  pace: Pace,
  items: Iterable<T> | AsyncIterable<T>,
  costOf: (item: T) => Cost,
  handle: (batch: T[]) => Promise<void>,
  passed: (item: T) => void = () => undefined,
): Promise<void> {
  const failure = Promise.withResolvers<never>();
  const run = async (batch: T[], size: number, previous: Promise<void> | undefined): Promise<void> => {
    try {
      if (size > 0) await pace.measure(size, () => handle(batch));
    } catch (error) {
      const isLargeItem = batch.length === 1 && size > FIRST_BYTES;
      if (isLargeItem && previous === undefined && hasCode(error, "TIMEOUT")) batch.forEach(passed);
      throw error;
    }
    await previous;
    batch.forEach(passed);
  };
  const runAll = async (): Promise<void> => {
    const running: Promise<void>[] = [];
    for await (const { batch, size } of batchesOf(items, costOf, pace)) {
      const result = run(batch, size, running.at(-1));
      result.catch(failure.reject);
      running.push(result);
      while (running.length >= pace.limit / BATCH_BYTES) await running.shift();
    }
    await running.at(-1);
  };
  await Promise.race([failure.promise, runAll()]);
}

/** A batch's size is its bytes, or its operations' share of a full batch if that is more. */
export async function* batchesOf<T>(
  items: Iterable<T> | AsyncIterable<T>,
  costOf: (item: T) => Cost,
  pace?: Pace,
): AsyncGenerator<{ readonly batch: T[]; readonly size: number }> {
  let batch: T[] = [];
  let [operations, bytes] = [0, 0];
  const take = (): { batch: T[]; size: number } => {
    const taken = { batch, size: sizeOf(operations, bytes) };
    [batch, operations, bytes] = [[], 0, 0];
    return taken;
  };
  for await (const item of items) {
    const cost = costOf(item);
    const limit = Math.min(pace?.limit ?? BATCH_BYTES, BATCH_BYTES);
    if (batch.length > 0 && sizeOf(operations + cost.operations, bytes + cost.bytes) > limit) yield take();
    batch.push(item);
    operations += cost.operations;
    bytes += cost.bytes;
    if (cost.endsBatch) yield take();
  }
  if (batch.length > 0) yield take();
}

function sizeOf(operations: number, bytes: number): number {
  return Math.max(bytes, Math.ceil((operations * BATCH_BYTES) / MAX_OPERATIONS));
}

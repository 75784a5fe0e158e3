/** Divides a link's work into requests that are bounded in items and in bytes. */
import { MAX_OPERATIONS } from "../site.ts";

/** A single item may be larger. */
const BATCH_BYTES = 256 * 1_024;
const CONCURRENT_BATCHES = 4;

export interface Cost {
  readonly operations: number;
  readonly bytes: number;
}

/** Calls `handle` for each batch, a few at a time. Rejects with the first error, without waiting for the other batches. */
export async function inBatches<T>(
  items: Iterable<T> | AsyncIterable<T>,
  costOf: (item: T) => Cost,
  handle: (batch: T[]) => Promise<void>,
): Promise<void> {
  const batches = batchesOf(items, costOf);
  const work = async (): Promise<void> => {
    for await (const batch of batches) await handle(batch);
  };
  await Promise.all(Array.from({ length: CONCURRENT_BATCHES }, work));
}

export async function* batchesOf<T>(
  items: Iterable<T> | AsyncIterable<T>,
  costOf: (item: T) => Cost,
): AsyncGenerator<T[]> {
  let batch: T[] = [];
  let [operations, bytes] = [0, 0];
  for await (const item of items) {
    const cost = costOf(item);
    if (batch.length > 0 && (operations + cost.operations > MAX_OPERATIONS || bytes + cost.bytes > BATCH_BYTES)) {
      yield batch;
      [batch, operations, bytes] = [[], 0, 0];
    }
    batch.push(item);
    operations += cost.operations;
    bytes += cost.bytes;
  }
  if (batch.length > 0) yield batch;
}

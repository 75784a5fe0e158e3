/**
 * After a batch handler has thrown, each item has a limit on the size of its next batch. The limit is stored whenever the
 * item is released without using an attempt, so that any consumer continues the halving.
 *
 * It is stored as zeros before the attempt count: n zeros are a limit of 2^(n - 1).
 */
export const NO_BATCH_LIMIT: number = Number.POSITIVE_INFINITY;

/** Rounds the limit down to a power of two. */
export function withBatchLimit(count: string, limit: number): string {
  return limit === NO_BATCH_LIMIT ? count : "0".repeat(32 - Math.clz32(limit)) + count;
}

export function batchLimitOf(count: string): number {
  const zeros = /^0+(?=\d)/.exec(count);
  return zeros === null ? NO_BATCH_LIMIT : 2 ** (zeros[0].length - 1);
}

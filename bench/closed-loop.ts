/** Callers that each make one call after another, and the rate and latency that they get within a window of time. */

export interface Calls {
  /** A call that overlaps an end of the window counts in proportion, because batched calls finish together. */
  readonly count: number;
  /** In ms, of the calls that overlap the window. */
  readonly latencies: readonly number[];
}

/**
 * Starts the callers at once, and keeps them all calling until every call that overlaps the window has finished.
 * @param from the start of the window, on the clock of `performance.now()`
 */
export async function callInLoops(
  callers: number,
  from: number,
  windowMs: number,
  call: (caller: number) => Promise<unknown>,
): Promise<Calls> {
  const to = from + windowMs;
  const latencies: number[] = [];
  const pastWindow = new Set<number>();
  let count = 0;
  const loop = async (caller: number): Promise<void> => {
    while (pastWindow.size < callers) {
      const start = performance.now();
      await call(caller);
      const end = performance.now();
      count += Math.max(0, Math.min(end, to) - Math.max(start, from)) / (end - start);
      if (end >= to) pastWindow.add(caller);
      if (end > from && start < to) latencies.push(end - start);
    }
  };
  await Promise.all(Array.from({ length: callers }, (_, caller) => loop(caller)));
  return { count, latencies };
}

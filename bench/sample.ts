/** The throughput and latency of one benchmark run. */
export interface Sample {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export function sample(times: readonly number[], elapsedMs: number): Sample {
  const sorted = times.toSorted((a, b) => a - b);
  const at = (share: number): number => sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? 0;
  return { perSecond: (1_000 * times.length) / elapsedMs, p50Ms: at(0.5), p99Ms: at(0.99) };
}

/** The number of untimed iterations at the start of each loop. */
const UNTIMED_ITERATIONS = 5;

/** Repeats each operation in its own concurrent loop for `seconds`, and returns the throughput and latency. */
export async function measureLoops(loops: readonly (() => Promise<unknown>)[], seconds: number): Promise<Sample> {
  await Promise.all(
    loops.map(async (operation) => {
      for (let n = 0; n < UNTIMED_ITERATIONS; n++) await operation();
    }),
  );
  const times: number[] = [];
  const startedAt = performance.now();
  const end = startedAt + 1_000 * seconds;
  await Promise.all(
    loops.map(async (operation) => {
      while (performance.now() < end) {
        const started = performance.now();
        await operation();
        times.push(performance.now() - started);
      }
    }),
  );
  return sample(times, performance.now() - startedAt);
}

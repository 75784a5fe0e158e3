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

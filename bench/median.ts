/** Returns the median: the mean of the middle two for an even number of values, and 0 for an empty list. */
export function median(times: readonly number[]): number {
  const sorted = times.toSorted((a, b) => a - b);
  const half = sorted.length >> 1;
  const upper = sorted[half] ?? 0;
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[half - 1] ?? 0)) / 2;
}

/** The maximum probability that the true median lies beyond one end of the confidence interval. */
const TAIL = 0.05;
/**
 * The maximum half-width of a median's confidence interval, relative to the median. At this precision, two
 * independently measured medians are likely to be within 15% of each other.
 */
const MAX_ERROR = 0.1;

/**
 * Returns a distribution-free 90% confidence interval for the median, from order statistics. For fewer than five
 * values, returns their range.
 */
export function medianInterval(values: readonly number[]): readonly [number, number] {
  const sorted = values.toSorted((a, b) => a - b);
  let outside = 0;
  // Binomial probabilities that exactly, and at most, `outside` values lie below the true median.
  for (let exactly = 0.5 ** sorted.length, atMost = exactly; ; outside++) {
    exactly *= (sorted.length - outside) / (outside + 1);
    atMost += exactly;
    if (atMost > TAIL) return [sorted[outside] ?? Number.NaN, sorted.at(-1 - outside) ?? Number.NaN];
  }
}

/**
 * Whether the median's confidence interval is narrow enough that a second measurement is likely to agree within 15%.
 */
export function isPrecise(values: readonly number[]): boolean {
  const [low, high] = medianInterval(values);
  return 0.5 ** values.length <= TAIL && high - low <= 2 * MAX_ERROR * median(values);
}

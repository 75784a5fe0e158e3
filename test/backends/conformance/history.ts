/** Checks the lock holds that several processes of one machine recorded. */

/** An interval during which a client's `held` was true. Times are from `monotonicMicros`. */
export interface HoldRecord {
  readonly name: string;
  /** The fencing token as a decimal string, because tokens can exceed 2^53. */
  readonly fence: string;
  readonly from: number;
  readonly to: number;
}

/** The system's monotonic clock, which all processes share. */
export function monotonicMicros(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}

/** Describes each pair of consecutive holds of a lock that overlap, or whose token does not increase. */
export function violations(history: readonly HoldRecord[]): string[] {
  const found: string[] = [];
  const latest = new Map<string, HoldRecord>();
  for (const hold of history.toSorted((a, b) => a.from - b.from)) {
    const previous = latest.get(hold.name);
    latest.set(hold.name, hold);
    if (previous === undefined) continue;
    const pair = JSON.stringify([previous, hold]);
    if (hold.from < previous.to) found.push(`overlap: ${pair}`);
    if (BigInt(hold.fence) <= BigInt(previous.fence)) found.push(`token did not increase: ${pair}`);
  }
  return found;
}

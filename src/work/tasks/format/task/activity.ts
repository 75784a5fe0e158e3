/** The outcomes of a task type over the last hour and day. All its workers add to one key, which has at most 158 buckets. */

import { decodeJson } from "../../../../client/kv/codec.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import type { FailingStep } from "./failing-steps.ts";

export const PERIODS = {
  hour: { bucketMs: 60_000, buckets: 60 },
  day: { bucketMs: 900_000, buckets: 96 },
} as const;

export type Period = keyof typeof PERIODS;
export type Outcomes = [done: number, failed: number, retried: number];

/** Each period has its buckets by number, which is the Unix time divided by `bucketMs`. */
export interface Activity extends Record<Period, Record<string, Outcomes>> {
  /** When the key's lease was granted, in Unix milliseconds. */
  leasedAt: number;
  steps?: readonly FailingStep[] | undefined;
}

/**
 * Leaves out the error texts (`../../legacy/error-texts.ts`), so that each write removes them.
 * @throws QuorateError `MALFORMED`
 */
export function decodeActivity(kv: KeyValue | undefined): Activity {
  const activity = { hour: {}, day: {}, leasedAt: 0, ...(kv && (decodeJson(kv.key, kv.value) as Partial<Activity>)) };
  activity.steps &&= activity.steps.map(({ last: { at, id, step }, ...rest }) => ({ ...rest, last: { at, id, step } }));
  return activity;
}

/** Adds outcomes by minute. Old buckets are dropped by count, so that a worker whose clock is ahead erases nothing else. */
export function addOutcomes(activity: Activity, byMinute: ReadonlyMap<number, Outcomes>): void {
  for (const period of ["hour", "day"] as const) {
    const { bucketMs, buckets } = PERIODS[period];
    for (const [minute, outcomes] of byMinute) {
      const bucket = Math.floor((minute * PERIODS.hour.bucketMs) / bucketMs);
      activity[period][bucket] = sumOf(outcomes, activity[period][bucket]);
    }
    // Integer keys are enumerated in ascending order.
    activity[period] = Object.fromEntries(Object.entries(activity[period]).slice(-buckets - 1));
  }
}

export function sumOf(a: Outcomes, b: Outcomes = [0, 0, 0]): Outcomes {
  return [a[0] + b[0], a[1] + b[1], a[2] + b[2]];
}

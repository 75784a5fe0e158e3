/** Decides which run of a due schedule is submitted, according to its `missed` policy. */
import { allowedFrom, nextRun } from "./bounds.ts";
import { nextTime } from "./calendar.ts";
import type { StoredSchedule } from "./stored-schedule.ts";

/** A run is on time for half the interval to the next run, within these bounds. */
const MIN_GRACE_MS = 1_000;
export const MAX_GRACE_MS = 60_000;
const MAX_CATCH_UP_RUNS = 1_000;

/** What a scheduler does with a due schedule. Times are in Unix milliseconds. */
export interface DueRun {
  /** The due time of the run to submit, or null to submit nothing. */
  readonly at: number | null;
  readonly next: number | null;
  readonly madeUp: number;
}

/** Plans the next step of a schedule whose `next` is not after `now`. */
export function dueRun(stored: StoredSchedule, now: number): DueRun {
  const first = stored.next ?? now;
  if (stored.missed === "all") {
    // Runs of the last minute are not counted, so that only a long outage reaches the limit.
    const madeUp = now - first > MAX_GRACE_MS ? (stored.madeUp ?? 0) + 1 : 0;
    return { at: first, next: nextRun(stored, madeUp >= MAX_CATCH_UP_RUNS ? now : first), madeUp };
  }
  const next = nextTime(stored, now);
  const onTime = runOnTime(stored, first, next, now);
  // With "once", a run that is on time also makes up for the missed ones.
  return { at: onTime ?? (stored.missed === "skip" ? null : first), next: allowedFrom(stored, next), madeUp: 0 };
}

/** Whether a plan passes over a run that was due. */
export function dropsRun(stored: StoredSchedule, { at, next }: DueRun, now: number): boolean {
  if (at === null || at !== stored.next) return true;
  // Runs are at least a second apart, so a punctual scheduler need not evaluate the pattern again.
  return now - at >= MIN_GRACE_MS && nextRun(stored, at) !== next;
}

/** Returns the latest due run from `first` on, unless it is too late. All earlier ones are missed. */
function runOnTime(stored: StoredSchedule, first: number, next: number | null, now: number): number | null {
  // Less than half the interval has passed if the run is closer to now than the next one is.
  const graceMs = Math.min(MAX_GRACE_MS, Math.max(MIN_GRACE_MS, (next ?? Number.POSITIVE_INFINITY) - now));
  let latest: number | null = null;
  // Starting at the grace period keeps the cost independent of the length of the outage.
  let at = now - first <= graceMs ? first : nextRun(stored, now - graceMs);
  for (; at !== null && at <= now; at = nextRun(stored, at)) latest = at;
  return latest;
}

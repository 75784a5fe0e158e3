/** A schedule's start, end, run limit and pause. */
import { badValue, invalidArgument, nested, type Rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { nextTime, type When } from "./calendar.ts";

/** Limits a schedule's occurrences. Times are dates or Unix milliseconds; `list()` returns milliseconds. */
export interface ScheduleBounds {
  /** The earliest due time. It does not shift the occurrences. */
  readonly startAt?: Date | number | undefined;
  /** The latest due time. `missed` decides whether an earlier occurrence is still submitted after it. */
  readonly endAt?: Date | number | undefined;
  /** The most tasks to submit. Dropped occurrences and triggered tasks do not count. */
  readonly maxRuns?: number | undefined;
  /** The number of tasks submitted since the schedule has had bounds. `list()` sets it, and `put()` ignores it. */
  readonly runs?: number;
}

export interface StoredBounds extends ScheduleBounds {
  readonly startAt?: number | undefined;
  readonly endAt?: number | undefined;
  readonly runs: number;
}

/** A symbol, because a schedule of an earlier release can hold the application's data under any name. */
export const BOUNDS: unique symbol = Symbol("bounds");

/** When the schedule was paused, in Unix milliseconds. */
export const PAUSED_AT: unique symbol = Symbol("pausedAt");

export type Bounded = When & {
  readonly [BOUNDS]?: StoredBounds | undefined;
  readonly [PAUSED_AT]?: number | undefined;
};

const CALL = "schedules.put";
/** 1973 and 3000. A time outside them is in another unit, or is a duration. */
const MIN_TIME_MS = 1e11;
const MAX_TIME_MS = 32_503_680_000_000;

/** `checkBounds` checks the times. */
export const boundsOption: Rule = nested<ScheduleBounds>({
  startAt: is.anything,
  endAt: is.anything,
  maxRuns: is.integer(1),
  runs: is.anything,
});

/**
 * Returns undefined if no bound is set.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function checkBounds(given: ScheduleBounds): StoredBounds | undefined {
  const [startAt, endAt] = [checkTime(given.startAt, "startAt"), checkTime(given.endAt, "endAt")];
  if (startAt !== undefined && endAt !== undefined && endAt < startAt) {
    throw invalidArgument(`${CALL}: bounds.endAt is ${endAt}, before startAt ${startAt}; give a later end`);
  }
  const { maxRuns } = given;
  return (startAt ?? endAt ?? maxRuns) === undefined ? undefined : { startAt, endAt, maxRuns, runs: 0 };
}

function checkTime(value: unknown, name: string): number | undefined {
  if (value === undefined) return undefined;
  const ms = Object.prototype.toString.call(value) === "[object Date]" ? Number(value) : value;
  if (typeof ms === "number" && ms >= MIN_TIME_MS && ms < MAX_TIME_MS) return Math.floor(ms);
  throw badValue(value, CALL, `bounds.${name}`, "give a Date or Unix milliseconds, in the years 1974 to 2999");
}

/** Returns the first run after `afterMs` that the bounds allow, or null. */
export function nextRun(schedule: Bounded, afterMs: number): number | null {
  return allowedFrom(schedule, nextTime(schedule, afterMs));
}

/** Returns the first run that the bounds allow, from the occurrence `at` on, or null. */
export function allowedFrom(schedule: Bounded, at: number | null): number | null {
  if (schedule[PAUSED_AT] !== undefined) return null;
  const bounds = schedule[BOUNDS];
  if (bounds === undefined || at === null) return at;
  const { startAt = at, endAt = Number.POSITIVE_INFINITY, maxRuns = Number.POSITIVE_INFINITY, runs } = bounds;
  const first = at < startAt ? nextTime(schedule, startAt - 1) : at;
  return first === null || first > endAt || runs >= maxRuns ? null : first;
}

/** Counts a submitted task, and ends the schedule if that was its last. */
export function countRun<T extends Bounded & { readonly next: number | null }>(schedule: T): T {
  const bounds = schedule[BOUNDS];
  if (bounds === undefined) return schedule;
  const counted = { ...schedule, [BOUNDS]: { ...bounds, runs: bounds.runs + 1 } };
  return { ...counted, next: allowedFrom(counted, schedule.next) };
}

/** The definition of a schedule, and its stored form at `schedule//s/<name>`. */

import { isSerialized, withTypes } from "../../client/codec/serialize.ts";
import type { TypeNote } from "../../client/codec/type-note.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { decodeJson } from "../../client/kv/codec.ts";
import { malformed } from "../../client/kv/errors.ts";
import { keyPart, textOfPart } from "../../client/kv/names.ts";
import { murmur53 } from "../../client/placement/murmur3.ts";
import type { Rule } from "../../shared/arguments/check.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import type { TaskLabels } from "../tasks/format/task/labels.ts";
import { encodeJson } from "../tasks/format/task/record.ts";
import { SUBMIT, type SubmitOptions } from "../tasks/store/options/options.ts";
import { allowedFrom, BOUNDS, type Bounded, PAUSED_AT, type ScheduleBounds, type StoredBounds } from "./bounds.ts";
import type { When } from "./calendar.ts";

/** Policy for runs missed while no scheduler ran: skip them, submit one task, or submit one each (up to 1000). */
export type Missed = "skip" | "once" | "all";

/** Policy for a run that is due while an earlier task of its schedule is unfinished: submit it anyway, or drop it. */
export type Overlap = "allow" | "skip";

/** The definition of a schedule, for `Schedules.put`. */
export type ScheduleOptions = When & {
  /** Name of the task type to submit. */
  readonly task: string;
  readonly input?: unknown;
  /** How to handle missed runs; default `"once"`. */
  readonly missed?: Missed;
  /**
   * With `"skip"`, no task is submitted while an earlier one is waiting, running or being retried; default `"allow"`.
   * This takes precedence over `missed`, so `"all"` catches up only as long as each task finishes before the next is
   * submitted. Triggered tasks count too. A failed task that you retry after a later one was submitted does not count.
   */
  readonly overlap?: Overlap;
  /** The key to which the task type's `perKey` limits apply. */
  readonly key?: string;
  /** The labels of the tasks. */
  readonly labels?: TaskLabels;
  /** Priority of the tasks, from 0 (highest) to 9; default 5. */
  readonly priority?: number;
  /** A start, an end and a run limit; default: none. */
  readonly bounds?: ScheduleBounds;
};

/** A stored schedule. `next` is its next run in Unix milliseconds, or null if there is none. */
export type Schedule = ScheduleOptions & {
  readonly name: string;
  readonly next: number | null;
  /** Set while the schedule is paused, in Unix milliseconds. `next` is then null. */
  readonly pausedAt?: number;
};

/** A schedule's stored JSON. A scheduler copies the fields that it does not know when it advances the schedule. */
export type StoredSchedule = ScheduleOptions & {
  readonly [BOUNDS]?: StoredBounds | undefined;
  readonly [PAUSED_AT]?: number | undefined;
  readonly next: number | null;
  /** The number of consecutive missed runs that have been caught up. */
  readonly madeUp?: number;
  readonly unfinishedFrom?: RunPosition | undefined;
  /** When the `missed` and the `overlap` policy last dropped a run, in Unix milliseconds. */
  readonly droppedAt?: { readonly late?: number; readonly overlap?: number } | undefined;
};

/** A due time in the runs of one task type. The schedule's earlier runs are known to be finished; see `overlap.ts`. */
export interface RunPosition {
  readonly task: string;
  readonly at: number;
}

export const PREFIX = "schedule//s/";

export function keyOf(name: string): ByteString {
  return `${PREFIX}${keyPart(name, "a schedule's name")}`;
}

export function nameOf(key: ByteString): string {
  return textOfPart(key.slice(PREFIX.length));
}

/** Returns the stored form of a definition that replaces `before`. `first` is its first occurrence after now. */
export function replacement(
  before: StoredSchedule | null,
  options: ScheduleOptions & Bounded,
  first: number | null,
): StoredSchedule {
  const bounds = options[BOUNDS] && { ...options[BOUNDS], runs: before?.[BOUNDS]?.runs ?? 0 };
  const stored = {
    ...withProgress(before, options, first),
    [BOUNDS]: bounds,
    [PAUSED_AT]: (before ?? options)[PAUSED_AT],
  };
  return { ...stored, next: allowedFrom(stored, stored.next) };
}

function withProgress(before: StoredSchedule | null, options: ScheduleOptions, first: number | null): StoredSchedule {
  const { missed = "once" } = options;
  const unfinishedFrom = before !== null && options.overlap === "skip" ? positionOf(before) : undefined;
  if (before === null || before.next === null || describeTiming(before) !== describeTiming(options))
    return { ...options, missed, next: first, madeUp: 0, unfinishedFrom };
  // Cap the stored due time by the local clock, because a client whose clock was ahead may have written it.
  const next = Math.min(before.next, first ?? Number.POSITIVE_INFINITY);
  return { ...options, missed, next, madeUp: before.madeUp ?? 0, unfinishedFrom, droppedAt: before.droppedAt };
}

/** Returns the position from which the schedule's runs may be unfinished. */
export function positionOf({ task, unfinishedFrom }: StoredSchedule): RunPosition {
  return unfinishedFrom ?? { task, at: 0 };
}

/** Returns the options that the schedule gives to its tasks. */
export function submitOptionsOf({
  key,
  priority,
  labels,
}: ScheduleOptions): Pick<SubmitOptions, "key" | "priority" | "labels"> {
  // Earlier releases stored unknown fields, so these names may hold the application's own data.
  return {
    ...(isTaskKey(key) ? { key } : {}),
    ...(isPriority(priority) ? { priority } : {}),
    ...(isLabels(labels) ? { labels } : {}),
  };
}

export function isTaskKey(value: unknown): value is string {
  return typeof value === "string" && accepts(SUBMIT.key, value);
}

export function isPriority(value: unknown): value is number {
  // The rule alone would convert a decimal string, and warn that it did.
  return typeof value === "number" && accepts(SUBMIT.priority, value);
}

function isLabels(value: unknown): value is TaskLabels {
  return value !== undefined && accepts(SUBMIT.labels, value);
}

function accepts(check: Rule, value: unknown): boolean {
  try {
    const checked = check(value, "schedule", "option");
    // An object is copied.
    return checked === value || typeof value === "object";
  } catch {
    return false;
  }
}

function describeTiming(when: When): string {
  return when.cron === undefined ? `every ${when.everyMs}` : `${when.cron} in ${when.timeZone ?? "UTC"}`;
}

/** The stored form of a schedule that has bounds or is paused. */
interface BoundedFormat {
  readonly format: 2;
  readonly task?: undefined;
  readonly bounds: StoredBounds | Pause;
  readonly schedule: StoredSchedule;
}

/** Takes the place of a paused schedule's bounds. This is the stored form of a pause, which 0.11 reads too. */
interface Pause {
  readonly maxRuns: 0;
  readonly runs: number;
  readonly pausedAt: number;
  readonly bounds: StoredBounds | undefined;
}

/**
 * The note of the input is a field, because every run rewrites the schedule. In data of 0.10, the field can belong to
 * another input, which the checksum reveals.
 */
const TYPES = "$quorate.types";

interface InputTypes {
  readonly [TYPES]?: { readonly note: TypeNote; readonly checksum: number } | undefined;
}

function checksumOf(json: string): number {
  return murmur53(byteStringOfText(json), 0);
}

export function encodeSchedule(given: StoredSchedule): ByteString {
  const { input, [BOUNDS]: own, [PAUSED_AT]: pausedAt } = given;
  const bounds =
    pausedAt === undefined ? own : ({ maxRuns: 0, runs: own?.runs ?? 0, pausedAt, bounds: own } satisfies Pause);
  const isTyped = isSerialized(input) && input.types.length > 0;
  const schedule = { ...given, [TYPES]: isTyped ? { note: input.types, checksum: checksumOf(input.json) } : undefined };
  return encodeJson(bounds === undefined ? schedule : ({ format: 2, bounds, schedule } satisfies BoundedFormat));
}

function boundsOf(stored: StoredBounds | Pause): Pick<StoredSchedule, typeof BOUNDS | typeof PAUSED_AT> {
  return "pausedAt" in stored ? { [BOUNDS]: stored.bounds, [PAUSED_AT]: stored.pausedAt } : { [BOUNDS]: stored };
}

/** A schedule of an earlier release can have the application's own data under any name. */
export function isPaused({ next, pausedAt }: Pick<Schedule, "next" | "pausedAt">): boolean {
  return next === null && typeof pausedAt === "number";
}

/** Returns null if the record is malformed. */
export function tryDecodeSchedule(kv: KeyValue): StoredSchedule | null {
  try {
    return decodeSchedule(kv);
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return null;
  }
}

/** @throws QuorateError `MALFORMED` */
export function decodeSchedule(kv: KeyValue): StoredSchedule {
  const json = decodeJson(kv.key, kv.value) as StoredSchedule | BoundedFormat | null;
  const isBounded =
    json !== null && json.task === undefined && json.format === 2 && typeof json.bounds?.runs === "number";
  const stored = isBounded ? { ...json.schedule, ...boundsOf(json.bounds) } : json;
  if (typeof stored?.task !== "string") throw malformed(`the schedule at ${kv.key}`);
  if (!(TYPES in stored)) return stored;
  const { [TYPES]: types, ...schedule } = stored as StoredSchedule & InputTypes;
  const isCurrent = types?.checksum === checksumOf(JSON.stringify(schedule.input ?? null));
  return isCurrent ? { ...schedule, input: withTypes(schedule.input, types.note) } : schedule;
}

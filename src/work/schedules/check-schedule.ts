/** Validates the options of `schedules.put`. */
import {
  badValue,
  checkOptions,
  invalidArgument,
  MISPLACED,
  type Rule,
  required,
  type Spec,
} from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { SUBMIT } from "../tasks/store/options/options.ts";
import { rejectUnique } from "../tasks/store/options/unique-options.ts";
import { BOUNDS, boundsOption, checkBounds, PAUSED_AT, type ScheduleBounds } from "./bounds.ts";
import { isPaused, type Schedule } from "./stored-schedule.ts";

const CALL = "schedules.put";

/** The runtime accepts some abbreviations, and picks one of their meanings: "BST" is Bangladesh. */
const timeZone: Rule = (value, call, name) => {
  const zone = is.nonEmptyText(value, call, name) as string;
  if (!/^[a-z]{3}t?$/i.test(zone) || /^(?:UTC|GMT)$/i.test(zone)) return value;
  const remedy = 'an abbreviation can mean several zones, so give an IANA name such as "Europe/London", or "UTC"';
  throw badValue(value, call, name, remedy);
};

const USE_BOUNDS = "use bounds: { startAt, endAt, maxRuns }";
const USE_PAUSE = "call schedules.pause(name) or schedules.resume(name)";

const SCHEDULE: Spec<Record<string, unknown>> = {
  cron: is.nonEmptyText,
  timeZone,
  everyMs: is.number(1_000, Number.MAX_SAFE_INTEGER),
  task: required(is.nameOf("task")),
  // Checked with the task type's codec; see `schedule-input.ts`.
  input: is.anything,
  missed: is.oneOf("skip", "once", "all"),
  overlap: is.oneOf("allow", "skip"),
  key: SUBMIT.key,
  labels: SUBMIT.labels,
  priority: SUBMIT.priority,
  bounds: boundsOption,
  // Accept `name` and `next`, so that a schedule returned by `list()` can be passed to `put` again.
  name: is.anything,
  next: is.anything,
  [MISPLACED]: {
    ...Object.fromEntries(
      ["startat", "startdate", "endat", "enddate", "limit", "maxruns"].map((key) => [key, USE_BOUNDS]),
    ),
    ...Object.fromEntries(["paused", "pausedat", "enabled", "disabled"].map((key) => [key, USE_PAUSE])),
    debounce: 'each occurrence is a task with its own ID; use overlap: "skip", or submit from its handler',
    whenended: "set it in the task type's workers",
  },
};

/** A field that `put` rejects, but that `list()` can return, because an earlier release has stored it. */
interface OldField {
  readonly key: string;
  readonly value: unknown;
  readonly error: unknown;
}

interface Checked<T> {
  /** The options, with the old fields. */
  readonly options: T;
  /** Empty unless the options have the `name` and `next` of a listed schedule. Pass them to `rejectChanged`. */
  readonly oldFields: readonly OldField[];
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function checkSchedule<T extends object>(given: T): Checked<T> {
  const listed = Object(given) as Schedule;
  const { name, next } = listed;
  if (typeof name === "string" && isPaused(listed)) {
    // The pause applies only if the schedule is being restored, or copied from another store.
    const { pausedAt, ...definition } = listed;
    const checked = checkSchedule(definition as T);
    return { ...checked, options: { ...checked.options, [PAUSED_AT]: pausedAt } };
  }
  const oldFields = typeof name === "string" && next !== undefined ? oldFieldsOf(given) : [];
  const unset = Object.fromEntries(oldFields.map(({ key }) => [key, undefined]));
  const { bounds, ...options } = checkFields(oldFields.length === 0 ? given : { ...given, ...unset });
  if ("cron" in options === "everyMs" in options)
    throw invalidArgument(`${CALL}: give exactly one of cron and everyMs`);
  const old = Object.fromEntries(oldFields.map(({ key, value }) => [key, value]));
  const bounded = bounds !== undefined && { [BOUNDS]: checkBounds(bounds as ScheduleBounds) };
  return { options: { ...old, ...options, ...bounded } as T, oldFields };
}

function checkFields(given: object): Record<string, unknown> {
  rejectUnique(CALL, given, "in a schedule");
  const options = checkOptions(CALL, given as Record<string, unknown>, SCHEDULE);
  if ("everyMs" in options && "timeZone" in options && !("cron" in options))
    throw invalidArgument(`${CALL}: timeZone has no effect with everyMs: leave it out, or use cron for local times`);
  return options;
}

function oldFieldsOf(listed: object): OldField[] {
  const { task, everyMs } = listed as Record<string, unknown>;
  checkFields({ task, everyMs });
  return Object.entries(listed).flatMap(([key, value]) => {
    try {
      checkFields({ task, everyMs, [key]: value });
      return [];
    } catch (error) {
      if (["cron", "missed"].includes(key)) throw error;
      return [{ key, value, error }];
    }
  });
}

/**
 * Rejects an old field that the caller has added to a listed schedule, or has changed.
 * @param stored null if the schedule is being restored, or copied from another store
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function rejectChanged(oldFields: readonly OldField[], stored: object | null): void {
  if (stored === null) return;
  for (const { key, value, error } of oldFields) {
    if (JSON.stringify(value) !== JSON.stringify(Reflect.get(stored, key))) throw error;
  }
}

/**
 * An entity's alarms, and the wake-up tasks that run them if no call comes first. A task is never cancelled: it runs whatever
 * is due at its time, and submits the next one. So a deadline that moves with each call costs one task for each period.
 */
import { assert } from "../../errors.ts";
import type { Alarm, EntityRecord } from "./record.ts";

const HOUR_MS = 3_600_000;
/** Forgetting a later wake-up costs at most one more task. */
const MAX_LISTED_WAKES = 16;
const MAX_FAILURE_LENGTH = 500;

export interface Wake {
  readonly at: number;
  /** Its time is a whole hour, so that earlier alarms and later lives of the key can share its task. */
  readonly isDistant: boolean;
}

export function withoutAlarm(alarms: readonly Alarm[], name: string, id: string): readonly Alarm[] {
  const at = alarms.findIndex((alarm) => alarm.name === name && alarm.id === id);
  return at < 0 ? alarms : alarms.toSpliced(at, 1);
}

/** Replaces the alarm with the same name and ID. */
export function withAlarm(alarms: readonly Alarm[], alarm: Alarm): readonly Alarm[] {
  const { name, id, at, args } = alarm;
  if (alarms.some((each) => each.at === at && each.name === name && each.id === id && each.args === args))
    return alarms;
  const others = withoutAlarm(alarms, name, id);
  return others.toSpliced(others.findLastIndex((each) => each.at <= at) + 1, 0, alarm);
}

export function dueAlarm(record: EntityRecord | null, now: number): Alarm | undefined {
  const first = record?.alarms[0];
  return first !== undefined && first.at <= now ? first : undefined;
}

/** Forgets the wake-ups up to `at`. */
export function afterWake(record: EntityRecord, at: number): EntityRecord {
  const wakes = record.wakes.filter((time) => time > at);
  return wakes.length === record.wakes.length ? record : { ...record, wakes };
}

/** Notes why the first alarm has failed. The same failure changes nothing, so that retries do not write. */
export function withFailure(record: EntityRecord, reason: string): EntityRecord {
  const [first, ...others] = record.alarms;
  assert(first !== undefined, "an entity without alarms has a failed alarm");
  const failure = reason.length > MAX_FAILURE_LENGTH ? `${reason.slice(0, MAX_FAILURE_LENGTH)}… (cut)` : reason;
  return first.failure === failure ? record : { ...record, alarms: [{ ...first, failure }, ...others] };
}

/** Returns the record to store, and the wake-up to submit with it unless one is early enough. */
export function planWake(record: EntityRecord): { readonly record: EntityRecord; readonly wake: Wake | null } {
  const { now } = record;
  // A task that is so late may have been cancelled.
  record = afterWake(record, now - HOUR_MS);
  const [first] = record.alarms;
  if (first === undefined || first.failure !== undefined) return { record, wake: null };
  const due = Math.max(first.at, now);
  if (record.wakes.some((time) => time <= due)) return { record, wake: null };
  const isDistant = due > now + 2 * HOUR_MS;
  const at = isDistant ? due - (due % HOUR_MS) : due;
  return { record: { ...record, wakes: [at, ...record.wakes].slice(0, MAX_LISTED_WAKES) }, wake: { at, isDistant } };
}

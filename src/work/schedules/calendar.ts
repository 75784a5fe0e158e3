/**
 * Computes when a schedule is due. Cron patterns are evaluated by croner, which handles time zones and daylight saving
 * time. A pattern has five fields, or six with seconds, or is a shorthand such as `@hourly` or `@daily`.
 *
 * Daylight saving follows Vixie cron: a pattern without `*` in its time fields names fixed times. Such a time runs once when the
 * clock repeats it, and right after the change when the clock skips it.
 */
import { Cron } from "croner";
import { isError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";

/** The timing of a schedule: a cron pattern with a time zone (default UTC), or an interval in ms. */
export type When =
  { readonly cron: string; readonly timeZone?: string } | { readonly everyMs: number; readonly cron?: undefined };

/**
 * Returns the first run after `afterMs`, in Unix milliseconds, or null if there is none.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function nextTime(when: When, afterMs: number): number | null {
  if (when.cron === undefined) {
    const { everyMs } = when;
    if (!(everyMs >= 1_000)) throw invalidArgument(`everyMs is ${String(everyMs)}: use 1000 ms or more`);
    const count = Math.floor(afterMs / everyMs) + 1;
    // With a fractional interval, rounding can give `afterMs` itself, and the schedule would never advance.
    return (count * everyMs > afterMs ? count : count + 1) * everyMs;
  }
  const { cron, timeZone = "UTC" } = when;
  try {
    const options = { timezone: timeZone, paused: true, fixedTimeRule: "no-wildcard" } as const;
    return new Cron(expandSteppedRanges(cron), options).nextRun(new Date(afterMs))?.getTime() ?? null;
  } catch (error) {
    const reason = isError(error) ? error.message : String(error);
    throw invalidArgument(`invalid schedule ${JSON.stringify(cron)} in ${JSON.stringify(timeZone)}: ${reason}`);
  }
}

/**
 * Refuses `?` outside the two day fields. croner reads it as `*`, but it is the sign of Amazon's order of six fields, which
 * starts with the minute. Only new patterns are checked, so that stored schedules keep running.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function checkNewPattern(cron: string): void {
  const fields = cron.trim().split(/\s+/);
  const dayFields = fields.length > 5 ? [3, 5] : [2, 4];
  if (fields.every((field, index) => !field.includes("?") || dayFields.includes(index))) return;
  throw invalidArgument(
    `invalid schedule ${JSON.stringify(cron)}: "?" is allowed only as the day of the month or week, and six fields start with the second. ` +
      'If this is a pattern of Amazon EventBridge, remove its last field, the year, and give weekdays by name; otherwise write "*"',
  );
}

/**
 * Rewrites a stepped range in the time fields as a list, such as `2-14/6` as `2,8,14`. Otherwise croner would treat it
 * as an interval, and would not apply the daylight saving rule for fixed times. Invalid ranges are left for croner to
 * reject.
 */
function expandSteppedRanges(cron: string): string {
  const fields = cron.trim().split(/\s+/);
  const timeFields = fields.length > 5 ? 3 : 2;
  return fields
    .map((field, index) => (index < timeFields ? field.replace(/[^,]+/g, expandSteppedRange) : field))
    .join(" ");
}

function expandSteppedRange(item: string): string {
  const [, from = 0, to = 0, step = 0] = /^(\d\d?)-(\d\d?)\/(\d\d?)$/.exec(item)?.map(Number) ?? [];
  if (step === 0 || from + step > to) return item;
  return Array.from({ length: Math.floor((to - from) / step) + 1 }, (_, index) => from + index * step).join(",");
}

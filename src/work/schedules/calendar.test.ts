import assert from "node:assert/strict";
import { test } from "node:test";
import { nextTime } from "./calendar.ts";

/** The local times at which a pattern fires on one local day. */
function timesOn(day: string, timeZone: string, cron: string): string {
  const local = new Intl.DateTimeFormat("sv", { timeZone, dateStyle: "short", timeStyle: "short" });
  const times: string[] = [];
  for (let at = Date.parse(day) - 86_400_000; at < Date.parse(day) + 2 * 86_400_000;) {
    const next = nextTime({ cron, timeZone }, at) ?? 0;
    assert.ok(next > at);
    assert.equal(nextTime({ cron, timeZone }, Math.floor((at + next) / 2)), next);
    at = next;
    if (local.format(at).startsWith(day)) times.push(local.format(at).slice(-5));
  }
  return times.join(" ");
}

for (const [day, zone, cron, expected] of [
  ["2027-03-28", "Europe/Berlin", "30 2,14 * * *", "03:00 14:30"],
  ["2027-10-31", "Europe/Berlin", "30 2,14 * * *", "02:30 14:30"],
  ["2027-03-28", "Europe/Berlin", "30 2-14/6 * * *", "03:00 08:30 14:30"],
  ["2027-10-31", "Europe/Berlin", "0 0-40/20 2 * * *", "02:00 02:20 02:40"],
  ["2027-03-28", "Europe/Berlin", "15,45 2 * * *", "03:00"],
  ["2027-03-14", "America/New_York", "30 1-3 * * *", "01:30 03:00 03:30"],
  ["2027-11-07", "America/New_York", "30 1-3 * * *", "01:30 02:30 03:30"],
  ["2027-10-03", "Australia/Lord_Howe", "15 2,14 * * *", "02:30 14:15"],
  ["2027-04-04", "Australia/Lord_Howe", "45 1,13 * * *", "01:45 13:45"],
  ["2026-09-06", "America/Santiago", "0 0,12 * * *", "01:00 12:00"],
  ["2027-10-31", "Europe/Berlin", "*/30 2 * * *", "02:00 02:30 02:00 02:30"],
] as const) {
  test(`"${cron}" fires at ${expected} when the clock changes on ${day} in ${zone}`, () => {
    assert.equal(timesOn(day, zone, cron), expected);
  });
}

test("invalid stepped ranges are rejected", () => {
  for (const cron of ["0 2-26/12 * * *", "0 9-2/2 * * *", "0-30/0 2 * * *"]) {
    assert.throws(() => nextTime({ cron }, 0), { code: "INVALID_ARGUMENT" });
  }
});

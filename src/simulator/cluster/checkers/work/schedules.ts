/**
 * Checks that each occurrence of a schedule fires once. From the first occurrence to the last one that fired, none is
 * skipped, however late it was, and each has one task. The `tasks` checker verifies that those tasks end only once.
 */
import type { WorkChecker } from "../../work/history.ts";
import { EVERY, TICK } from "../../work/schedule-operations.ts";
import { violation } from "../describe.ts";
import { taskHistories } from "./task-records.ts";

const NAME = "each occurrence fires once";

export const schedules: WorkChecker = {
  name: NAME,
  source: "work/schedules/scheduler.ts; Kubernetes CronJob limitations",
  check({ schedules: puts }, reference) {
    const times = [...taskHistories(reference).values()]
      .filter(({ type, id }) => type === TICK && id.startsWith(`${EVERY}@`))
      .map(({ id }) => Number(id.slice(EVERY.length + 1)))
      .sort((a, b) => a - b);
    // Skip the check if the outcome of a put is not known, because that put may have restarted the schedule at any
    // time.
    if (puts.length === 0 || puts.some(({ outcome }) => outcome === "unknown" || outcome === "in flight")) return null;
    const first = Math.max(...puts.map((put) => put.first ?? 0));
    const [{ everyMs }] = puts as [(typeof puts)[number]];
    const fired = times.filter((time) => time >= first);
    for (const [at, time] of fired.entries()) {
      const due = first + at * everyMs;
      if (time === due) continue;
      return violation(NAME, `${EVERY} fired at ${time} instead of ${due}`, times.map(String));
    }
    return null;
  },
};

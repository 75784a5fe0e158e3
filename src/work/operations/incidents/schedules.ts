/** Finds the schedules whose next run is more than a minute in the past. A paused or ended schedule has no next run. */

import { scanSchedules } from "../../schedules/lateness.ts";
import type { Operator } from "../operator.ts";
import { amount, type Result, wholeSeconds } from "./result.ts";

const OVERDUE_MS = 60_000;

export async function checkSchedules({ q: { store }, call }: Operator): Promise<Result> {
  const now = store.clock.wallClock();
  let [count, oldest, unknown] = [0, { name: "", next: now }, null as string | null];
  try {
    for await (const page of scanSchedules(store, call)) {
      for (const [name, { next }] of page) {
        if (next === null || now - next < OVERDUE_MS) continue;
        count++;
        if (next < oldest.next) oldest = { name, next };
      }
    }
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    unknown = "there are too many to read them all";
  }
  if (count === 0) return { findings: [], unknown };
  const others = count > 1 ? `, and ${amount(count - 1, "other schedule")} by over a minute` : "";
  const finding = {
    subject: `Schedule ${oldest.name}`,
    kind: "overdue",
    problem: `is overdue by ${wholeSeconds(now - oldest.next)}${others}`,
    count,
    cause: "no scheduler is running, or the schedulers cannot submit the task",
    remedy:
      "Start a scheduler with q.schedules.run() or quorate worker --schedules. If one is running, look for QUORATE_SCHEDULE_SUSPENDED in its log.",
  } as const;
  return { findings: [finding], unknown };
}

/** Checks that a schedule with `overlap: "skip"` never has two unfinished tasks, whether they were due or triggered. */
import { NO_OVERLAP, type WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { taskHistories } from "./task-records.ts";

const NAME = "scheduled tasks do not overlap";

export const overlap: WorkChecker = {
  name: NAME,
  source: "work/schedules/overlap.ts; Kubernetes CronJob, concurrencyPolicy",
  check(_, reference) {
    const tasks = [...taskHistories(reference).values()].filter(({ id }) => id.startsWith(`${NO_OVERLAP}@`));
    for (const [at, { id, records }] of tasks.entries()) {
      const [before, createdAt] = [tasks[at - 1], records[0]?.revision ?? 0];
      if (before === undefined) continue;
      if (before.records.some(({ state, revision }) => state !== "open" && revision < createdAt)) continue;
      return violation(NAME, `the task ${id} was submitted at ${createdAt}, when ${before.id} was unfinished`);
    }
    return null;
  },
};

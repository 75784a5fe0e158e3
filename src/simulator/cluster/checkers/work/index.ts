/** Checkers for queues, tasks and schedules. Like the other checkers, each is a pure function in its own file. */
import type { Coverage } from "../../coverage.ts";
import type { ReferenceHistory } from "../../history.ts";
import { NO_OVERLAP, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { admission } from "./admission.ts";
import { attempts } from "./attempts.ts";
import { checkpoints } from "./checkpoints.ts";
import { debounce } from "./debounce.ts";
import { deduplication } from "./deduplication.ts";
import { holders } from "./holders.ts";
import { keyOrder } from "./key-order.ts";
import { messages } from "./messages.ts";
import { oneHolder } from "./one-holder.ts";
import { overlap } from "./overlap.ts";
import { purges } from "./purges.ts";
import { schedules } from "./schedules.ts";
import { purgedTasks, taskHistories } from "./task-records.ts";
import { tasks } from "./tasks.ts";
import { transactionalSubmissions } from "./transactional-submissions.ts";

/** The checkers of `work/feature-operations.ts`, which also apply to workflows. */
export const featureCheckers: readonly WorkChecker[] = [debounce, purges, overlap, transactionalSubmissions];

export const workCheckers: readonly WorkChecker[] = [
  ...featureCheckers,
  messages,
  holders,
  oneHolder,
  keyOrder,
  deduplication,
  attempts,
  tasks,
  admission,
  checkpoints,
  schedules,
];

/** Counts what `featureCheckers` had to check. */
export function countFeatures(history: WorkHistory, reference: ReferenceHistory, coverage: Coverage): void {
  const ids = history.debounced.flatMap(({ id }) => id ?? []);
  coverage.track("tasks: debounced input replaced", () => ids.length - new Set(ids).size);
  for (const { wasOpen } of purgedTasks(reference)) coverage.hit(`tasks: purged ${wasOpen ? "open" : "finished"}`);
  const histories = taskHistories(reference);
  coverage.track(
    "tasks: cancelled after failure",
    () => [...histories.values()].filter(({ records }) => records.length > 2).length,
  );
  const scheduled = [...histories.values()].filter(({ id }) => id.startsWith(`${NO_OVERLAP}@`));
  coverage.track("tasks: scheduled without overlap", () => scheduled.length);
  for (const { type, id, outcome } of history.transactional) {
    const doubt = outcome === "acknowledged" || outcome === "refused" ? "" : " unreported";
    coverage.hit(`tasks: transaction ${histories.has(`${type} ${id}`) ? "committed" : "aborted"}${doubt}`);
  }
}

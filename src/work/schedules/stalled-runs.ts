/** Warns when `overlap: "skip"` drops a schedule's runs because of a task that may never finish. */
import type { Clock } from "../../environment.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { TaskType } from "../tasks/tasks.ts";
import { nextTime, type When } from "./calendar.ts";
import type { UnfinishedRun } from "./overlap.ts";

/** The age from which a task is checked, which gives workers time to start, and the interval between checks. */
const CHECK_MS = 10_000;
/** A task whose type has workers is reported once it is this old and has caused `MANY_RUNS` runs to be dropped. */
const LONG_MS = 600_000;
const MANY_RUNS = 3;
const MAX_TRACKED = 10_000;
const CODE = "QUORATE_SCHEDULE_BLOCKED";

export class StalledRuns {
  readonly #clock: Clock;
  /** By schedule name: the task that was checked last, and when to check it again, on the monotonic clock. */
  readonly #checks = new Map<string, { readonly id: string; dueAt: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call it when a run is dropped because of `run`, a task of `type`. Never rejects. */
  async skipped(name: string, when: When, run: UnfinishedRun, type: TaskType<unknown, unknown>): Promise<void> {
    const [wall, now] = [this.#clock.wallClock(), this.#clock.now()];
    const last = this.#checks.get(name);
    if (wall - run.dueAt < CHECK_MS || (last?.id === run.id && now < last.dueAt)) return;
    if (last === undefined && this.#checks.size >= MAX_TRACKED) this.#checks.clear();
    const check = { id: run.id, dueAt: now + CHECK_MS };
    this.#checks.set(name, check);

    const [schedule, id, task] = [name, run.id, run.position.task].map((text) => JSON.stringify(text));
    const problem = `schedule ${schedule} skips its runs because task ${id} of type ${task} is unfinished`;
    const cancel = `cancel the task with q.tasks.type(${task}).handle(${id}).cancel()`;
    // After a failed read the next check tries again, and the task's age is still reported.
    const cause = await causeOf(type).catch(() => null);
    if (cause !== null) {
      check.dueAt = Number.POSITIVE_INFINITY;
      logOf(this.#clock).warn(`${problem}, and ${cause}, or ${cancel}`, CODE);
    } else if (wall - run.dueAt >= LONG_MS && hasManyRuns(when, run.dueAt, wall)) {
      const minutes = Math.floor((wall - run.dueAt) / 60_000);
      logOf(this.#clock).warnOnce(
        `${problem} after ${minutes} minutes: check its status(), or ${cancel}`,
        CODE,
        `${CODE} ${name}`,
      );
    }
  }
}

/** Returns why no task of the type can start, with the remedy, or null. */
async function causeOf(type: TaskType<unknown, unknown>): Promise<string | null> {
  const call = { timeoutMs: CHECK_MS };
  if (await type.isPaused(call)) return "the type is paused: resume it";
  return (await type.workerCount(call)) === 0 ? "the type has no worker: start one" : null;
}

function hasManyRuns(when: When, from: number, to: number): boolean {
  let at: number | null = from;
  for (let count = 0; count < MANY_RUNS && at !== null; count++) at = nextTime(when, at);
  return at !== null && at <= to;
}

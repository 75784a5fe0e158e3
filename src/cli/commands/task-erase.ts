/** Implements `quorate task erase`, which cancels the tasks with some labels, waits for them to end, and deletes them. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { readKeys } from "../../client/kv/multi-read.ts";
import { PATHS } from "../../client/work/tasks/format/steps/step-format.ts";
import { decodeHistory } from "../../client/work/tasks/format/task/format.ts";
import type { TaskLabels } from "../../client/work/tasks/format/task/labels.ts";
import { readArchive } from "../../client/work/tasks/store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../client/work/tasks/store/type-context.ts";
import type { Tasks } from "../../client/work/tasks/tasks.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { callError, usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { durationOption } from "../parse-arguments.ts";
import { type Terminal, warn } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { labelOption, labelsText } from "./task-labels.ts";
import { jsonText } from "./work-arguments.ts";

interface EraseFlags {
  readonly label: TaskLabels;
  readonly all?: true;
  readonly timeout: number;
}

const UNFINISHED = ["blocked", "waiting", "running"] as const;
const CHECK_MS = 500;
const BY_HAND = 'clean up by hand and use "quorate task remove"';
const INSPECT = '"quorate task list" with the same --label shows them';

export function addErase(task: Command, terminal: Terminal): void {
  const command = task
    .command("erase")
    .summary("cancel and delete the tasks with a label, in all types")
    .addOption(labelOption("label of the tasks (required)").makeOptionMandatory())
    .option("--all", "confirm the deletion of every matching task")
    .addOption(durationOption("--timeout <duration>", "maximum time to wait for cancelled tasks to end", "1m"));
  setHelp(
    command,
    "Cancel the tasks with all given labels that are unfinished, or have failed and have cleanups. Wait for their handlers and cleanups, and then delete every task with those labels permanently.",
    ["quorate task erase --label customer=c42 --all"],
  );
  addClientOptions(command).action(({ label: labels, all, timeout }: EraseFlags) => {
    if (!all) throw usageError("erase deletes every matching task permanently: confirm with --all");
    return withQuorate(terminal, command, {}, async ({ q: { tasks }, print, format }) => {
      await endTasks(terminal, tasks, labels, timeout);
      // The result of a purge leaves out the messages that it deletes with their recipients.
      const erased = await tasks.count({ labels });
      await tasks.purge({ labels, state: ["done", "failed", "cancelled"] });
      const left = await tasks.count({ labels });
      if (left > 0)
        throw callError(`${left} of the tasks remain, which were submitted or retried meanwhile: repeat this command`);
      if (erased === 0 && format !== "json") warn(terminal, `no task has the labels ${labelsText(labels)}`);
      print({
        plain: () => `${erased} erased\n`,
        table: () => table(["ERASED"], [[String(erased)]]),
        json: () => ({ erased }),
      });
    });
  });
}

/**
 * Cancels the failed workflows that have cleanups, and returns whether there were any. Such a task is the only record of
 * a cleanup, such as a refund, that has not happened, so this throws if only those remain that cannot be cancelled.
 */
async function cancelFailedWorkflows(tasks: Tasks, labels: TaskLabels): Promise<boolean> {
  let isAnyCancelled = false;
  let problem: string | undefined;
  for await (const { type, id } of tasks.list({ labels, state: "failed" })) {
    const cleanups = await cleanupsOf(tasks.type(type).childType.typeContext, id);
    const task = `task ${jsonText(id)} of the type ${jsonText(type)}`;
    if (cleanups === "failed") {
      problem ??= `the cleanup of ${task} has failed: resume it with "quorate task retry", or ${BY_HAND}`;
    } else if (cleanups === "pending") {
      try {
        if (await tasks.type(type).handle(id).cancel()) isAnyCancelled = true;
        else problem ??= `the cleanups of the failed ${task} could not be started: ${BY_HAND}`;
      } catch (error) {
        if (hasCode(error, "TASK_UNKNOWN")) continue;
        if (!hasCode(error, "FAILED_PRECONDITION")) throw error;
        problem ??=
          `steps followed the failure of ${task}, and may have done the work of its cleanups. Check them with ` +
          `"quorate task status --details". To run the cleanups, use "quorate task cancel --keep-steps"; or ${BY_HAND}`;
      }
    }
  }
  if (isAnyCancelled || problem === undefined) return isAnyCancelled;
  throw callError(`nothing was deleted, because ${problem}. Then repeat this command`);
}

async function cleanupsOf(typeContext: TaskTypeContext, id: string): Promise<"none" | "pending" | "failed"> {
  const { store, keys } = typeContext;
  using ctx = new OperationContext(store.clock);
  const found = await readKeys(store, [keys.failedCleanup(id), keys.history("failed", id)], ctx);
  if (found.has(keys.failedCleanup(id))) return "failed";
  const steps = await readArchive(typeContext, id, decodeHistory(found.get(keys.history("failed", id))), ctx);
  return steps?.has(PATHS.cleanups) === true ? "pending" : "none";
}

/** Cancels again in each round, because a task can submit others before it ends. */
async function endTasks(terminal: Terminal, tasks: Tasks, labels: TaskLabels, timeoutMs: number): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (let round = 1; ; round++) {
    await tasks.cancelAll({ labels, state: UNFINISHED });
    const unfinished = await tasks.count({ labels, state: UNFINISHED });
    if (unfinished === 0) {
      if (await cancelFailedWorkflows(tasks, labels)) continue;
      return;
    }
    if (performance.now() >= deadline) {
      throw callError(
        `nothing was deleted, because ${unfinished} of the cancelled tasks did not end within ${formatDuration(timeoutMs)}: ` +
          `${INSPECT}. Check that their workers run, and repeat this command`,
      );
    }
    if (round === 4) terminal.err(`waiting for workers to end ${unfinished} of the cancelled tasks\n`);
    await sleep(CHECK_MS);
  }
}

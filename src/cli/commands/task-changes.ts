/** Implements the `quorate task` subcommands that change existing tasks. A change of many tasks needs `--all`. */
import { type Command } from "commander";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { CancelAllOptions, TaskPurgeOptions, TaskRetryOptions } from "../../work/operations.ts";
import { addClientOptions, type Output } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { explainEmptySelection, type SelectionContext } from "./empty-selection.ts";
import { setHelp } from "./help.ts";
import { ScanReport } from "./scan-report.ts";
import { rewindOfFailed, withTaskAdvice } from "./task-advice.ts";
import {
  addFilter,
  givenFilterFlags,
  isSearch,
  REPAIRABLE,
  refuseFilter,
  requireTypeOrOwner,
  STATES,
  selectionOf,
} from "./task-filter.ts";
import { addStepChoice, type StepChoice } from "./task-step.ts";
import { escapeText, jsonText, longDuration, statesOption, tabSeparated, withoutUndefined } from "./work-arguments.ts";

interface RemoveFlags {
  readonly ifFailed?: boolean;
}

interface StepFlags extends StepChoice {
  readonly from?: string;
  readonly keepSteps?: true;
  readonly keepCheckpoint?: boolean;
  readonly includeAbandoned?: true;
}

const ANY_TYPE = "task type (default with --label or --limit-key: all types)";

const ACTIONS = [
  {
    action: "retry",
    done: "retried",
    kind: "failed",
    description: "Queue failed tasks again, with their original IDs and input. Finished steps are kept.",
    examples: ["quorate task retry order 17 --from charge", "quorate task retry order 17 --keep-steps"],
  },
  {
    action: "remove",
    done: "removed",
    kind: "finished",
    description: "Delete a done, failed or cancelled task, which frees its ID. With --all, delete the failed tasks.",
    examples: [],
  },
] as const;

export function addTaskChanges(task: Command, terminal: Terminal): void {
  addCancel(task, terminal);
  addReschedule(task, terminal);
  addRetryAndRemove(task, terminal);
  addPurge(task, terminal);
}

/** Checks that the command names either one task or a selection. The flags' choices limit the states of the latter. */
function filterOf(id: string | undefined, command: Command): object {
  const { all = false, prefix, limit } = command.opts<{ all?: boolean; prefix?: string; limit?: number }>();
  if (all === (id !== undefined)) throw usageError("give either a task ID or --all");
  if (!all && (prefix ?? limit) !== undefined)
    throw usageError("--prefix and --limit need --all instead of a task ID: omit them to select only that task");
  if (!all) refuseFilter(givenFilterFlags(command), "a task ID");
  return selectionOf(command);
}

async function changeSelected(
  context: SelectionContext,
  command: Command,
  type: string | undefined,
  done: string,
  change: (onProgress: ScanReport["onProgress"]) => Promise<number>,
): Promise<number> {
  const { limit } = command.opts<{ limit?: number }>();
  const remedy =
    limit === undefined ? undefined : `repeating the command changes up to ${limit} more, so lower --limit`;
  using report = new ScanReport(context.terminal, (changed) => `${changed} ${done}`, isSearch(command), remedy);
  const count = await change(report.onProgress);
  report.clear();
  if (count === 0) await explainEmptySelection(context, type, selectionOf(command));
  return count;
}

function countOutput(type: string | undefined, done: string, count: number): Output {
  return {
    plain: () => tabSeparated([[`${count} ${done}`]]),
    table: () => table(["TYPE", done.toUpperCase()], [[escapeText(type ?? "(all)"), String(count)]]),
    json: () => ({ type: type ?? null, [done]: count }),
  };
}

function resultOutput(type: string, id: string, result: string): Output {
  return {
    plain: () => byteStringOfText(`${id} ${result}\n`),
    table: () => table(["TYPE", "ID", "RESULT"], [[escapeText(type), escapeText(id), result]]),
    json: () => ({ type, id, result }),
  };
}

function addCancel(task: Command, terminal: Terminal): void {
  const command = task
    .command("cancel")
    .summary("cancel tasks")
    .argument("[type]", ANY_TYPE)
    .argument("[id]", "task ID");
  command.option("--all", "every task that matches the filter");
  addFilter(command, REPAIRABLE, statesOption("only tasks in this state (default: blocked and waiting)", REPAIRABLE));
  command.option("--keep-steps", "cancel a failed task and run its cleanup steps although steps followed its failure");
  setHelp(
    command,
    "Cancel a task. If it is running, its handler's AbortSignal is aborted; otherwise it is cancelled immediately, even if it has failed.",
    [
      "quorate task cancel resize 17",
      "quorate task cancel order 17 --keep-steps",
      "quorate task cancel resize --all --prefix import-7/",
      "quorate task cancel resize --all --limit-key acme",
      "quorate task cancel --all --label customer=c42",
    ],
  );
  addClientOptions(command).action((type: string | undefined, id: string | undefined, { keepSteps }: StepFlags) => {
    requireTypeOrOwner(command, type);
    const filter: CancelAllOptions = filterOf(id, command);
    const keep = keepSteps && { keepSteps };
    return withTaskAdvice(terminal, command, async ({ q, print, call, format }) => {
      if (type !== undefined && id !== undefined) {
        const isCancelled = await q.tasks.type(type).handle(id).cancel(keep);
        return print(resultOutput(type, id, isCancelled ? "cancelled" : "had ended before"));
      }
      const tasks = type === undefined ? q.tasks : q.tasks.type(type);
      const count = await changeSelected({ q, call, terminal, format }, command, type, "cancelled", (onProgress) =>
        tasks.cancelAll({ ...filter, ...keep, onProgress }),
      );
      print(countOutput(type, "cancelled", count));
    });
  });
}

function addReschedule(task: Command, terminal: Terminal): void {
  const command = task
    .command("reschedule")
    .summary("change a task's delay or priority")
    .argument("<type>", "task type")
    .argument("<id>", "task ID")
    .option("--delay <duration>", "new delay from now; 0s ends a delay or retry backoff", longDuration(0))
    .option("--steps", "apply --delay also to steps that are backing off; they keep their idempotency keys")
    .option("--priority <number>", "new priority, from 0 (highest) to 9", wholeNumber(0));
  setHelp(command, "Change the delay or priority of a task that is blocked or waiting.", [
    "quorate task reschedule remind meeting-7 --delay 2h",
    "quorate task reschedule resize 17 --delay 0s --priority 0",
    "quorate task reschedule order 42 --delay 0s --steps",
  ]);
  addClientOptions(command).action(
    (
      type: string,
      id: string,
      {
        delay: delayMs,
        priority,
        steps,
      }: { readonly delay?: number; readonly priority?: number; readonly steps?: true },
    ) => {
      if (steps && delayMs === undefined) throw usageError("--steps needs --delay, such as --delay 0s");
      if ((delayMs ?? priority) === undefined) throw usageError("give --delay, --priority or both");
      return withTaskAdvice(terminal, command, async ({ q, print, call }) => {
        const handle = q.tasks.type(type).handle(id);
        if (!(await handle.reschedule({ ...withoutUndefined({ delayMs, priority, steps }), ...call }))) {
          const status = await handle.status(call);
          if (status.state === "waiting" && status.waitingFor !== undefined) {
            const hasBackoff = !steps && status.waitingFor.some(({ kind }) => kind === "step");
            const remedy = hasBackoff ? "add --steps to move the backoff of its steps" : "omit --delay";
            const found = steps ? "is suspended and no step is backing off" : "is suspended";
            throw invalidArgument(`task ${jsonText(id)} ${found}, so its waits decide when it resumes: ${remedy}`);
          }
          const { state } = status;
          const found =
            state === "blocked" || state === "waiting" ? "was running or is being cancelled" : `is ${state}`;
          throw invalidArgument(`task ${jsonText(id)} ${found}: only blocked and waiting tasks can be rescheduled`);
        }
        print(resultOutput(type, id, "rescheduled"));
      });
    },
  );
}

function addRetryAndRemove(task: Command, terminal: Terminal): void {
  for (const { action, done, kind, description, examples } of ACTIONS) {
    const command = task
      .command(action)
      .summary(`${action} ${kind} tasks`)
      .argument("<type>", "task type")
      .argument("[id]", "task ID");
    addFilter(command.option("--all", "every failed task that matches the filter"), ["failed"]);
    if (action === "retry") addStepOptions(command);
    else command.option("--if-failed", "keep the task unless it has failed");
    setHelp(command, description, [
      `quorate task ${action} resize 17`,
      `quorate task ${action} resize --all`,
      ...examples,
    ]);
    addClientOptions(command).action((type: string, id: string | undefined, flags: StepFlags & RemoveFlags) => {
      const filter = filterOf(id, command);
      const from = stepOf(command, id, flags);
      const keep = withoutUndefined({ keepSteps: flags.keepSteps, keepCheckpoint: flags.keepCheckpoint });
      const abandoned = flags.includeAbandoned && { includeAbandoned: true };
      if (abandoned && id !== undefined)
        throw usageError("--include-abandoned needs --all: omit it, because a task that is named is never skipped");
      const only = flags.ifFailed === true ? ({ state: "failed" } as const) : undefined;
      return withTaskAdvice(terminal, command, async ({ q, print, call, format }) => {
        const tasks = q.tasks.type(type);
        const count =
          id === undefined
            ? await changeSelected({ q, call, terminal, format }, command, type, done, (onProgress) =>
                tasks[`${action}Failed`]({ ...filter, ...keep, ...abandoned, onProgress }),
              )
            : Number(await tasks.handle(id)[action]({ ...call, ...from, ...keep, ...only }));
        if (id !== undefined && count === 0) {
          const { state } = await tasks.handle(id).status(call);
          throw invalidArgument(`task ${jsonText(id)} is ${state}: only ${only?.state ?? kind} tasks can be ${done}`);
        }
        print(countOutput(type, done, count));
      });
    });
  }
}

function addStepOptions(command: Command): void {
  command.option("--keep-checkpoint", "continue from the last checkpoint");
  command.option(
    "--no-keep-checkpoint",
    "start without it; a task that has a checkpoint needs one of the two, or --from",
  );
  command.option(
    "--from <step>",
    "also repeat the step with this name and the later ones, with new idempotency keys (a failed step keeps its key)",
  );
  addStepChoice(command, "1");
  command.option("--keep-steps", "confirm that the steps after the failure have undone nothing, and keep them");
  command.option(
    "--include-abandoned",
    "with --all, also retry children whose parents have moved on or were cancelled",
  );
}

function stepOf(
  command: Command,
  id: string | undefined,
  { from, occurrence, kind }: StepFlags,
): Pick<TaskRetryOptions, "from"> {
  if (from === undefined) {
    if ((occurrence ?? kind) !== undefined) throw usageError("--occurrence and --kind need --from");
    return {};
  }
  const step = { name: from, ...withoutUndefined({ occurrence, kind }) };
  if (id !== undefined) return { from: step };
  throw usageError(
    `--from needs a task ID instead of --all. For the same failed tasks, use ${rewindOfFailed(command, step)}. ` +
      "It reuses their messages, such as approvals, unless you choose --messages discard. To see what would repeat, add --dry-run",
  );
}

function addPurge(task: Command, terminal: Terminal): void {
  const states = STATES.filter((state) => state !== "running");
  const command = task
    .command("purge")
    .summary("delete the tasks in a state")
    .argument("[type]", ANY_TYPE)
    .option("--all", "confirm the deletion of every matching task");
  addFilter(command, states, statesOption("state of the tasks to delete, required unless --stage is given", states));
  setHelp(command, "Delete the tasks in the given states permanently. Running tasks are never deleted.", [
    "quorate task purge resize --state done --all",
    "quorate task purge resize --state blocked --state waiting --all",
    "quorate task purge resize --stage ready --all",
    "quorate task purge --label customer=c42 --state done --all",
  ]);
  addClientOptions(command).action(
    (type: string | undefined, flags: { all?: boolean; state?: string[]; stage?: string }) => {
      requireTypeOrOwner(command, type);
      if ((flags.state ?? flags.stage) === undefined)
        throw usageError("required option '--state <state>' not specified: give it, or --stage");
      if (flags.all !== true) throw usageError("purge deletes every matching task permanently: confirm with --all");
      const filter = filterOf(undefined, command) as TaskPurgeOptions;
      return withTaskAdvice(terminal, command, async ({ q, print, call, format }) => {
        const count = await changeSelected({ q, call, terminal, format }, command, type, "purged", (onProgress) =>
          (type === undefined ? q.tasks : q.tasks.type(type)).purge({ ...filter, onProgress }),
        );
        print(countOutput(type, "purged", count));
      });
    },
  );
}

/** Implements the `quorate task` subcommands that change existing tasks. A change of many tasks needs `--all`. */
import { type Command, Option } from "commander";
import type { CancelAllOptions, TaskPurgeOptions } from "../../client/work/tasks/bulk-changes.ts";
import type { TaskRetryOptions } from "../../client/work/tasks/changes/retry.ts";
import type { StepKind } from "../../client/work/tasks/state/record.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { addClientOptions, type Output, withQuorate } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, jsonText, longDuration, statesOption, tabSeparated, withoutUndefined } from "./work-arguments.ts";

interface Selection {
  readonly all?: boolean;
  readonly prefix?: string;
  readonly limit?: number;
  readonly state?: readonly string[];
}

interface RemoveFlags {
  readonly ifFailed?: boolean;
}

interface StepFlags {
  readonly from?: string;
  readonly occurrence?: number;
  readonly kind?: StepKind;
}

const ACTIONS = [
  {
    action: "retry",
    done: "retried",
    kind: "failed",
    description: "Queue failed tasks again, with their original IDs and input. Finished steps are kept.",
    examples: ["quorate task retry order 17 --from charge"],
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

function addSelection(command: Command, all: string): Command {
  return command
    .option("--all", all)
    .option("--prefix <text>", "with --all: only IDs that start with this text")
    .option("--limit <number>", "with --all: maximum number of tasks (default: no limit)", wholeNumber(1));
}

/** Checks that the command names either one task or a selection, and returns the selection's options. */
function filterOf(id: string | undefined, { all = false, prefix, limit, state }: Selection): object {
  if (all === (id !== undefined)) throw usageError("give either a task ID or --all");
  if (!all && (prefix ?? limit) !== undefined) throw usageError("--prefix and --limit need --all instead of a task ID");
  if (!all && state !== undefined) throw usageError("--state needs --all instead of a task ID");
  return withoutUndefined({ prefix, limit, state });
}

function countOutput(type: string, done: string, count: number): Output {
  return {
    plain: () => tabSeparated([[`${count} ${done}`]]),
    table: () => table(["TYPE", done.toUpperCase()], [[escapeText(type), String(count)]]),
    json: () => ({ type, [done]: count }),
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
    .argument("<type>", "task type")
    .argument("[id]", "task ID");
  addSelection(command, "every blocked or waiting task of the type").addOption(
    statesOption("with --all: tasks in this state instead", ["blocked", "waiting", "running"]),
  );
  setHelp(
    command,
    "Cancel a task. If it is running, its handler's AbortSignal is aborted; otherwise it is cancelled immediately.",
    ["quorate task cancel resize 17", "quorate task cancel resize --all --prefix import-7/"],
  );
  addClientOptions(command).action((type: string, id: string | undefined, selection: Selection) => {
    const filter: CancelAllOptions = filterOf(id, selection);
    return withQuorate(terminal, command, {}, async ({ q, print }) => {
      const tasks = q.tasks.type(type);
      if (id === undefined) print(countOutput(type, "cancelled", await tasks.cancelAll(filter)));
      else print(resultOutput(type, id, (await tasks.handle(id).cancel()) ? "cancelled" : "had ended before"));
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
    .option("--priority <number>", "new priority, from 0 (highest) to 9", wholeNumber(0));
  setHelp(command, "Change the delay or priority of a task that is blocked or waiting.", [
    "quorate task reschedule remind meeting-7 --delay 2h",
    "quorate task reschedule resize 17 --delay 0s --priority 0",
  ]);
  addClientOptions(command).action(
    (
      type: string,
      id: string,
      { delay: delayMs, priority }: { readonly delay?: number; readonly priority?: number },
    ) => {
      if ((delayMs ?? priority) === undefined) throw usageError("give --delay, --priority or both");
      return withQuorate(terminal, command, {}, async ({ q, print, call }) => {
        const handle = q.tasks.type(type).handle(id);
        if (!(await handle.reschedule({ ...withoutUndefined({ delayMs, priority }), ...call }))) {
          const status = await handle.status(call);
          if (status.state === "waiting" && status.waitingFor !== undefined) {
            throw invalidArgument(
              `task ${jsonText(id)} is suspended, so its waits decide when it resumes: omit --delay`,
            );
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
    addSelection(command, "every failed task of the type");
    if (action === "retry") addStepOptions(command);
    else command.option("--if-failed", "keep the task unless it has failed");
    setHelp(command, description, [
      `quorate task ${action} resize 17`,
      `quorate task ${action} resize --all`,
      ...examples,
    ]);
    addClientOptions(command).action(
      (type: string, id: string | undefined, flags: Selection & StepFlags & RemoveFlags) => {
        const filter = filterOf(id, flags);
        const from = stepOf(id, flags);
        const only = flags.ifFailed === true ? ({ state: "failed" } as const) : undefined;
        return withQuorate(terminal, command, {}, async ({ q, print, call }) => {
          const tasks = q.tasks.type(type);
          const count =
            id === undefined
              ? await tasks[`${action}Failed`](filter)
              : Number(await tasks.handle(id)[action]({ ...call, ...from, ...only }));
          if (id !== undefined && count === 0) {
            const { state } = await tasks.handle(id).status(call);
            throw invalidArgument(`task ${jsonText(id)} is ${state}: only ${only?.state ?? kind} tasks can be ${done}`);
          }
          print(countOutput(type, done, count));
        });
      },
    );
  }
}

function addStepOptions(command: Command): void {
  const kinds: readonly StepKind[] = ["step", "sleep", "receive", "call"];
  command
    .option("--from <step>", "also repeat the step with this name and the later ones, with new idempotency keys")
    .option("--occurrence <number>", "with --from: which of the steps with that name (default: 1)", wholeNumber(1))
    .addOption(
      new Option("--kind <kind>", "with --from: the step's kind, if several kinds share its name").choices(kinds),
    );
}

function stepOf(id: string | undefined, { from, occurrence, kind }: StepFlags): Pick<TaskRetryOptions, "from"> {
  if (from === undefined) {
    if ((occurrence ?? kind) !== undefined) throw usageError("--occurrence and --kind need --from");
    return {};
  }
  if (id === undefined) throw usageError("--from needs a task ID instead of --all");
  return { from: { name: from, ...withoutUndefined({ occurrence, kind }) } };
}

function addPurge(task: Command, terminal: Terminal): void {
  const states = statesOption("state of the tasks to delete", ["blocked", "waiting", "done", "failed", "cancelled"]);
  const command = task
    .command("purge")
    .summary("delete the tasks in a state")
    .argument("<type>", "task type")
    .addOption(states.makeOptionMandatory());
  addSelection(command, "confirm the deletion of every matching task");
  setHelp(command, "Delete the tasks in the given states permanently. Running tasks are never deleted.", [
    "quorate task purge resize --state done --all",
    "quorate task purge resize --state blocked --state waiting --all",
  ]);
  addClientOptions(command).action((type: string, selection: Selection) => {
    if (selection.all !== true) throw usageError("purge deletes every matching task permanently: confirm with --all");
    const filter = filterOf(undefined, selection) as TaskPurgeOptions;
    return withQuorate(terminal, command, {}, async ({ q, print }) => {
      print(countOutput(type, "purged", await q.tasks.type(type).purge(filter)));
    });
  });
}

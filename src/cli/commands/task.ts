/** Implements the `quorate task` subcommands, which submit, inspect and manage background tasks. */

import { type Command, Option } from "commander";
import type { SubmitOptions, TaskDetails, TaskHandle, TaskHolder, TaskStatus } from "../../core.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { readable, withoutUnreadable } from "../../work/display.ts";
import { readGroupStatuses, readHeldByOf } from "../../work/operations.ts";
import { warnIgnored } from "../argument-checks.ts";
import { addClientOptions, type LibraryContext, type Output } from "../client-options.ts";
import { usageError } from "../failure.ts";
import type { Json } from "../format/json.ts";
import { ProgressLine, progressText } from "../format/progress-line.ts";
import { table } from "../format/table.ts";
import { readJsonArgument, readOptionalJson } from "../input.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { addExportAndReplay } from "../replay/command.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { addPauseAndResume } from "./queue-pause.ts";
import { withTaskAdvice } from "./task-advice.ts";
import { addTaskChanges } from "./task-changes.ts";
import { detailRows, holdText, keyRows, labelRows, postponedText, waitsText, workerRows } from "./task-details.ts";
import { addErase } from "./task-erase.ts";
import { groupRows, groupText } from "./task-groups.ts";
import { labelOption } from "./task-labels.ts";
import { addLimits } from "./task-limits.ts";
import { submitLines } from "./task-lines.ts";
import { addCount, addList } from "./task-list.ts";
import { addLogs } from "./task-logs.ts";
import { addPauseKey } from "./task-pause-key.ts";
import { addRewind, addWake } from "./task-rewind.ts";
import { addSend } from "./task-send.ts";
import { addSettings } from "./task-settings.ts";
import { addStep } from "./task-step.ts";
import { addStepDurations } from "./task-step-durations.ts";
import {
  addDebounceOptions,
  addUniqueOptions,
  collectTaskRef,
  debounceOf,
  escapeText,
  jsonText,
  longDuration,
  tabSeparated,
  uniqueOf,
  withoutUndefined,
} from "./work-arguments.ts";

export function addTask(program: Command, terminal: Terminal): void {
  const task = program.command("task");
  setHelp(
    task,
    "Submit, inspect and manage background tasks and workflows. A workflow is a task whose handler has durable steps, so every subcommand applies to it. Run `quorate worker` to process them.",
    [
      "quorate task submit resize '\"a.png\"' --wait",
      "quorate task list",
      "quorate task status order 17 --details",
      "quorate task send order 17 approval true",
    ],
  );
  addSubmit(task, terminal);
  addStatus(task, terminal);
  addResult(task, terminal);
  addList(task, terminal);
  addCount(task, terminal);
  addLogs(task, terminal);
  addStep(task, terminal);
  addStepDurations(task, terminal);
  addSend(task, terminal);
  addTaskChanges(task, terminal);
  addErase(task, terminal);
  addRewind(task, terminal);
  addWake(task, terminal);
  addPauseAndResume(task, terminal, "task");
  addPauseKey(task, terminal);
  addLimits(task, terminal);
  addSettings(task, terminal);
  addExportAndReplay(task, terminal);
}

interface SubmitFlags {
  readonly id?: string;
  readonly lines?: boolean;
  readonly idField?: string;
  readonly attempts?: number;
  readonly priority?: number;
  readonly delay?: number;
  readonly queueTimeout?: number;
  readonly affinity?: string;
  readonly limitKey?: string;
  readonly label?: SubmitOptions["labels"];
  readonly after?: SubmitOptions["after"];
  readonly join?: SubmitOptions["join"];
  readonly wait?: boolean;
  readonly timeout?: number;
}

function addSubmit(task: Command, terminal: Terminal): void {
  const command = task
    .command("submit")
    .summary("submit a task, or start a workflow")
    .argument("<type>", "task type")
    .argument(
      "[input]",
      "JSON for the handler; - reads standard input (default: a redirected file, or null; a pipe needs -)",
    )
    .option("--id <id>", "task ID; submitting the same ID again creates no new task (default: generated)")
    .addOption(
      new Option("--lines", "submit one task for each line of JSON on standard input").conflicts(["id", "wait"]),
    )
    .option("--id-field <name>", "with --lines: use this field of each input as its task ID")
    .option("--attempts <number>", "maximum attempts (default: the task type's setting)", wholeNumber(1))
    .option("--priority <number>", "priority, from 0 (highest) to 9 (default: 5)", wholeNumber(0))
    .option("--delay <duration>", "delay before the task may start", longDuration(0))
    .option("--queue-timeout <duration>", "fail the task if it has not started within this time", longDuration(1))
    .option("--affinity <text>", "route tasks with this value to the same worker while it has capacity")
    .option("--limit-key <key>", "key for the task type's per-key limits")
    .addOption(labelOption("label by which the task can be found"))
    .option("--after <type=id>", "start after this task is done; repeatable", collectTaskRef)
    .addOption(
      new Option(
        "--join <when>",
        "with --after: wait until the dependencies succeed (all), or finish in any state (settled)",
      ).choices(["all", "settled"]),
    )
    .option("--wait", "wait for the result and print it")
    .option("--timeout <duration>", "with --wait: maximum time to wait (default: no limit)", longDuration(0));
  addDebounceOptions(command, "task");
  addUniqueOptions(command);
  setHelp(
    command,
    "Submit a task and print its ID. With --wait, print its result instead, and show progress on standard error.",
    [
      'quorate task submit resize \'{"file":"a.png"}\'',
      "./make-input | quorate task submit resize -",
      "quorate task submit resize --lines --id-field file < images.jsonl",
      "quorate task submit report --after count=1 --after count=2 --wait",
    ],
  );
  addClientOptions(command).action(async (type: string, argument: string | undefined, flags: SubmitFlags) => {
    if (flags.wait !== true) warnIgnored(terminal, command, ["--timeout"], "without --wait");
    if (flags.after === undefined) warnIgnored(terminal, command, ["--join"], "without --after");
    const {
      id,
      attempts,
      priority,
      delay: delayMs,
      queueTimeout: queueMs,
      affinity,
      limitKey: key,
      after,
      join,
    } = flags;
    const debounce = debounceOf(command);
    const options = withoutUndefined({
      id,
      attempts,
      priority,
      delayMs,
      queueMs,
      affinity,
      key,
      labels: flags.label,
      after,
      join,
      debounce,
      unique: uniqueOf(command),
    });
    if (flags.lines === true) {
      if ((argument ?? "-") !== "-")
        throw usageError(`--lines reads standard input: remove the argument ${jsonText(argument)}, and use < FILE`);
      return await submitLines(terminal, command, type, options);
    }
    if (flags.idField !== undefined) throw usageError("--id-field needs --lines; for a single task, use --id");
    const input = await (argument === undefined
      ? readOptionalJson(terminal)
      : readJsonArgument(terminal, "the input", argument));
    await withTaskAdvice(terminal, command, async (context) => {
      const handle = await context.q.tasks.type<unknown, unknown>(type).submit(input, options);
      if (flags.wait === true) return await printResult(context, handle, flags.timeout);
      const { duplicate } = handle;
      context.print({
        plain: () => byteStringOfText(`${handle.id}${duplicate ? "\tduplicate" : ""}\n`),
        table: () => table(["TYPE", "ID", "DUPLICATE"], [[escapeText(type), escapeText(handle.id), String(duplicate)]]),
        json: () => ({ type, id: handle.id, duplicate }),
      });
    });
  });
}

/** Waits for a task's result and prints it, showing its progress on standard error in the meantime. */
async function printResult(
  { terminal, print }: LibraryContext,
  handle: TaskHandle<unknown>,
  timeoutMs: number | undefined,
): Promise<void> {
  using interrupt = new Interrupt();
  const controller = new AbortController();
  interrupt.signal.addEventListener("abort", () => controller.abort(interrupt.signal.reason), { once: true });
  const showProgress = async (): Promise<void> => {
    using line = new ProgressLine(terminal);
    for await (const value of handle.progress({ signal: controller.signal })) {
      line.show(`${handle.type} ${handle.id}  ${progressText(readable(value))}`);
    }
  };
  const progressShown = showProgress();
  let result: unknown;
  try {
    const call = { signal: controller.signal, ...(timeoutMs === undefined ? {} : { timeoutMs }) };
    result = await stayAlive(handle.result(call));
  } finally {
    controller.abort();
    await progressShown;
  }
  print({
    plain: () => byteStringOfText(`${jsonText(result)}\n`),
    table: () =>
      table(["TYPE", "ID", "RESULT"], [[escapeText(handle.type), escapeText(handle.id), escapeText(jsonText(result))]]),
    json: () => ({ type: handle.type, id: handle.id, result: readable(result) as Json }),
  });
}

/** Adds a subcommand that takes a task type and ID. */
function addSingleTaskCommand(task: Command, subcommand: string, summary: string): Command {
  return task.command(subcommand).summary(summary).argument("<type>", "task type").argument("<id>", "task ID");
}

function addResult(task: Command, terminal: Terminal): void {
  const command = addSingleTaskCommand(task, "result", "wait for a task's result and print it").option(
    "--timeout <duration>",
    "maximum time to wait (default: no limit)",
    longDuration(0),
  );
  setHelp(command, "Wait for a task's result and print it as JSON. Progress is shown on standard error.", [
    "quorate task result resize 17 --timeout 1m",
  ]);
  addClientOptions(command).action((type: string, id: string, { timeout }: { readonly timeout?: number }) =>
    withTaskAdvice(terminal, command, (context) =>
      printResult(context, context.q.tasks.type<unknown, unknown>(type).handle(id), timeout),
    ),
  );
}

function addStatus(task: Command, terminal: Terminal): void {
  const command = addSingleTaskCommand(task, "status", "print a task's state").option(
    "--details",
    "also print the input, timestamps, steps, pending messages, the command that lists a group's failed members, and each failed attempt's stack and cause",
  );
  setHelp(
    command,
    "Print a task's state (blocked, waiting, running, done, failed or cancelled), " +
      "its attempts, what it waits for or what holds it, its progress, result or error, and the counts of its groups. " +
      "Table and JSON output add its stage, key and labels, and the worker and start time of a running task.",
    ["quorate task status resize 17", "quorate task status resize 17 --details"],
  );
  addClientOptions(command).action((type: string, id: string, { details }: { readonly details?: boolean }) =>
    withTaskAdvice(terminal, command, async ({ q, print, format }) => {
      const handle = q.tasks.type<unknown, unknown>(type).handle(id);
      if (details === true)
        return print(detailsOutput(command, type, id, withoutUnreadable(await handle.status({ details }))));
      const status = withoutUnreadable(await handle.status());
      const showsWorker = status.state === "running" && format !== "plain";
      const worker = showsWorker ? (await handle.status({ details: true })).worker : undefined;
      const [hold, groups] = await Promise.all([readHeldByOf(handle, status), readGroupStatuses(handle)]);
      print(statusOutput(type, id, { ...status, ...hold, ...groups }, worker));
    }),
  );
}

type Status = TaskStatus<unknown> & Pick<TaskDetails<unknown>, "groups" | "heldBy">;

function statusOutput(type: string, id: string, status: Status, worker?: TaskHolder): Output {
  const attempts = "attempts" in status ? String(status.attempts) : "";
  const row = [status.state, attempts, escapeText(detailOf(type, status))];
  // They get a column of their own, because that of a done task's result is JSON.
  const groups = status.groups === undefined ? [] : [["groups", status.groups.map(groupText).join("; ")] as const];
  const added = [
    ["stage", status.stage],
    ...workerRows(worker),
    ...keyRows(status),
    ...labelRows(status),
    ...groups,
  ] as const;
  return {
    plain: () => tabSeparated([[...row, ...groups.map(([, value]) => value)]]),
    table: () =>
      table(
        ["TYPE", "ID", "STATE", "ATTEMPTS", "MORE", ...added.map(([name]) => name.toUpperCase())],
        [[escapeText(type), escapeText(id), ...row, ...added.map(([, value]) => value)]],
      ),
    json: () => ({
      type,
      id,
      ...(readable({ ...status, ...(worker && { worker }) }) as Readonly<Record<string, Json>>),
    }),
  };
}

function detailsOutput(command: Command, type: string, id: string, details: TaskDetails<unknown>): Output {
  const summary = escapeText(detailOf(type, details));
  const rows = [
    ["state", details.state],
    ...("attempts" in details ? [["attempts", String(details.attempts)]] : []),
    ...(summary === "" ? [] : [[details.state === "done" ? "result" : "summary", summary]]),
    ...groupRows(command, details.groups),
    ...detailRows(details),
  ];
  return {
    ...statusOutput(type, id, details),
    plain: () => tabSeparated(rows),
    table: () =>
      table(
        ["FIELD", "VALUE"],
        rows.toSpliced(1, 0, ["stage", details.stage], ...workerRows(details.worker), ...keyRows(details)),
      ),
  };
}

function detailOf(type: string, status: Status): string {
  const held = holdText(type, status);
  switch (status.state) {
    case "blocked":
      return [`by ${status.by}`, ...held, ...postponedText(status.postponed)].join("; ");
    case "waiting":
    case "running": {
      const { progress, reason } = status;
      const last = reason === undefined ? [] : [`last attempt: ${reason}`];
      const waits =
        status.state === "waiting" ? [...postponedText(status.postponed), ...waitsText(status.waitingFor)] : [];
      return [...waits, ...(progress === null ? [] : [progressText(readable(progress))]), ...last, ...held].join("; ");
    }
    case "done":
      return status.resultError ?? jsonText(status.result);
    case "failed":
      return status.reason;
    case "cancelled":
      return "";
  }
}

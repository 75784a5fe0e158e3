/** Implements `quorate task list` and `quorate task count`. */

import { type Command, Option } from "commander";
import type { TaskStages, TaskSummary } from "../../core.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { readable } from "../../work/display.ts";
import { addClientOptions, type LibraryContext, type Output, withQuorate } from "../client-options.ts";
import type { Json } from "../format/json.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { explainEmptySelection } from "./empty-selection.ts";
import { setHelp } from "./help.ts";
import { ScanReport } from "./scan-report.ts";
import { postponedText, timestamp, waitsText } from "./task-details.ts";
import { addFilter, givenFilterFlags, isSearch, type Selection, STATES, selectionOf } from "./task-filter.ts";
import { labelsText } from "./task-labels.ts";
import { escapeText, statesOption, tabSeparated } from "./work-arguments.ts";

export function addList(task: Command, terminal: Terminal): void {
  const command = task.command("list").summary("list task types, or tasks").argument("[type]", "task type");
  addFilter(command, STATES, new Option("--state <state>", "only tasks in this state").choices(STATES));
  setHelp(
    command,
    "List task types with their counts of blocked, waiting, running and failed tasks. With a type, list its tasks: " +
      "ID, state, attempts, and the failure reason or what a suspended task waits for. With only a filter, list " +
      "the matching tasks of all types, each after its type. Table and JSON output " +
      "add the stages, keys, labels and times, the runnable tasks, and the ages of the oldest ready and runnable tasks.",
    [
      "quorate task list -w table",
      "quorate task list resize --state failed",
      "quorate task list resize --stage ready",
      "quorate task list --label customer=c42",
    ],
  );
  addClientOptions(command).action((type: string | undefined) => {
    const filter = selectionOf(command);
    return withQuorate(terminal, command, {}, async (context) => {
      if (type === undefined && givenFilterFlags(command).length === 0) context.print(await typesOutput(context));
      else await printTasks(context, type, filter, isSearch(command));
    });
  });
}

export function addCount(task: Command, terminal: Terminal): void {
  const command = task
    .command("count")
    .summary("count the tasks that match a filter")
    .argument("[type]", "task type (default: all types)");
  addFilter(command, STATES, statesOption("only tasks in this state", STATES));
  setHelp(command, "Print the number of tasks that match the filter.", [
    "quorate task count order --unfinished --limit-key acme",
    "quorate task count order --state failed --finished-after 2h",
    "quorate task count --label customer=c42",
  ]);
  addClientOptions(command).action((type: string | undefined) => {
    const filter = selectionOf(command);
    return withQuorate(terminal, command, {}, async ({ q, call, format, print }) => {
      using report = new ScanReport(terminal, (matched) => `${matched} found`);
      const count = await (type === undefined ? q.tasks : q.tasks.type(type)).count({
        ...filter,
        onProgress: report.onProgress,
      });
      report.clear();
      if (count === 0) await explainEmptySelection({ q, call, terminal, format }, type, filter);
      print({
        plain: () => `${count}\n`,
        table: () => table(["TYPE", "COUNT"], [[escapeText(type ?? "(all)"), String(count)]]),
        json: () => ({ type: type ?? null, count }),
      });
    });
  });
}

interface TypeCounts {
  readonly type: string;
  readonly blocked: number;
  readonly waiting: number;
  readonly running: number;
  readonly failed: number;
  readonly stages?: TaskStages;
}

async function typesOutput({ q, format }: LibraryContext): Promise<Output> {
  // Counting stages reads tasks, and plain output does not show them.
  const isPlain = format === "plain";
  const types: TypeCounts[] = [];
  for await (const name of q.tasks.types()) {
    const type = q.tasks.type(name);
    const [counts, stages] = await Promise.all([type.counts(), isPlain ? undefined : type.stages()]);
    const { blocked, waiting, running, failed } = counts;
    types.push({ type: name, blocked, waiting, running, failed, ...(stages && { stages }) });
  }
  const cells = ({ type, blocked, waiting, running, failed }: TypeCounts): string[] => [
    escapeText(type),
    ...[blocked, waiting, running, failed].map(String),
  ];
  return {
    plain: () => tabSeparated([TYPE_HEADERS, ...types.map(cells)]),
    table: () =>
      table(
        [...TYPE_HEADERS, ...STAGE_HEADERS],
        types.map((row) => [...cells(row), ...(row.stages ? stageCells(row.stages) : [])]),
      ),
    json: () => ({ types: readable(types) as Json }),
  };
}

const TYPE_HEADERS = ["TYPE", "BLOCKED", "WAITING", "RUNNING", "FAILED"];
const STAGE_HEADERS = [
  "READY",
  "OLDEST READY",
  "DELAYED",
  "BACKING OFF",
  "SUSPENDED",
  "BY KEY",
  "BY DEPENDENCIES",
  "RUNNABLE",
  "OLDEST RUNNABLE",
];

function stageCells({ counts, unexamined, oldestReadyMs, runnable }: TaskStages): string[] {
  const { count: runnableCount, oldestMs, isExact } = runnable;
  const mark = isExact ? "" : "~";
  const notDue = [counts.delayed, counts.backingOff, counts.suspended];
  return [
    String(counts.ready),
    oldestReadyMs === null ? "" : formatDuration(oldestReadyMs),
    ...notDue.map((count) => `${count}${unexamined > 0 ? "+" : ""}`),
    String(counts.blockedByKey),
    String(counts.blockedByDependencies),
    `${mark}${runnableCount}`,
    oldestMs === null ? "" : mark + formatDuration(oldestMs),
  ];
}

/** The plain output of a search has each task as soon as it is found, so that stopping it loses none. */
async function printTasks(
  { q, call, terminal, format, print }: LibraryContext,
  type: string | undefined,
  filter: Selection,
  searches: boolean,
): Promise<void> {
  using report = new ScanReport(terminal, (matched) => `${matched} found`, searches);
  const tasks: TaskSummary[] = [];
  let isEmpty = true;
  // The lines of one type have no column names in a pipe, because their IDs are the input of `--stdin`.
  let needsHeaders = type === undefined || terminal.isTTY;
  const flush = (): void => {
    report.clear();
    print(tasksOutput(type, tasks.splice(0), needsHeaders));
    needsHeaders = false;
  };
  for await (const task of (type === undefined ? q.tasks : q.tasks.type(type)).list({
    ...filter,
    onProgress: report.onProgress,
  })) {
    tasks.push(task);
    isEmpty = false;
    if (searches && format === "plain") flush();
  }
  flush();
  if (isEmpty) await explainEmptySelection({ q, call, terminal, format }, type, filter);
}

function tasksOutput(type: string | undefined, tasks: readonly TaskSummary[], withHeaders: boolean): Output {
  const headers = [...(type === undefined ? ["TYPE"] : []), "ID", "STATE", "ATTEMPTS", "REASON"];
  const cells = ({ type: own, id, state, attempts, reason, postponed, waitingFor }: TaskSummary): string[] => [
    ...(type === undefined ? [escapeText(own)] : []),
    escapeText(id),
    state,
    String(attempts ?? ""),
    escapeText(
      [...postponedText(postponed), ...waitsText(waitingFor), ...(reason === undefined ? [] : [reason])].join("; "),
    ),
  ];
  const hasKeys = tasks.some(({ key }) => key !== undefined);
  const hasLabels = tasks.some(({ labels }) => labels !== undefined);
  return {
    plain: () => tabSeparated([...(withHeaders ? [headers] : []), ...tasks.map(cells)]),
    table: () =>
      table(
        [...headers, "STAGE", ...(hasKeys ? ["KEY"] : []), ...(hasLabels ? ["LABELS"] : []), "SUBMITTED", "FINISHED"],
        tasks.map((task) => [
          ...cells(task),
          task.stage,
          ...(hasKeys ? [escapeText(task.key ?? "")] : []),
          ...(hasLabels ? [labelsText(task.labels)] : []),
          ...[task.submittedAt, task.finishedAt].map((at) => (at === undefined ? "" : timestamp(at))),
        ]),
      ),
    json: () =>
      type === undefined
        ? { tasks: tasks.map((task) => readable(task) as Json) }
        : { type, tasks: tasks.map(({ type: _, ...task }) => readable(task) as Json) },
  };
}

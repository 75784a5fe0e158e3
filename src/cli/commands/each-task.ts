/** Runs a command on one task, on the IDs on standard input, or on the tasks that match a filter. */

import type { Command } from "commander";
import { hasCode } from "../../client/context/operation-context.ts";
import type { TaskHandle, TaskType } from "../../core.ts";
import { inWordingOf } from "../../work/display.ts";
import type { LibraryContext } from "../client-options.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import type { JsonObject } from "../format/json.ts";
import { table } from "../format/table.ts";
import { readTextLines, STDIN } from "../input.ts";
import { type Terminal, warn } from "../terminal.ts";
import { explainEmptySelection } from "./empty-selection.ts";
import { ScanReport } from "./scan-report.ts";
import { givenFilterFlags, refuseFilter, type Selection } from "./task-filter.ts";
import { escapeText, jsonText, tabSeparated } from "./work-arguments.ts";

/** Each task in flight can hold a result of 14 MiB. */
const CONCURRENCY = 8;

export type Targets = { readonly id: string } | { readonly ids: ReadonlySet<string> } | { readonly filter: Selection };

export interface TaskLine {
  /** The summary counts the tasks by this text. */
  readonly outcome: string;
  /** The columns after the ID and the outcome. */
  readonly cells: readonly string[];
  readonly json: JsonObject;
}

export interface TaskOperation {
  /** The table's headers for the outcome and the cells. */
  readonly headers: readonly string[];
  readonly run: (handle: TaskHandle<unknown>) => Promise<TaskLine>;
}

export function addTargets(command: Command): Command {
  return command
    .argument("<type>", "task type")
    .argument("[id]", "task ID")
    .option("--all", "every task that matches the filter")
    .option("--stdin", "the tasks whose IDs are on standard input, one on each line");
}

/** @param ownFlag a flag of the filter that also has a meaning without `--all` */
export async function targetsOf(
  terminal: Terminal,
  command: Command,
  id: string | undefined,
  filter: Selection,
  ownFlag?: string,
): Promise<Targets> {
  const { all, stdin } = command.opts<{ all?: true; stdin?: true }>();
  if ([id, all, stdin].filter((source) => source !== undefined).length !== 1)
    throw usageError("give one of a task ID, --all and --stdin");
  if (filter.prefix === "") throw usageError("--prefix is empty: give the start of the IDs, or omit the flag");
  if (all) return { filter };
  const flags = givenFilterFlags(command).filter((flag) => flag !== ownFlag);
  refuseFilter(flags, stdin ? "--stdin" : "a task ID");
  if (id !== undefined) return { id };
  if (terminal.stdinControl?.source().kind === "terminal") terminal.err("Enter one task ID per line, then Ctrl-D.\n");
  const ids = new Set((await readTextLines(terminal)).filter((line) => line.trim() !== ""));
  if (ids.size === 0) warn(terminal, `${STDIN} has no task IDs`);
  return { ids };
}

/** Any other error, such as a lost connection, would repeat for every task. */
function concernsOneTask(error: unknown): boolean {
  return hasCode(
    error,
    "TASK_UNKNOWN",
    "INVALID_ARGUMENT",
    "INVALID_VALUE",
    "RESULT_NOT_STORED",
    "MALFORMED",
    "FAILED_PRECONDITION",
  );
}

/** Prints a line for each task as soon as it and the earlier ones are complete. Only a table waits for the end. */
export async function forEachTask(
  { q, call, terminal, format, print }: LibraryContext,
  tasks: TaskType<unknown, unknown>,
  targets: Targets,
  { headers, run }: TaskOperation,
): Promise<void> {
  const rows: string[][] = [];
  const tableOf = (shown: string[][]): string => table(["ID", ...headers], shown);
  const printLine = (id: string, { outcome, cells, json }: TaskLine): void => {
    const row = [escapeText(id), outcome, ...cells];
    if (format === "table" && !("id" in targets)) return void rows.push(row);
    print({
      plain: () => tabSeparated([row]),
      table: () => tableOf([row]),
      json: () => ({ type: tasks.name, id, ...json }),
    });
  };
  if ("id" in targets) return printLine(targets.id, await run(tasks.handle(targets.id)));

  const counts = new Map<string, number>();
  const summary = (): string => [...counts].map(([outcome, count]) => `${count} ${outcome}`).join(", ") || "no tasks";
  using report = new ScanReport(terminal, summary);
  const stop = new AbortController();
  let [total, errors] = [0, 0];
  const start = async (id: string): Promise<TaskLine> => await run(tasks.handle(id));
  const visit = async (id: string, previous: Promise<void> | undefined): Promise<void> => {
    const [result] = await Promise.allSettled([start(id), previous]);
    report.clear();
    total++;
    if ("ids" in targets) report.onProgress({ examined: total, matched: total });
    if (result.status === "fulfilled") {
      counts.set(result.value.outcome, (counts.get(result.value.outcome) ?? 0) + 1);
      printLine(id, result.value);
      await terminal.drained?.();
    } else if (concernsOneTask(result.reason)) {
      counts.set("with an error", ++errors);
      terminal.err(`${jsonText(id)}: ${oneLine(inWordingOf(q, result.reason))}\n`);
    } else throw result.reason;
  };

  const source =
    "ids" in targets
      ? targets.ids
      : tasks.list({ ...targets.filter, signal: stop.signal, onProgress: report.onProgress });
  const inFlight: Promise<void>[] = [];
  try {
    for await (const task of source) {
      if (stop.signal.aborted) break;
      const id = typeof task === "string" ? task : task.id;
      inFlight.push(visit(id, inFlight.at(-1)).catch((error: unknown) => stop.abort(error)));
      if (inFlight.length === CONCURRENCY) await inFlight.shift();
    }
  } catch (error) {
    stop.abort(error);
  }
  await Promise.all(inFlight);
  report.clear();
  if (format === "table") terminal.out(tableOf(rows));
  if (counts.size > 0 || !stop.signal.aborted) terminal.err(`${summary()}\n`);
  stop.signal.throwIfAborted();
  if (total === 0 && "filter" in targets)
    await explainEmptySelection({ q, call, terminal, format }, tasks.name, targets.filter);
  if (errors > 0) throw callError(`the command failed for ${errors} of ${total} tasks, which are listed above`);
}

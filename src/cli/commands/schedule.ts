/** Implements the `quorate schedule` subcommands: `list`, `add`, `remove`, `trigger`, `pause` and `resume`. */

import { type Command, InvalidArgumentError, Option } from "commander";
import { MAX_PART_LENGTH } from "../../client/kv/names.ts";
import type { Missed, Overlap, Schedule, ScheduleOptions } from "../../core.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { DEFAULT_PRIORITY, describeSchedule, readable } from "../../work/display.ts";
import { isTaskKey } from "../../work/inputs.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { callError, usageError } from "../failure.ts";
import type { Json } from "../format/json.ts";
import { table } from "../format/table.ts";
import { readJsonArgument, readOptionalJson } from "../input.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { type Terminal, warn } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { labelOption, labelsText } from "./task-labels.ts";
import { escapeText, jsonText, longDuration, tabSeparated } from "./work-arguments.ts";

export function addSchedule(program: Command, terminal: Terminal): void {
  const schedule = program.command("schedule");
  setHelp(
    schedule,
    "Manage cron and interval schedules that submit tasks. Schedules fire only while a scheduler, such as `quorate worker --schedules`, is running.",
    [
      "quorate schedule add report --cron '0 9 * * 1-5' --time-zone Europe/Berlin --task report",
      "quorate schedule list -w table",
    ],
  );
  addAdd(schedule, terminal);
  addList(schedule, terminal);
  addRemove(schedule, terminal);
  addTrigger(schedule, terminal);
  addPause(
    schedule,
    terminal,
    "pause",
    "stop a schedule from submitting tasks",
    "Stop a schedule from submitting tasks until it is resumed. Replacing the schedule keeps the pause.",
  );
  addPause(
    schedule,
    terminal,
    "resume",
    "continue a paused schedule",
    "Continue a paused schedule with its next occurrence. The occurrences of the pause are not made up.",
  );
}

interface AddFlags {
  readonly task: string;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly every?: number;
  readonly input?: string;
  readonly missed?: Missed;
  readonly overlap?: Overlap;
  readonly limitKey?: string;
  readonly label?: ScheduleOptions["labels"];
  readonly priority?: number;
  readonly startAt?: number;
  readonly endAt?: number;
  readonly maxRuns?: number;
}

async function readInput(terminal: Terminal, flag: string | undefined): Promise<Json> {
  if (flag !== undefined) return await readJsonArgument(terminal, "--input", flag);
  const [toRead, toSkip] = ["pass --input -", "pass --input null"];
  if (terminal.stdinControl?.source().kind !== "socket")
    return await readOptionalJson(terminal, { absent: null, toRead, toSkip });
  // A shell's `<` and `|` give no socket, but every child process of Node has one, and most schedules have no input.
  warn(terminal, `standard input is a socket, and is not read: ${toRead} to read it, or ${toSkip}`);
  return null;
}

/** Requires an offset, so that the time does not depend on the machine's time zone. */
function parseTime(text: string): number {
  const [, day] = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/.exec(text) ?? [];
  const ms = Date.parse(text);
  // `Date` would read 30 February as a day in March.
  if (day !== undefined && !Number.isNaN(ms) && new Date(day).toISOString().startsWith(day)) return ms;
  throw new InvalidArgumentError("give a time with its offset, such as 2030-01-31T09:00Z or 2030-01-31T09:00+01:00");
}

function addAdd(schedule: Command, terminal: Terminal): void {
  const command = schedule
    .command("add")
    .summary("create or replace a schedule")
    .argument("<name>", "schedule name")
    .requiredOption("--task <type>", "task type to submit (required)")
    .option("--cron <pattern>", "cron expression: five fields, or six with seconds")
    .option("--time-zone <zone>", "time zone for --cron (default: UTC)")
    .option("--every <duration>", "fixed interval, instead of --cron", longDuration(1_000))
    .option("--input <json>", "JSON for the handler; - reads standard input (default: a redirected file, or null)")
    .addOption(
      new Option(
        "--missed <policy>",
        "how to catch up on runs missed while no scheduler was running (default: once)",
      ).choices(["skip", "once", "all"]),
    )
    .addOption(
      new Option("--overlap <policy>", "skip drops a run while an earlier task is unfinished (default: allow)").choices(
        ["allow", "skip"],
      ),
    )
    .option("--limit-key <key>", "key for the task type's per-key limits")
    .addOption(labelOption("label of the tasks"))
    .option("--priority <number>", "priority, from 0 (highest) to 9 (default: 5)", wholeNumber(0, 9))
    .option("--start-at <time>", "earliest due time, such as 2030-01-31T09:00Z", parseTime)
    .option("--end-at <time>", "latest due time", parseTime)
    .option(
      "--max-runs <number>",
      "most tasks to submit; replacing the schedule keeps the count",
      wholeNumber(1, Number.MAX_SAFE_INTEGER),
    );
  setHelp(command, "Create or replace a schedule, and print its next run time.", [
    "quorate schedule add report --cron '0 9 * * 1-5' --time-zone Europe/Berlin --task report",
    "quorate schedule add sweep --every 10m --task sweep --missed skip --overlap skip",
  ]);
  addClientOptions(command).action(async (name: string, flags: AddFlags) => {
    const { task, cron, timeZone, every, input, missed, overlap, limitKey: key, priority } = flags;
    if ((cron === undefined) === (every === undefined)) {
      throw usageError("specify exactly one of --cron and --every");
    }
    if (timeZone !== undefined && cron === undefined) throw usageError("--time-zone requires --cron");
    if (key !== undefined && !isTaskKey(key))
      throw usageError(`--limit-key has ${flags.limitKey?.length} characters: give 1 to ${MAX_PART_LENGTH}`);
    const when =
      cron === undefined ? { everyMs: every ?? 0 } : { cron, ...(timeZone === undefined ? {} : { timeZone }) };
    const options: ScheduleOptions = {
      ...when,
      task,
      input: await readInput(terminal, input),
      ...(missed === undefined ? {} : { missed }),
      ...(overlap === undefined ? {} : { overlap }),
      ...(key === undefined ? {} : { key }),
      ...(priority === undefined ? {} : { priority }),
      ...(flags.label === undefined ? {} : { labels: flags.label }),
      bounds: { startAt: flags.startAt, endAt: flags.endAt, maxRuns: flags.maxRuns },
    };
    await withQuorate(terminal, command, {}, async ({ q, print }) => {
      const next = await q.schedules.put(name, options);
      const listed = next === null ? (await q.schedules.list()).find((each) => each.name === name) : undefined;
      const shown = describeNextRun(listed ?? { ...options, name, next });
      print({
        plain: () => `${shown}\n`,
        table: () => table(["SCHEDULE", "NEXT"], [[escapeText(name), shown]]),
        json: () => ({ schedule: name, next: formatNextRun(next) }),
      });
    });
  });
}

function formatNextRun(next: number | null): string {
  return next === null ? "never" : new Date(next).toISOString();
}

/** An ISO date with the offset of the schedule's time zone. */
function describeNextRun(schedule: Schedule): string {
  const { next } = schedule;
  if (describeSchedule(schedule).paused) return "paused";
  if (next === null || schedule.cron === undefined) return formatNextRun(next);
  const [, offset, sign, hours, minutes] = /GMT(([+-])(\d\d):(\d\d))$/.exec(zonedText(next, schedule.timeZone)) ?? [];
  const offsetMs = (Number(`${sign}${hours}`) * 60 + Number(`${sign}${minutes}`)) * 60_000;
  return offsetMs ? formatNextRun(next + offsetMs).replace("Z", `${offset}`) : formatNextRun(next);
}

/** Returns "" for a time zone that is newer than this runtime. */
function zonedText(ms: number, timeZone = "UTC"): string {
  try {
    return new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" }).format(ms);
  } catch {
    return "";
  }
}

function addList(schedule: Command, terminal: Terminal): void {
  const command = schedule.command("list").summary("list schedules");
  setHelp(
    command,
    "List schedules: name, timing, task type, next run, missed-run policy and input, then overlap policy, key and priority if one of them is set. Table and JSON output add the labels.",
    ["quorate schedule list -w table"],
  );
  addClientOptions(command).action(() =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const schedules = await q.schedules.list();
      const rows = schedules.map((entry) => [...rowOf(entry), labelsText(describeSchedule(entry).labels)]);
      print({
        // Scripts may read the input as the rest of the line, so the later columns appear only if they are used.
        plain: () =>
          tabSeparated(schedules.map((entry) => rowOf(entry).slice(0, hasTaskOptions(entry) ? undefined : 6))),
        table: () =>
          table(["SCHEDULE", "WHEN", "TASK", "NEXT", "MISSED", "INPUT", "OVERLAP", "KEY", "PRIORITY", "LABELS"], rows),
        json: () => ({
          schedules: schedules.map((entry) => ({
            ...(entry as object as Readonly<Record<string, Json>>),
            input: readable(entry.input) as Json,
            next: formatNextRun(entry.next),
          })),
        }),
      });
    }),
  );
}

function hasTaskOptions(schedule: Schedule): boolean {
  const { key, priority } = describeSchedule(schedule);
  return schedule.overlap === "skip" || (key ?? priority) !== undefined;
}

function describeBounds({ bounds }: Schedule): string {
  if (typeof bounds?.runs !== "number") return "";
  const { startAt, endAt, maxRuns, runs } = bounds;
  return [
    startAt === undefined ? "" : ` from ${new Date(startAt).toJSON()}`,
    endAt === undefined ? "" : ` until ${new Date(endAt).toJSON()}`,
    maxRuns === undefined ? "" : ` (${runs} of ${maxRuns} runs)`,
  ].join("");
}

function rowOf(schedule: Schedule): string[] {
  const { name, task, missed = "once", input, overlap, ...when } = schedule;
  const { key = "", priority = DEFAULT_PRIORITY } = describeSchedule(schedule);
  const text =
    when.cron === undefined ? `every ${formatDuration(when.everyMs)}` : `${when.cron} ${when.timeZone ?? "UTC"}`;
  return [
    escapeText(name),
    escapeText(text + describeBounds(schedule)),
    escapeText(task),
    describeNextRun(schedule),
    missed,
    escapeText(jsonText(input)),
    overlap === "skip" ? overlap : "allow",
    escapeText(key),
    String(priority),
  ];
}

function addRemove(schedule: Command, terminal: Terminal): void {
  const command = schedule.command("remove").summary("delete a schedule").argument("<name>", "schedule name");
  setHelp(command, "Delete a schedule. Tasks that it already submitted are not affected.", [
    "quorate schedule remove report",
  ]);
  addClientOptions(command).action((name: string) =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      if (!(await q.schedules.delete(name))) throw notFoundError(name);
      print({
        plain: () => byteStringOfText(`${name} removed\n`),
        table: () => table(["REMOVED"], [[escapeText(name)]]),
        json: () => ({ removed: name }),
      });
    }),
  );
}

function addTrigger(schedule: Command, terminal: Terminal): void {
  const command = schedule
    .command("trigger")
    .summary("submit a schedule's task now")
    .argument("<name>", "schedule name");
  setHelp(command, "Submit a schedule's task now and print the task ID. Scheduled runs are not affected.", [
    "quorate schedule trigger report",
  ]);
  addClientOptions(command).action((name: string) =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const task = await q.schedules.trigger(name);
      if (task === null) throw notFoundError(name);
      if (task.duplicate)
        warn(terminal, "no task was submitted: the schedule skips overlapping runs, and this task is unfinished");
      print({
        plain: () => byteStringOfText(`${task.id}\n`),
        table: () => table(["TYPE", "ID"], [[escapeText(task.type), escapeText(task.id)]]),
        json: () => ({ type: task.type, id: task.id }),
      });
    }),
  );
}

function addPause(
  schedule: Command,
  terminal: Terminal,
  verb: "pause" | "resume",
  summary: string,
  help: string,
): void {
  const command = schedule.command(verb).summary(summary).argument("<name>", "schedule name");
  setHelp(command, help, [`quorate schedule ${verb} report`]);
  addClientOptions(command).action((name: string) =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      if (!(await q.schedules[verb](name))) throw notFoundError(name);
      print({
        plain: () => byteStringOfText(`${name} ${verb}d\n`),
        table: () => table(["SCHEDULE", "PAUSED"], [[escapeText(name), String(verb === "pause")]]),
        json: () => ({ schedule: name, paused: verb === "pause" }),
      });
    }),
  );
}

function notFoundError(name: string): Error {
  return callError(`schedule ${JSON.stringify(name)} not found: list them with quorate schedule list`);
}

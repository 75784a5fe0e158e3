/** Implements the `quorate schedule` subcommands: `list`, `add`, `remove` and `trigger`. */
import { type Command, Option } from "commander";
import type { Missed, Schedule, ScheduleOptions } from "../../client/work/schedules/schedules.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { callError, usageError } from "../failure.ts";
import type { Json } from "../format/json.ts";
import { table } from "../format/table.ts";
import { isStdinRedirected, readJsonArgument } from "../input.ts";
import { type Terminal, warn } from "../terminal.ts";
import { setHelp } from "./help.ts";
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
}

interface AddFlags {
  readonly task: string;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly every?: number;
  readonly input?: string;
  readonly missed?: Missed;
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
    .option("--input <json>", "JSON for the handler; - reads standard input (default: null)")
    .addOption(
      new Option(
        "--missed <policy>",
        "how to catch up on runs missed while no scheduler was running (default: once)",
      ).choices(["skip", "once", "all"]),
    );
  setHelp(command, "Create or replace a schedule, and print its next run time.", [
    "quorate schedule add report --cron '0 9 * * 1-5' --time-zone Europe/Berlin --task report",
    "quorate schedule add sweep --every 10m --task sweep --missed skip",
  ]);
  addClientOptions(command).action(async (name: string, flags: AddFlags) => {
    const { task, cron, timeZone, every, input, missed } = flags;
    if ((cron === undefined) === (every === undefined)) {
      throw usageError("specify exactly one of --cron and --every");
    }
    if (timeZone !== undefined && cron === undefined) throw usageError("--time-zone requires --cron");
    if (input === undefined && isStdinRedirected(terminal))
      warn(terminal, "standard input is not read, so the input is null; pass --input - to read it");
    const when =
      cron === undefined ? { everyMs: every ?? 0 } : { cron, ...(timeZone === undefined ? {} : { timeZone }) };
    const options: ScheduleOptions = {
      ...when,
      task,
      input: await readJsonArgument(terminal, "--input", input ?? "null"),
      ...(missed === undefined ? {} : { missed }),
    };
    await withQuorate(terminal, command, {}, async ({ q, print }) => {
      const next = formatNextRun(await q.schedules.put(name, options));
      print({
        plain: () => `${next}\n`,
        table: () => table(["SCHEDULE", "NEXT"], [[escapeText(name), next]]),
        json: () => ({ schedule: name, next }),
      });
    });
  });
}

function formatNextRun(next: number | null): string {
  return next === null ? "never" : new Date(next).toISOString();
}

function addList(schedule: Command, terminal: Terminal): void {
  const command = schedule.command("list").summary("list schedules");
  setHelp(command, "List schedules: name, timing, task type, next run, missed-run policy and input.", [
    "quorate schedule list -w table",
  ]);
  addClientOptions(command).action(() =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const schedules = await q.schedules.list();
      const rows = schedules.map(rowOf);
      print({
        plain: () => tabSeparated(rows),
        table: () => table(["SCHEDULE", "WHEN", "TASK", "NEXT", "MISSED", "INPUT"], rows),
        json: () => ({
          schedules: schedules.map((entry) => ({
            ...(entry as object as Readonly<Record<string, Json>>),
            next: formatNextRun(entry.next),
          })),
        }),
      });
    }),
  );
}

function rowOf({ name, task, next, missed = "once", input, ...when }: Schedule): string[] {
  const text =
    when.cron === undefined ? `every ${formatDuration(when.everyMs)}` : `${when.cron} ${when.timeZone ?? "UTC"}`;
  return [
    escapeText(name),
    escapeText(text),
    escapeText(task),
    formatNextRun(next),
    missed,
    escapeText(jsonText(input)),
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
      print({
        plain: () => byteStringOfText(`${task.id}\n`),
        table: () => table(["TYPE", "ID"], [[escapeText(task.type), escapeText(task.id)]]),
        json: () => ({ type: task.type, id: task.id }),
      });
    }),
  );
}

function notFoundError(name: string): Error {
  return callError(`schedule ${JSON.stringify(name)} not found: list them with quorate schedule list`);
}

/** Implements `quorate task limits`, which shows and changes the limits of one key. */

import { type Command, InvalidArgumentError, Option } from "commander";
import type { KeyOverride } from "../../core.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { lastsUntilResumed } from "../../work/display.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { table } from "../format/table.ts";
import { parseZonedTime, wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { addAllowUnknown, requireKnown } from "./known-name.ts";
import { escapeText, longDuration, tabSeparated, withoutUndefined } from "./work-arguments.ts";

type Rate = NonNullable<KeyOverride["rate"]>;

interface LimitFlags {
  readonly concurrency?: number | "default";
  readonly rate?: Rate | "default";
  readonly pauseFor?: number;
  readonly pauseUntil?: number;
  readonly resume?: boolean;
}

function orDefault<T>(parse: (text: string) => T): (text: string) => T | "default" {
  return (text) => (text === "default" ? text : parse(text));
}

function parseRate(text: string): Rate {
  const [, limit, window] = /^(\d+)\/(.+)$/.exec(text) ?? [];
  if (limit === undefined || window === undefined)
    throw new InvalidArgumentError("It must be starts/window, such as 100/1m, or default.");
  return { limit: wholeNumber(1)(limit), windowMs: longDuration(1)(window) };
}

function parseTime(text: string): number {
  const ms = parseZonedTime(text);
  if (ms === null || ms <= Date.now())
    throw new InvalidArgumentError("It must be a future time with a zone, such as 2040-01-31T08:00Z.");
  return ms;
}

function pauseText(until: number | null): string {
  if (until === null) return "not paused";
  return lastsUntilResumed(until) ? "until resumed" : new Date(until).toISOString();
}

export function addLimits(task: Command, terminal: Terminal): void {
  const command = task
    .command("limits")
    .summary("show or change the limits of a key")
    .argument("<type>", "task type")
    .argument("<key>", "key that the tasks are submitted with")
    .option("--concurrency <number>", "maximum concurrent tasks, or default", orDefault(wholeNumber(1)))
    .option("--rate <starts/window>", "maximum starts per window, such as 100/1m, or default", orDefault(parseRate))
    .option("--pause-for <duration>", "start no task of the key for this long", longDuration(1))
    .addOption(
      new Option("--pause-until <time>", "start no task of the key before this ISO 8601 time")
        .argParser(parseTime)
        .conflicts("pauseFor"),
    )
    .addOption(new Option("--resume", "end the key's pause").conflicts(["pauseFor", "pauseUntil"]));
  setHelp(
    command,
    "Change a key's limits for all workers, and print its concurrency, its rate and the end of its pause. Omitted limits stay as they are, and default stands for the task type's setting.",
    [
      "quorate task limits sync customer-7 --concurrency 10 --rate 100/1m",
      "quorate task limits sync customer-7 --pause-for 15m",
      "quorate task limits sync customer-7 --concurrency default --resume",
    ],
  );
  addClientOptions(addAllowUnknown(command, "task")).action((type: string, key: string, flags: LimitFlags) =>
    withQuorate(terminal, command, {}, async ({ q, print, call }) => {
      const until = flags.pauseFor === undefined ? flags.pauseUntil : Date.now() + flags.pauseFor;
      const changes = withoutUndefined({
        concurrency: flags.concurrency === "default" ? null : flags.concurrency,
        rate: flags.rate === "default" ? null : flags.rate,
        pausedUntil: flags.resume === true ? null : until,
      });
      const tasks = q.tasks.type(type);
      const isChange = Object.keys(changes).length > 0;
      if (isChange) await requireKnown({ q, call }, command, "task", type);
      const limits = await (isChange ? tasks.setLimits(key, changes, call) : tasks.limits(key, call));
      const { concurrency = null, rate = null, pausedUntil = null } = limits;
      const row = [
        `${concurrency ?? "default"}`,
        rate === null ? "default" : `${rate.limit}/${formatDuration(rate.windowMs)}`,
        pauseText(pausedUntil),
      ];
      print({
        plain: () => tabSeparated([row]),
        table: () =>
          table(["TYPE", "KEY", "CONCURRENCY", "RATE", "PAUSED UNTIL"], [[escapeText(type), escapeText(key), ...row]]),
        json: () => ({ type, key, concurrency, rate, pausedUntil }),
      });
    }),
  );
}

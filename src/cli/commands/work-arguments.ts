/** Argument parsers and output helpers shared by the `queue`, `task` and `schedule` subcommands. */

import { type Command, InvalidArgumentError, Option } from "commander";
import type { TaskDebounceOptions, UniqueOptions } from "../../core.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { readable } from "../../work/display.ts";
import { debounceOptions, uniqueOptions } from "../../work/inputs.ts";
import { usageError } from "../failure.ts";
import { plainRows, printable } from "../format/table.ts";
import { duration, wholeNumber } from "../parse-arguments.ts";

const YEAR_MS = 365 * 86_400_000;

/** Returns a parser for the delays and timeouts of messages and tasks, which may be up to a year. */
export function longDuration(minMs: number): (text: string) => number {
  return duration(minMs, YEAR_MS);
}

/** Parses the `type=id` value of a repeatable option, and appends it to the previous values. */
export function collectTaskRef(
  text: string,
  previous: readonly { readonly type: string; readonly id: string }[] = [],
): readonly { readonly type: string; readonly id: string }[] {
  const separator = text.indexOf("=");
  if (separator < 1 || separator === text.length - 1)
    throw new InvalidArgumentError("It must be type=id, such as count=17.");
  return [...previous, { type: text.slice(0, separator), id: text.slice(separator + 1) }];
}

/** Returns a repeatable `--state` option. */
export function statesOption(description: string, states: readonly string[]): Option {
  return new Option("--state <state>", `${description}; repeatable`)
    .choices(states)
    .argParser((state: string, previous: readonly string[] | undefined) => {
      if (!states.includes(state)) throw new InvalidArgumentError(`Allowed choices are ${states.join(", ")}.`);
      return [...(previous ?? []), state];
    });
}

export function addDebounceOptions(command: Command, item: "task" | "message"): void {
  command
    .option(
      "--debounce <duration>",
      `delay the ${item}, and replace it if its key is used again meanwhile`,
      longDuration(1),
    )
    .addOption(new Option("--debounce-key <key>", "key for --debounce").conflicts(["id", "idField"]));
  if (item === "message") return;
  command
    .option(
      "--debounce-max-wait <duration>",
      "with --debounce: longest delay after the first submission",
      longDuration(1),
    )
    .option(
      "--collect <max-items>",
      "with --debounce: append the input, an array, instead of replacing it",
      wholeNumber(1, 1_000),
    );
}

export function debounceOf(command: Command): TaskDebounceOptions | undefined {
  const { debounce: windowMs, debounceKey: key } = command.opts<{ debounce?: number; debounceKey?: string }>();
  const { debounceMaxWait: maxWaitMs, collect: maxItems } = command.opts<{
    debounceMaxWait?: number;
    collect?: number;
  }>();
  const collect = maxItems === undefined ? undefined : { maxItems };
  if (windowMs !== undefined && key !== undefined)
    return {
      ...debounceOptions({ key, windowMs }, command.name(), "debounce"),
      ...withoutUndefined({ maxWaitMs, collect }),
    };
  if ((maxWaitMs ?? maxItems) !== undefined)
    throw usageError("--debounce-max-wait and --collect need --debounce and --debounce-key");
  if ((windowMs ?? key) !== undefined) throw usageError("give --debounce and --debounce-key together");
  return undefined;
}

export function addUniqueOptions(command: Command): void {
  const key = new Option("--unique-key <key>", "create no new task while another one holds this key");
  const until = new Option("--unique-until <when>", "how long the task holds its --unique-key");
  // With --lines, all but the first line would be dropped.
  command.addOption(key.conflicts(["lines", "debounce"])).addOption(until.choices(["started", "finished"]));
  command.option("--unique-replace", "cancel the task that holds the --unique-key, and take the key");
}

export function uniqueOf(command: Command): UniqueOptions | undefined {
  const { uniqueKey: key, uniqueUntil: until } = command.opts<{
    uniqueKey?: string;
    uniqueUntil?: UniqueOptions["until"];
  }>();
  const replacing = command.opts<{ uniqueReplace?: true }>().uniqueReplace && ({ onConflict: "replace" } as const);
  if (replacing && (key === undefined || until !== "finished"))
    throw usageError("--unique-replace needs --unique-key and --unique-until finished");
  if (key !== undefined && until !== undefined)
    return uniqueOptions({ key, until, ...replacing }, command.name(), "unique");
  if ((key ?? until) !== undefined) throw usageError("give --unique-key and --unique-until together");
  return undefined;
}

/** Returns the options that were given. */
export function withoutUndefined<T extends object>(given: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(given).filter(([, option]) => option !== undefined)) as never;
}

/** Escapes untrusted text so that it is safe to print on a terminal. */
export function escapeText(text: string): string {
  return printable(byteStringOfText(text));
}

/** Formats an untrusted value as one line of JSON, with control characters escaped. */
export function jsonText(value: unknown): string {
  return escapeControls(String(JSON.stringify(readable(value) ?? null)));
}

/** Formats rows as tab-separated plain output. */
export function tabSeparated(rows: readonly (readonly string[])[]): string {
  return plainRows(rows, "\t");
}

/** Collects an async iterable into an array. */
export async function toArray<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

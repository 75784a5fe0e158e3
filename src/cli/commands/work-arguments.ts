/** How words on the command line are read that say something of messages, tasks and schedules. */
import { InvalidArgumentError } from "commander";
import { escapeControls } from "../../shared/node/control-characters.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { plainRows, printable } from "../format/table.ts";
import { duration } from "../parse-arguments.ts";

const YEAR_MS = 365 * 86_400_000;

/** For a time that messages and tasks wait: up to a year. */
export function longDuration(minMs: number): (text: string) => number {
  return duration(minMs, YEAR_MS);
}

/** `type=id` of a task; may be given several times. */
export function collectTaskRef(
  text: string,
  previous: readonly { readonly type: string; readonly id: string }[] = [],
): readonly { readonly type: string; readonly id: string }[] {
  const separator = text.indexOf("=");
  if (separator < 1 || separator === text.length - 1)
    throw new InvalidArgumentError("It must be type=id, such as count=17.");
  return [...previous, { type: text.slice(0, separator), id: text.slice(separator + 1) }];
}

/** Texts of others, as they may be shown. */
export function escapeText(text: string): string {
  return printable(byteStringOfText(text));
}

/** A value of others on one line. */
export function jsonText(value: unknown): string {
  return escapeControls(String(JSON.stringify(value ?? null)));
}

/** Columns, as plain output has them. */
export function tabSeparated(rows: readonly (readonly string[])[]): string {
  return plainRows(rows, "\t");
}

/** All of them. */
export async function toArray<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

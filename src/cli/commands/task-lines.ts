/** Implements `quorate task submit --lines`. */

import type { Command } from "commander";
import { identifier } from "../../client/kv/names.ts";
import type { SubmitOptions, TaskSubmission } from "../../core.ts";
import { withQuorate } from "../client-options.ts";
import { usageError } from "../failure.ts";
import type { Json } from "../format/json.ts";
import { table } from "../format/table.ts";
import { readTextLines, STDIN, warnIfArray } from "../input.ts";
import { parseExactJson } from "../json-input.ts";
import { type Terminal, warn } from "../terminal.ts";
import { escapeText, jsonText, tabSeparated } from "./work-arguments.ts";

/**
 * Submits one task for each line of JSON on standard input. All lines are parsed first, so that nothing is submitted if
 * one is invalid.
 */
export async function submitLines(
  terminal: Terminal,
  command: Command,
  type: string,
  options: SubmitOptions,
): Promise<void> {
  const { idField } = command.opts<{ readonly idField?: string }>();
  let hasWarned = false;
  const warnFirst = (message: string): void => {
    if (!hasWarned) warn(terminal, message);
    hasWarned = true;
  };
  const lines = warnIfArray(terminal, await readTextLines(terminal));
  const submissions = lines.flatMap((line, at): TaskSubmission<Json>[] => {
    if (line.trim() === "") return [];
    const where = `line ${at + 1} of ${STDIN}`;
    const input = parseExactJson(line, where, warnFirst);
    return [{ ...options, input, ...(idField === undefined ? {} : { id: idOf(input, idField, where) }) }];
  });
  if (submissions.length === 0) warn(terminal, `${STDIN} has no lines of JSON, so no tasks are submitted`);
  await withQuorate(terminal, command, {}, async ({ q, print }) => {
    const handles = await q.tasks.type<Json, unknown>(type).submitAll(submissions);
    const tasks = handles.map(({ id, duplicate }) => ({ id, duplicate }));
    print({
      plain: () =>
        tabSeparated(tasks.map(({ id, duplicate }) => (duplicate ? [escapeText(id), "duplicate"] : [escapeText(id)]))),
      table: () =>
        table(
          ["TYPE", "ID", "DUPLICATE"],
          tasks.map(({ id, duplicate }) => [escapeText(type), escapeText(id), String(duplicate)]),
        ),
      json: () => ({ type, tasks }),
    });
  });
}

function idOf(input: Json, field: string, where: string): string {
  const id: unknown = typeof input === "object" && input !== null ? Reflect.get(input, field) : undefined;
  if (typeof id !== "string" && typeof id !== "number")
    throw usageError(`${where} has no string or number in the field ${jsonText(field)}: add it, or change --id-field`);
  identifier(String(id), where, field);
  return String(id);
}

/** Formats a task's details and errors for a terminal. */
import type { TaskDetails } from "../../client/work/tasks/handle.ts";
import type { TaskError } from "../../client/work/tasks/task-error.ts";
import { escapeText, jsonText } from "./work-arguments.ts";

/**
 * Returns a task's details as rows of a field name and a value. Each line of a stack trace is a row with an empty field
 * name.
 */
export function detailRows(details: TaskDetails<unknown>): string[][] {
  const rows = [["input", "input" in details ? escapeText(jsonText(details.input)) : "(not retained)"]];
  for (const event of ["submitted", "due", "started", "finished"] as const) {
    const at = details[`${event}At`];
    if (at !== undefined) rows.push([event, timestamp(at)]);
  }
  for (const { type, id } of details.after) rows.push(["after", escapeText(`${type}=${id}`)]);
  for (const { attempt, startedAt, failedAt, error } of details.errors) {
    rows.push([`attempt ${attempt}`, `started ${timestamp(startedAt)}, failed ${timestamp(failedAt)}`]);
    rows.push(...errorLines(error).map((line) => ["", line]));
  }
  return rows;
}

/** Formats an error with its stack, code and causes. Control characters are escaped. */
export function errorLines({ name, message, stack = "", code, cause, errors = [] }: TaskError): string[] {
  const text = stack !== "" && stack.includes(message) ? stack : `${name}: ${message}\n${stack}`;
  const nested = (label: string, inner: TaskError): string[] =>
    errorLines(inner).map((line, at) => (at === 0 ? `  ${label}: ${line}` : `  ${line}`));
  return [
    ...text.trimEnd().split(/\r?\n/).map(escapeText),
    ...(code === undefined ? [] : [`  code: ${escapeText(code)}`]),
    ...errors.flatMap((inner, at) => nested(`errors[${at}]`, inner)),
    ...(cause === undefined ? [] : nested("caused by", cause)),
  ];
}

function timestamp(unixMs: number): string {
  return new Date(unixMs).toJSON() ?? String(unixMs);
}

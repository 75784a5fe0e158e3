/** Formats a task's details, steps and errors for a terminal. */

import type { TaskDetails, TaskError, TaskHolder, TaskRewind, TaskStep, TaskWait } from "../../core.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { heldBySentence } from "../../work/operations.ts";
import { labelsText } from "./task-labels.ts";
import { escapeText, jsonText } from "./work-arguments.ts";

const WAIT_NOUNS: Record<TaskWait["kind"], string> = {
  step: "step",
  sleep: "sleep",
  receive: "message",
  call: "child",
};
/** Keeps a timeline readable. `task step` prints the whole result. */
const MAX_RESULT_CHARS = 200;

/**
 * Returns a task's details as rows of a field name and a value. Each line of a stack trace is a row with an empty field
 * name.
 */
export function detailRows(details: TaskDetails<unknown>): string[][] {
  const rows = [["input", "input" in details ? escapeText(jsonText(details.input)) : "(not retained)"]];
  rows.push(...labelRows(details));
  for (const event of ["submitted", "due", "started", "finished"] as const) {
    const at = details[`${event}At`];
    if (at !== undefined) rows.push([event, timestamp(at)]);
  }
  for (const { type, id } of details.after) rows.push(["after", escapeText(`${type}=${id}`)]);
  if (details.parent) rows.push(["parent", escapeText(`${details.parent.type}=${details.parent.id}`)]);
  for (const link of ["follows", "follower", "replaces", "replacedBy"] as const) {
    const task = details[link];
    if (task) rows.push([link === "replacedBy" ? "replaced by" : link, escapeText(`${task.type}=${task.id}`)]);
  }
  const rewinds = [...(details.rewinds ?? [])];
  for (const step of details.steps ?? []) {
    rows.push(...rewinds.splice(0, rewinds.findLastIndex(({ at }) => at <= step.startedAt) + 1).map(rewindRow));
    rows.push([step.kind, escapeText(stepText(step))]);
    if (step.error) rows.push(...errorLines(step.error).map((line) => ["", line]));
  }
  rows.push(...rewinds.map(rewindRow));
  for (const { name, id, sentAt, rejection } of details.pendingMessages ?? []) {
    rows.push(["pending message", escapeText(`${jsonText(name)} sent ${timestamp(sentAt)}, ID ${jsonText(id)}`)]);
    if (rejection !== undefined) rows.push(["", escapeText(`rejected: ${rejection}`)]);
  }
  for (const { attempt, startedAt, failedAt, error } of details.errors) {
    rows.push([`attempt ${attempt}`, `started ${timestamp(startedAt)}, failed ${timestamp(failedAt)}`]);
    rows.push(...errorLines(error).map((line) => ["", line]));
  }
  return rows;
}

/** Returns the worker and start time of a running task, as rows of a field name and a value. */
export function workerRows(worker: TaskHolder | undefined): [string, string][] {
  if (worker === undefined) return [];
  const { host, pid, session, startedAt } = worker;
  const rows: [string, string][] = [["worker", escapeText(host ? `${host}, PID ${pid}` : `session ${session}`)]];
  return startedAt === undefined ? rows : [...rows, ["running since", timestamp(startedAt)]];
}

export function keyRows({ key }: Pick<TaskDetails<unknown>, "key">): [string, string][] {
  return key === undefined ? [] : [["key", escapeText(key)]];
}

export function labelRows({ labels }: Pick<TaskDetails<unknown>, "labels">): [string, string][] {
  return labels === undefined ? [] : [["labels", labelsText(labels)]];
}

/** Describes the waits of a suspended task, as one item. Returns no item if there are none. */
export function waitsText(waits: readonly TaskWait[] = []): string[] {
  const described = waits.map(({ kind, name, dueAt, child }) => {
    if (kind === "call" && child === undefined) return `group ${jsonText(name.replace(/^settled: /, ""))}`;
    const until = dueAt === undefined ? "" : ` until ${timestamp(dueAt)}`;
    return `${WAIT_NOUNS[kind]} ${jsonText(name)}${child ? ` (${child.type}=${child.id})` : ""}${until}`;
  });
  return described.length === 0 ? [] : [`waiting for ${described.join(", ")}`];
}

export function postponedText(postponed: TaskDetails<unknown>["postponed"]): string[] {
  return postponed === undefined ? [] : [`postponed (${postponed.code}): ${postponed.message}`];
}

/** Says what holds a task, as one item. Returns no item if nothing does. */
export function holdText(type: string, status: Pick<TaskDetails<unknown>, "heldBy" | "key">): string[] {
  const parts = heldBySentence(type, status).map((part) => {
    if (typeof part === "string") return part;
    if ("time" in part) return timestamp(part.time);
    if (!("task" in part)) return jsonText("key" in part ? part.key : part.type);
    return part.task.type === type ? jsonText(part.task.id) : `${part.task.type}=${part.task.id}`;
  });
  return parts.length === 0 ? [] : [parts.join("")];
}

function rewindRow({ at, id, from, messages, stepCount }: TaskRewind): string[] {
  const parts = [
    `to ${from.kind} ${jsonText(from.name)}${from.occurrence > 1 ? ` #${from.occurrence}` : ""} at ${timestamp(at)}`,
    `repeated ${stepCount} ${stepCount === 1 ? "step" : "steps"}`,
    `${messages === "keep" ? "kept" : "discarded"} messages`,
    ...(id === undefined ? [] : [`ID ${jsonText(id)}`]),
  ];
  return ["rewind", escapeText(parts.join(", "))];
}

function stepText(step: TaskStep): string {
  const { name, occurrence, state, startedAt, finishedAt, dueAt, child, result, omittedResultBytes } = step;
  const parts = [
    `${jsonText(name)}${occurrence > 1 ? ` #${occurrence}` : ""} ${state === "timedOut" ? "timed out" : state}`,
    `started ${timestamp(startedAt)}`,
  ];
  if (finishedAt !== undefined) parts.push(`took ${formatDuration(Math.max(0, finishedAt - startedAt))}`);
  else if (dueAt !== undefined) parts.push(`due ${timestamp(dueAt)}`);
  if (child !== undefined) parts.push(`child ${child.type}=${child.id}`);
  if (result !== undefined) {
    const text = jsonText(result);
    // The cut must not leave half of a surrogate pair.
    const start = text.slice(0, MAX_RESULT_CHARS).replace(/\p{Surrogate}$/u, "");
    parts.push(`result ${text.length > MAX_RESULT_CHARS ? `${start}…` : text}`);
  }
  if (omittedResultBytes !== undefined) parts.push(`omitted a result of ${omittedResultBytes} bytes`);
  return parts.join(", ");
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

export function timestamp(unixMs: number): string {
  return new Date(unixMs).toJSON() ?? String(unixMs);
}

/**
 * The exported history of a task. Values keep their stored form, so ciphertext stays encrypted. They are strings, so
 * that a tool which reformats the JSON changes no number and no order of keys.
 */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { byteStringOfText, textOf } from "../../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { chunkPathsOf, type StepData, stepsIn, valueOf } from "../../format/steps/step-format.ts";
import { isJob } from "../../format/task/format.ts";

export const HISTORY_FORMAT = "quorate-task-history";
export const HISTORY_VERSION = 1;

/** What a replay needs of one task, as plain JSON. Encrypted values stay encrypted. */
export interface TaskHistory {
  /** Always `quorate-task-history`. */
  readonly format: string;
  readonly version: number;
  readonly type: string;
  readonly id: string;
  /** The revision of the store at which everything was read. */
  readonly revision: number;
  readonly attempt: number;
  readonly priority: number;
  /** In Unix milliseconds. */
  readonly submittedAt: number;
  /** The input and the options of the submission. This and the following fields are opaque. */
  readonly job: string;
  readonly checkpoint: string;
  readonly dependencies: string;
  readonly steps: Readonly<Record<string, string | { readonly base64: string }>>;
}

/** An element of `TaskHistory.dependencies`. */
export function encodeSteps(data: StepData): TaskHistory["steps"] {
  // A chunk can end inside a character.
  const encode = (value: ByteString): TaskHistory["steps"][string] => {
    const text = textOf(value);
    return byteStringOfText(text) === value ? text : { base64: btoa(value) };
  };
  return Object.fromEntries(Array.from(data, ([path, value]) => [path, encode(value)]));
}

export function decodeSteps(steps: TaskHistory["steps"]): StepData {
  return new Map(
    Object.entries(steps).map(([path, value]) => [
      path,
      typeof value === "string" ? byteStringOfText(value) : atob(value.base64),
    ]),
  );
}

/**
 * @param name identifies the value in errors
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function checkHistory(given: unknown, name: string): TaskHistory {
  const history = Object(given) as TaskHistory;
  if (history.format !== HISTORY_FORMAT) {
    throw invalidArgument(`${name} is not a task's history: give the JSON of exportHistory() or quorate task export`);
  }
  if (history.version > HISTORY_VERSION) {
    throw invalidArgument(`${name} has version ${history.version}, limit is ${HISTORY_VERSION}: upgrade Quorate`);
  }
  const check = (field: keyof TaskHistory, isValid: () => boolean): void => {
    let reason = "";
    try {
      if (isValid()) return;
    } catch (error) {
      reason = ` (${reasonOf(error)})`;
    }
    const problem = history[field] === undefined ? "is missing" : `is damaged${reason}`;
    throw invalidArgument(`${name}: the field ${field} ${problem}: export the task again`);
  };
  for (const field of ["version", "revision", "attempt", "priority", "submittedAt"] as const) {
    check(field, () => Number.isFinite(history[field]));
  }
  for (const field of ["type", "id", "job", "checkpoint", "dependencies"] as const) {
    check(field, () => typeof history[field] === "string");
  }
  check("job", () => {
    const job: unknown = JSON.parse(history.job);
    return isJob(job) && typeof job.run === "string";
  });
  check("dependencies", () => Array.isArray(JSON.parse(history.dependencies)));
  check("steps", () => typeof history.steps === "object" && !Array.isArray(history.steps));
  check("steps", () => Object.values(history.steps).every((value) => value !== null));
  check("steps", () => hasWholeSteps(decodeSteps(history.steps)));
  return history;
}

/** A replay would report a damaged result as a failure of the handler. */
function hasWholeSteps(data: StepData): boolean {
  return stepsIn(data).every((step) => {
    const chunks = chunkPathsOf(step);
    if (chunks.length === 0) valueOf(step);
    return Number.isFinite(step.started) && chunks.every((path) => data.has(path));
  });
}

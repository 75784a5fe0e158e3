/**
 * A task's labels, and their index.
 *
 * The labels are in the task's message and its open record, and later in its history. The index has one entry for each,
 * which is written and deleted with the record and shares its lease. An entry is only a hint, because legacy data
 * can hold stale entries: a search tests the task itself, and `../../legacy/stale-labels.ts` deletes what is left.
 */

import { deleteOp, putOp } from "../../../../client/kv/requests.ts";
import { badValue, invalidArgument, type Rule } from "../../../../shared/arguments/check.ts";
import { describe, isPlainObject } from "../../../../shared/arguments/describe.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import type { LeaseId, RequestOp } from "../../../../shared/wire/kv.ts";
import type { TaskKeys } from "./keys.ts";

/**
 * Up to 8 strings by name, such as `{ customer: "c42" }`. A name has up to 32 ASCII letters, digits, `_`, `.` and `-`, and
 * starts with a letter. A value has 1 to 128 bytes. Labels are not encrypted.
 */
export type TaskLabels = Readonly<Record<string, string>>;

/** Each label adds an operation to the transaction that finishes its task, beside up to 48 effects. */
export const MAX_LABELS = 8;
export const MAX_LABEL_BYTES = 128;
export const LABEL_NAME: RegExp = /^[A-Za-z][\w.-]{0,31}$/;
/** Readers of the other keys under `n/` expect a JSON object. */
const ENTRY = "{}";

/** Returns a copy. It rejects a missing value, because a task without that label would escape a later search. */
export const taskLabels: Rule = <T>(value: T, call: string, name: string): T => {
  if (typeof value !== "object" || value === null || !isPlainObject(value)) {
    throw badValue(value, call, name, 'give an object of strings, such as { customer: "c42" }');
  }
  const entries = Object.entries(value);
  if (entries.length > MAX_LABELS) {
    throw invalidArgument(`${call}: ${name} has ${entries.length} entries, limit is ${MAX_LABELS}; remove some`);
  }
  for (const [label, text] of entries) {
    if (!LABEL_NAME.test(label)) {
      const remedy = 'use up to 32 ASCII letters, digits, "_", "." and "-", and start with a letter';
      throw invalidArgument(`${call}: ${name} has the name ${describe(label)}: ${remedy}`);
    }
    const path = `${name}.${label}`;
    if (typeof text !== "string" || text === "" || byteStringOfText(text).length > MAX_LABEL_BYTES) {
      throw badValue(text, call, path, `give a string of 1 to ${MAX_LABEL_BYTES} bytes`);
    }
    is.text(text, call, path);
  }
  return Object.fromEntries(entries) as T;
};

/** Like `taskLabels`, for a filter, in which no labels would select every task. */
export const wantedLabels: Rule = (value, call, name) => {
  const labels = taskLabels(value, call, name);
  if (isEmpty(labels as TaskLabels)) throw invalidArgument(`${call}: ${name} is empty: give at least one label`);
  return labels;
};

export function isEmpty(labels: TaskLabels | undefined): boolean {
  return labels === undefined || Object.keys(labels).length === 0;
}

/** Whether `labels` includes all of `wanted`. */
export function hasLabels(labels: TaskLabels | undefined, wanted: TaskLabels | undefined): boolean {
  return wanted === undefined || Object.entries(wanted).every(([name, value]) => labels?.[name] === value);
}

/** Returns the writes that index a task under `labels`, and no longer under its `earlier` ones. */
export function indexOps(
  keys: TaskKeys,
  id: string,
  labels: TaskLabels | undefined,
  earlier?: TaskLabels,
  lease?: LeaseId,
): RequestOp[] {
  if (labels === undefined && earlier === undefined) return [];
  const obsolete = Object.entries(earlier ?? {}).filter(([name, value]) => labels?.[name] !== value);
  return [
    ...Object.entries(labels ?? {}).map(([name, value]) => putOp(keys.labelEntry(name, value, id), ENTRY, lease)),
    ...obsolete.map(([name, value]) => deleteOp(keys.labelEntry(name, value, id))),
  ];
}

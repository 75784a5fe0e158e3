/** Prints, copies and takes apart the values of an application. */
import { createHash } from "node:crypto";
import { inspect, isDeepStrictEqual } from "node:util";

const MAX_LABEL_LENGTH = 60;
const MAX_SHOWN_LENGTH = 1_000;
const MAX_FIELDS = 200;

export function show(value: unknown): string {
  const limits = { depth: null, maxArrayLength: null, maxStringLength: null, breakLength: Number.POSITIVE_INFINITY };
  return inspect(value, { ...limits, compact: true, sorted: true });
}

export function shorten(text: string): string {
  if (text.length <= MAX_LABEL_LENGTH) return text;
  return `${text.slice(0, MAX_LABEL_LENGTH)}… ${createHash("sha256").update(text).digest("hex").slice(0, 8)}`;
}

/** Copies plain data, because a fake service may change an object after it has returned it. */
export function snapshot(value: unknown): unknown {
  try {
    const copy = structuredClone(value);
    return isDeepStrictEqual(copy, value) ? copy : value;
  } catch {
    return value;
  }
}

export function excerpt(text: string): string {
  return text.length <= MAX_SHOWN_LENGTH ? text : `${text.slice(0, MAX_SHOWN_LENGTH)}…`;
}

/** Returns the first primitive fields of a value by path, breadth first. It calls no getter. */
export function fieldsOf(value: unknown): Map<string, unknown> {
  const fields = new Map<string, unknown>();
  const queue: [string, unknown][] = [["", value]];
  for (const [path, each] of queue) {
    if (each instanceof Date) fields.set(path, each.getTime());
    else if (typeof each !== "object" || each === null) fields.set(path, each);
    else if (!ArrayBuffer.isView(each)) {
      for (const name of Object.keys(each).slice(0, MAX_FIELDS - queue.length))
        queue.push([`${path}.${name}`, Object.getOwnPropertyDescriptor(each, name)?.value]);
    }
  }
  return fields;
}

/** Counts the traces that a missing value leaves in a printed one. */
export function countMissing(text: string): number {
  return text.match(/undefined|\bnull\b|\bNaN\b/g)?.length ?? 0;
}

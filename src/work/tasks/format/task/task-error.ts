/** Converts thrown values to JSON of bounded size. */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { innerErrorsOf } from "../../../../errors.ts";
import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import type { StoredBrand } from "./stored-text.ts";

/** A stored copy of an error. Long texts and deep chains of causes are truncated. */
export interface TaskError {
  readonly name: string;
  readonly message: string;
  readonly stack?: string;
  /** The error's `code` property, such as `ECONNREFUSED`. */
  readonly code?: string;
  readonly cause?: TaskError;
  /** The inner errors of an `AggregateError`. */
  readonly errors?: readonly TaskError[];
}

/** A failed attempt. Times are Unix milliseconds by the worker's clock. */
export interface AttemptFailure {
  readonly attempt: number;
  readonly startedAt: number;
  readonly failedAt: number;
  readonly error: TaskError;
}

/** With `isEncrypted`, the message is a ciphertext of the whole error. */
export type StoredError = TaskError & StoredBrand & { readonly isEncrypted?: true };

export interface StoredFailure extends AttemptFailure {
  readonly error: StoredError;
}

/** Like `libraryText`. */
export function libraryError(error: TaskError & { readonly code: string; readonly cause?: StoredError }): StoredError {
  return error as typeof error & StoredBrand;
}

/** Maximum number of errors in one copy, including causes and inner errors. */
const MAX_ERRORS = 8;
const MAX_TEXT_LENGTH = 2_048;
const MAX_ERROR_BYTES = 8_192;
const MAX_HISTORY_BYTES = 49_152;
/** About as many as the history can hold. */
const MAX_LOST_ATTEMPTS = 200;

const ATTEMPT_LOST = libraryError({
  name: "Error",
  code: "ATTEMPT_LOST",
  message: "its worker crashed, stalled or lost contact with the store during this attempt: see that worker's log",
});

/** Copies a thrown value into a `TaskError`. Never throws, regardless of what the handler threw. */
export function toTaskError(thrown: unknown): TaskError {
  for (let length = MAX_TEXT_LENGTH; ; length >>= 1) {
    const error = copy(thrown, length, []);
    if (jsonBytes(error) <= MAX_ERROR_BYTES) return error;
  }
}

/** Appends a failure. If the list grows too large, keeps the first failure and the most recent ones. */
export function withFailure(earlier: readonly StoredFailure[], last: StoredFailure): readonly StoredFailure[] {
  const all = [...earlier, last];
  while (all.length > 2 && jsonBytes(all) > MAX_HISTORY_BYTES) all.splice(1, 1);
  return all;
}

/** Appends the attempts `first` to `last`, which ended without an outcome. Their times are unknown, so they get `noticedAt`. */
export function withLostAttempts(
  errors: readonly StoredFailure[],
  first: number,
  last: number,
  noticedAt: number,
): readonly StoredFailure[] {
  for (let attempt = Math.max(first, last + 1 - MAX_LOST_ATTEMPTS); attempt <= last; attempt++) {
    errors = withFailure(errors, { attempt, startedAt: noticedAt, failedAt: noticedAt, error: ATTEMPT_LOST });
  }
  return errors;
}

function copy(thrown: unknown, length: number, seen: unknown[]): TaskError {
  seen.push(thrown);
  const truncate = (text: string): string => (text.length > length ? `${text.slice(0, length - 1)}…` : text);
  const inner = (value: unknown): TaskError[] =>
    value === undefined || seen.length >= MAX_ERRORS || seen.includes(value) ? [] : [copy(value, length, seen)];
  try {
    const { name, message, stack, code, cause } = Object(thrown) as Record<string, unknown>;
    const errors = innerErrorsOf(thrown);
    const text = typeof message === "string" ? message : reasonOf(thrown);
    const [copiedCause] = inner(cause);
    // A stack trace begins with the message. Shorten the message there, so that truncation does not remove the frames.
    const heading = (): string => text.slice(0, length >> 2);
    return {
      name: typeof name === "string" ? truncate(name) : "Error",
      message: truncate(text),
      ...(typeof stack === "string" ? { stack: truncate(stack.replace(text, heading)) } : {}),
      ...(typeof code === "string" || typeof code === "number" ? { code: truncate(String(code)) } : {}),
      ...(copiedCause === undefined ? {} : { cause: copiedCause }),
      ...(Array.isArray(errors) ? { errors: errors.slice(0, MAX_ERRORS).flatMap(inner) } : {}),
    };
  } catch {
    // A getter or a proxy threw.
    return { name: "Error", message: truncate(reasonOf(thrown)) };
  }
}

function jsonBytes(value: unknown): number {
  return byteStringOfText(JSON.stringify(value)).length;
}

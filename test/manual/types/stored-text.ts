/** Checks that a reason, log line or error cannot be stored without the task type's cipher. */

import type { AttemptFailure, TaskError, TaskLogLine, TaskPostponement } from "../../../src/index.ts";
import type { ChildOutcome, Step } from "../../../src/work/tasks/format/steps/step-format.ts";
import type { LogPages } from "../../../src/work/tasks/format/task/log-format.ts";
import type { FinishedRecord, History, OpenRecord } from "../../../src/work/tasks/format/task/record.ts";
import { failureOf } from "../../../src/work/tasks/run/errors/error-copy.ts";
import type { TaskCipher } from "../../../src/work/tasks/store/task-cipher.ts";

declare const cipher: TaskCipher;
declare const open: OpenRecord;
declare const step: Step;
declare const pages: LogPages;

// The public types take plain values.
const message = "secret";
const error: TaskError = { name: "Error", message };
const failure: AttemptFailure = { attempt: 1, startedAt: 0, failedAt: 0, error };
const line: TaskLogLine = { at: 0, attempt: 1, message };
const postponed: TaskPostponement = { code: "", message };

export const records: readonly (OpenRecord | FinishedRecord)[] = [
  { state: "failed", attempts: 1, reason: cipher.storeText(message) },
  // @ts-expect-error a plain reason
  { state: "failed", attempts: 1, reason: message },
  { ...open, reason: cipher.storeText(message) },
  // @ts-expect-error a plain reason
  { ...open, reason: message },
  // @ts-expect-error a plain addition
  { ...open, reason: cipher.storeText(message) + message },
  { ...open, postponed: { ...postponed, isCleanup: false, message: cipher.storeText(message) } },
  // @ts-expect-error a plain message
  { ...open, postponed: { ...postponed, isCleanup: false } },
  { ...open, errors: [{ ...failure, error: cipher.storeError(error) }] },
  // @ts-expect-error a plain error
  { ...open, errors: [failure] },
];

export const histories: readonly History[] = [
  { errors: [{ ...failure, error: cipher.storeError(error) }] },
  // @ts-expect-error a plain error
  { errors: [failure] },
];

export const steps: readonly Step[] = [
  cipher.storeStep({ ...step, ...failureOf(error) }),
  // @ts-expect-error a plain error
  { ...step, ...failureOf(error) },
  // @ts-expect-error a decrypted error
  cipher.readStep(step),
];

export const outcomes: readonly ChildOutcome[] = [
  { at: 0, value: "", error: cipher.storeError(error) },
  // @ts-expect-error a plain error
  { at: 0, value: "", error },
];

pages.add(line, (text) => cipher.storeText(text));
// @ts-expect-error a plain line
pages.add(line, (text) => text);
// @ts-expect-error no cipher
pages.add(line);

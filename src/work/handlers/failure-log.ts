/**
 * Reports each task or message that fails for good: to the client's logger, and on standard error if it has no listener.
 *
 * Each task type, queue and consumer group has its own budget of lines on standard error, so that many failures of
 * one do not hide those of another.
 * Failures beyond the budget are counted, and the count is written when the window or the process ends.
 */

import { reasonOf } from "../../client/context/error-message.ts";
import type { Clock } from "../../environment.ts";
import { innerErrorsOf } from "../../errors.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { logOf, writeError, writeOnExit } from "../../shared/arguments/warning.ts";

const WINDOW_MS = 5_000;
const LINES_PER_WINDOW = 10;
const MAX_TEXT_LENGTH = 1_000;

/** A task or message that will not be tried again. */
export interface Failure {
  /** The type of a task. */
  readonly type?: string;
  readonly id: string;
  readonly attempt: number;
  readonly reason: string;
  readonly error?: unknown;
}

/** The logs that have a count to write when the process ends. */
const pending = new Set<FailureLog>();
let cancelExitFlush = (): void => undefined;

export class FailureLog {
  readonly #clock: Clock;
  readonly #source: string;
  #endsAt = Number.NEGATIVE_INFINITY;
  #written = 0;
  #omitted = 0;

  constructor(clock: Clock, source: string) {
    this.#clock = clock;
    this.#source = source;
  }

  report(kind: "task" | "message", failure: Failure, hasListener = false): void {
    const log = logOf(this.#clock);
    const isPrinted = !hasListener && this.#takeLine();
    if (!isPrinted && !log.hasLogger) return;
    const source = this.#source;
    const { type, id, attempt, error } = failure;
    const outcome = kind === "task" ? "failed" : "was dead-lettered";
    const when = attempt === 0 ? "before it started" : `after ${attempt} ${attempt === 1 ? "attempt" : "attempts"}`;
    const summary = `${source}: ${kind} ${JSON.stringify(id)} ${outcome} ${when}`;
    if (isPrinted) write(`${summary}: ${describeFailure(failure)}`);
    const reason = truncate(failure.reason);
    const subject =
      kind === "task"
        ? { code: "QUORATE_TASK_FAILED", taskType: type, taskId: id }
        : { code: "QUORATE_DEAD_LETTER", source, messageId: id };
    const fields = { ...subject, attempt, reason, ...(error !== undefined && { err: error }) };
    log.write("error", fields, escapeControls(`${summary}: ${reason}`));
  }

  /** Returns whether a line may be written now. Otherwise counts it. */
  #takeLine(): boolean {
    const now = this.#clock.now();
    if (now >= this.#endsAt) {
      this.flush();
      this.#endsAt = now + WINDOW_MS;
      this.#written = 0;
    }
    if (this.#written++ < LINES_PER_WINDOW) return true;
    if (this.#omitted++ === 0) {
      // The timer does not keep the process alive.
      if (pending.size === 0) cancelExitFlush = writeOnExit(flushAll);
      pending.add(this);
      this.#clock.after(this.#endsAt - now, () => this.flush());
    }
    return false;
  }

  flush(): void {
    if (!pending.delete(this)) return;
    if (pending.size === 0) cancelExitFlush();
    const count = this.#omitted === 1 ? "1 more failure was" : `${this.#omitted} more failures were`;
    this.#omitted = 0;
    write(`${this.#source}: ${count} not logged; add a "failed" listener to see each one`);
  }
}

function flushAll(): void {
  for (const log of pending) log.flush();
}

function write(line: string): void {
  writeError(`quorate: ${escapeControls(line)}`);
}

function describeFailure({ reason, error }: Failure): string {
  try {
    const { cause, code, message, stack } = Object(error) as Record<string, unknown>;
    const errors = innerErrorsOf(error);
    // The message of a wrapper, such as "fetch failed", says little without its cause.
    const inner: unknown = cause ?? (Array.isArray(errors) ? errors[0] : undefined);
    const because = inner === undefined ? "" : `; caused by ${truncate(reasonOf(inner))}`;
    // If the worker created the error, as for a crash or a failed dependency, its location says nothing.
    const hasLocation = typeof stack === "string" && !(code === "TASK_FAILED" && reasonOf(error) !== reason);
    // The message is removed because it may contain another error's stack.
    const location = hasLocation ? locationIn(stack.replace(String(message), "")) : undefined;
    return `${truncate(reason)}${because}${location === undefined ? "" : `; at ${truncate(location)}`}`;
  } catch {
    // A getter or a proxy threw.
    return truncate(reason);
  }
}

/** Returns the first stack frame in the application's own code, or else the first one outside this package. */
function locationIn(stack: string): string | undefined {
  const frames = [...stack.matchAll(/^ +at (.*:\d+:\d+\)?)$/gm)].map(([, frame = ""]) => frame);
  const inFiles = frames.filter((frame) => !/(?:^|[( ])node:|[\\/]node_modules[\\/]quorate[\\/]/.test(frame));
  return inFiles.find((frame) => !/[\\/]node_modules[\\/]/.test(frame)) ?? inFiles[0];
}

function truncate(text: string): string {
  return text.length > MAX_TEXT_LENGTH ? `${text.slice(0, MAX_TEXT_LENGTH - 1)}…` : text;
}

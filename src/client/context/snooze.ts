/** Lets a handler postpone its task or message without using an attempt. */
import { innerErrorsOf, isError, matchAcrossCopies } from "../../errors.ts";
import { delay } from "../../shared/arguments/times.ts";

/** A global symbol, because `quorate worker` and its handlers can load different copies of the package. */
const SNOOZE = Symbol.for("quorate.snooze");
const NON_RETRYABLE = Symbol.for("quorate.nonRetryable");
const BAD_DELAY = Symbol.for("quorate.badSnoozeDelay");

/** Marks an `UnavailableError`, and holds its scope. */
export const UNAVAILABLE: unique symbol = Symbol.for("quorate.unavailable");
/** A method of a step's context, which takes an `UnavailableError`. The function's own outcome is then ignored. */
export const ON_NOT_READY: unique symbol = Symbol.for("quorate.onNotReady");
const MAX_CAUSES = 8;

/** Throw or return this from a task or `process` handler to run again after `delayMs` without using an attempt. */
export class SnoozeError extends Error {
  static {
    matchAcrossCopies(this, "SnoozeError");
  }

  override name = "SnoozeError";
  /** The time until the next run, in ms. */
  readonly delayMs: number;

  /** @throws QuorateError `INVALID_ARGUMENT` */
  constructor(delayMs: number) {
    const checked = checkDelay(delayMs);
    super(`snoozed for ${checked} ms: let this error propagate out of the task or message handler`);
    this.delayMs = checked;
    Object.defineProperty(this, SNOOZE, { value: checked });
  }
}

/**
 * Ends a task or `process` handler by throwing a `SnoozeError`. The handler runs again after `delayMs`, with the same
 * attempt number. A `catch` block around the call must rethrow the error. In the function of a step, it suspends the task
 * and then repeats that step, and a `catch` block around the step does not run.
 *
 * A snooze is not a failure: it emits no event and adds nothing to `errors`. The task is `waiting` with a `dueAt`, and
 * can be cancelled. Its effects are discarded, `queueMs` no longer applies, and its next start counts toward
 * `perKey.rate`.
 *
 * A negative or `NaN` delay throws `INVALID_ARGUMENT`, which fails only that attempt. `Retry-After` holds seconds or a
 * date, so convert it to ms.
 * @example
 * ```ts
 * if (response.status === 429) return snooze(30_000);
 * ```
 */
export function snooze(delayMs: number): never {
  throw new SnoozeError(delayMs);
}

/** Returns the error with the mark `UNAVAILABLE` that `thrown` is, or has as a cause. In an `AggregateError`, all must have one. */
export function markedIn(thrown: unknown, depth = 0): SnoozeError | undefined {
  if (thrown === undefined || depth === MAX_CAUSES) return undefined;
  try {
    if (Object.hasOwn(Object(thrown), UNAVAILABLE)) return thrown as SnoozeError;
    const { name, cause } = Object(thrown) as Partial<Error>;
    const errors = innerErrorsOf(thrown) as unknown[] | undefined;
    const isAllMarked = name === "AggregateError" && errors?.every((each) => markedIn(each, depth + 1) !== undefined);
    return markedIn(isAllMarked === true ? (errors?.[0] ?? cause) : cause, depth + 1);
  } catch {
    // A getter or a proxy threw.
    return undefined;
  }
}

function checkDelay(delayMs: number): number {
  try {
    return delay(delayMs, "snooze", "delayMs");
  } catch (error) {
    throw Object.defineProperty(error, BAD_DELAY, { value: true });
  }
}

/** Whether `snooze` threw this. The delay often comes from a response header, so another attempt can succeed. */
export function isBadSnoozeDelay(thrown: unknown): boolean {
  return BAD_DELAY in Object(thrown);
}

/** Returns the delay of a `SnoozeError` that a handler threw or returned, or of an `UnavailableError` among an error's causes. */
export function snoozeDelayOf(value: unknown): number | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  try {
    const delayMs = (value as { readonly [SNOOZE]?: unknown })[SNOOZE];
    if (typeof delayMs === "number") return delayMs;
    // A handler that wraps the error in a `NonRetryableError` has decided to fail.
    return isError(value) && !(NON_RETRYABLE in value) ? snoozeDelayOf(markedIn(value)) : undefined;
  } catch {
    // A revoked proxy throws on any access.
    return undefined;
  }
}

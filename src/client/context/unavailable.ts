/** Lets a handler say that something it needs is down. `../../work/handlers/outages/outage.ts` decides what follows. */
import { matchAcrossCopies } from "../../errors.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { delay } from "../../shared/arguments/times.ts";
import { warnOnce } from "../../shared/arguments/warning.ts";
import { reasonOf } from "./error-message.ts";
import { markedIn, SnoozeError, UNAVAILABLE } from "./snooze.ts";

/** The library's own handlers set this property of an `UnavailableError` to the code that statuses and metrics show. */
export const UNAVAILABLE_CODE: unique symbol = Symbol.for("quorate.unavailableCode");
/** They set this one to the error's `Refusal.affects`. */
export const UNAVAILABLE_AFFECTS: unique symbol = Symbol.for("quorate.unavailableAffects");
/** Marks a handler that sends every task to the same endpoint. */
export const SINGLE_ENDPOINT: unique symbol = Symbol.for("quorate.singleEndpoint");
const DEFAULT_DELAY_MS = 1_000;

/** Options of `unavailable`. */
export interface UnavailableOptions {
  /**
   * When to try again, in ms. A worker waits for at most 60 s, and by default backs off from 0.25 s to 10 s. With the scope
   * `"task"`, the default is 1 s.
   */
  readonly retryAfterMs?: number | undefined;
  /** `"worker"`, the default, stops the worker from claiming tasks. `"task"` delays only this task. */
  readonly scope?: "worker" | "task" | undefined;
  /** The error that has shown the outage. */
  readonly cause?: unknown;
}

const OPTIONS: Spec<UnavailableOptions> = {
  retryAfterMs: delay,
  scope: is.oneOf("worker", "task"),
  cause: (value) => value,
};

/** An error about an option would use an attempt and hide the outage, in code that runs only during one. */
function validOptions(options: UnavailableOptions): UnavailableOptions {
  const isObject = typeof options === "object" && options !== null;
  const valid: UnavailableOptions = {};
  for (const part of isObject ? Object.entries(options).map(([name, value]) => ({ [name]: value })) : [options]) {
    try {
      Object.assign(valid, checkOptions<UnavailableOptions>("unavailable", part, OPTIONS));
    } catch (error) {
      const subject = `unavailable: ${isObject ? Object.keys(part).join() : "options"}`;
      warnOnce(`${reasonOf(error)}; the default applies`, "QUORATE_IGNORED_OPTION", subject);
    }
  }
  return valid;
}

/** The error that `unavailable` throws. A handler may also return it, or throw an error that has it as a `cause`. */
export class UnavailableError extends SnoozeError {
  static {
    matchAcrossCopies(this, "UnavailableError");
  }

  override name = "UnavailableError";
  /** Whether the worker stops claiming, or only the task waits. */
  readonly scope: "worker" | "task";
  /** When to try again, in ms, if the handler has said so. */
  readonly retryAfterMs: number | undefined;

  /** An invalid option is ignored, with a warning. */
  constructor(reason: string, options: UnavailableOptions = {}) {
    const { retryAfterMs, scope = "worker", cause } = validOptions(options);
    super(retryAfterMs ?? DEFAULT_DELAY_MS);
    // Callers often pass what they caught.
    this.message = typeof reason === "string" ? reason : reasonOf(reason);
    this.scope = scope;
    this.retryAfterMs = retryAfterMs;
    if (cause !== undefined) Object.defineProperty(this, "cause", { value: cause, writable: true, configurable: true });
    Object.defineProperty(this, UNAVAILABLE, { value: scope, configurable: true });
  }
}

/**
 * Ends a handler or step that cannot work now, for example because its database is down, by throwing an `UnavailableError`.
 * The task returns to its place in the queue, without using an attempt or its key's rate. The worker stops claiming, and
 * tries one task at a time, with a backoff, until one runs. A `catch` block around the call must rethrow the error.
 *
 * The handler runs again even with `attempts: 1`, so call this before any work that must not be repeated.
 *
 * A stored reason is truncated to 1,024 characters, and is encrypted if the task type is.
 * @param reason shown in the task's status and the worker's warnings
 * @example
 * ```ts
 * const connection = await pool.connect().catch((cause) => unavailable("the database is down", { cause }));
 * ```
 */
export function unavailable(reason: string, options?: UnavailableOptions): never {
  throw new UnavailableError(reason, options);
}

/** Returns the error for a refusal that may concern one task or all, such as a 404. `retryAfterMs` applies to the task. */
export function ambiguouslyUnavailable(reason: string, retryAfterMs?: number): UnavailableError {
  const error = new UnavailableError(reason, { scope: "task", retryAfterMs });
  return Object.defineProperty(error, UNAVAILABLE, { value: "unknown" });
}

/** Returns the `UnavailableError` that `thrown` is, or has as a cause. */
export function unavailableIn(thrown: unknown): UnavailableError | undefined {
  return markedIn(thrown) as UnavailableError | undefined;
}

/** Why a worker cannot run a task or message now. */
export interface Refusal {
  readonly code: string;
  readonly message: string;
  readonly scope: "worker" | "task" | "unknown";
  readonly retryAfterMs: number | undefined;
  /** How long the task waits even if it keeps its place, as it does after a refused step. */
  readonly minDelayMs?: number;
  /** Set if the scope is `worker`, but tasks for another endpoint, or with another limit key, may be able to run. */
  readonly affects?: "endpoint" | "key" | undefined;
}

export function refusalIn(thrown: unknown): Refusal | undefined {
  const error = unavailableIn(thrown);
  if (error === undefined) return undefined;
  const scope = Reflect.get(error, UNAVAILABLE) as Refusal["scope"];
  const retryAfterMs = scope === "task" ? (error.retryAfterMs ?? DEFAULT_DELAY_MS) : error.retryAfterMs;
  const code = (Reflect.get(error, UNAVAILABLE_CODE) as string | undefined) ?? "UNAVAILABLE";
  const affects = Reflect.get(error, UNAVAILABLE_AFFECTS) as Refusal["affects"];
  return { code, message: error.message, scope, retryAfterMs, ...(affects && { affects }) };
}

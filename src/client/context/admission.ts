/** Tells a store how to treat a request under overload. These are symbols for the same reasons as `CALLER`. */
import { BACKGROUND, type BackgroundOption } from "../../shared/arguments/background.ts";
import type { CallOptions } from "./call-options.ts";

/**
 * A `release` ignores the limit on requests in flight, and overtakes every `read` and `acquire`. It stays behind an
 * earlier `write`, which the lock that it releases may protect.
 */
export type Purpose = "read" | "write" | "acquire" | "release";

/** Marks a write that a session repeats until it succeeds or its `CALLER` gives up. */
export const SESSION_WRITE: unique symbol = Symbol("session write");

/** The time that an operation may take. */
export interface TimeBudget {
  /** The time until the deadline. Without a deadline it is infinite, and the operation's requests are never shed. */
  readonly budgetMs: number;
  /** The part of the timeout that has passed. Default 0. */
  readonly spentMs?: number;
}

/** The whole timeout, including the part that has passed. */
export function timeoutOf({ budgetMs, spentMs = 0 }: TimeBudget): number {
  return spentMs + budgetMs;
}

/** The operation to which a request belongs. */
export const OPERATION: unique symbol = Symbol("operation");

const TRANSFER: unique symbol = Symbol("transfer");

export interface AdmissionOptions extends CallOptions, BackgroundOption {
  readonly [SESSION_WRITE]?: Purpose;
  readonly [OPERATION]?: TimeBudget;
  readonly [TRANSFER]?: true;
}

/** Marks a request that the library makes without an `OperationContext`, and that may be large. See `outlastsTransfers`. */
export function asTransfer(options?: CallOptions): AdmissionOptions {
  return { ...options, [TRANSFER]: true };
}

/**
 * Whether a request's timeout only serves to detect a dead connection, and so counts from the last progress of a
 * transfer. That is false for a caller's deadline, which includes the default of a single request such as `kv.get()`.
 */
export function outlastsTransfers(options: AdmissionOptions | undefined): boolean {
  if (options === undefined) return false;
  if (options[SESSION_WRITE] !== undefined) return true;
  if (options.timeoutMs !== undefined) return false;
  return options[OPERATION] !== undefined || options[BACKGROUND] === true || options[TRANSFER] === true;
}

/** Tracks which participants one attempt of a transaction is waiting for, so that the error of a timeout can name them. */

import { isError } from "../../../errors.ts";
import { hasCode, type OperationContext } from "../../context/operation-context.ts";

/** Bounds the search through an error's causes, which may form a cycle. */
const MAX_CAUSES = 8;

export class ParticipantWaits {
  readonly #ctx: OperationContext;
  /** The calls in flight. The set stops changing when the transaction's context ends, because that cancels them. */
  readonly #calls = new Set<{ readonly participant: string }>();
  /** Calls have timeouts of their own, which can expire just before the transaction's, or long before. */
  readonly #pendingAt = new WeakMap<Error, readonly string[]>();

  constructor(ctx: OperationContext) {
    this.#ctx = ctx;
  }

  /** Counts the participant as pending until `response` settles. Returns `response`. */
  track<T>(participant: string, response: Promise<T>): Promise<T> {
    if (this.#ctx.isDone) return response;
    const call = { participant };
    this.#calls.add(call);
    const settle = (error: unknown): void => {
      if (this.#ctx.isDone) return;
      // Several calls can fail with one error. The first sees them all as pending.
      if (isError(error) && isTimeout(error) && !this.#pendingAt.has(error)) this.#pendingAt.set(error, this.#pending);
      this.#calls.delete(call);
    };
    Promise.resolve(response).then(() => settle(null), settle);
    return response;
  }

  /**
   * Returns the participants that had not responded when the transaction, or the call that failed with `cause`, timed out.
   * Returns none if neither did.
   * @param pending replaces the tracked calls, for a protocol that also waits between its retries
   */
  unanswered(cause: unknown, pending: readonly string[] = this.#pending): readonly string[] {
    const { reason, isDone } = this.#ctx;
    const atDeadline = (reason === null ? isDone : isTimeout(reason)) ? pending : [];
    const atFailure = causesOf(cause).flatMap((error) => this.#pendingAt.get(error) ?? []);
    return [...new Set([...atFailure, ...atDeadline])];
  }

  get #pending(): readonly string[] {
    return [...this.#calls].map(({ participant }) => participant);
  }
}

/** `TimeoutError` is the reason of `AbortSignal.timeout()`. */
function isTimeout(error: Error): boolean {
  return causesOf(error).some((cause) => hasCode(cause, "TIMEOUT") || cause.name === "TimeoutError");
}

/** Returns the error and its causes. */
function causesOf(error: unknown): readonly Error[] {
  const errors: Error[] = [];
  for (let next = error; isError(next) && errors.length < MAX_CAUSES; next = next.cause) errors.push(next);
  return errors;
}

/**
 * Tracks which participants one attempt of a transaction is waiting for, and which have failed or refused, so that the
 * error of a timeout and the audit log can name them.
 */

import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { isError } from "../../errors.ts";
import { causesOf, excerpt, serviceErrors, withoutParameters } from "../branch-errors.ts";
import { KV } from "../names.ts";
import type { AuditEntry } from "./records.ts";

/** A call that begins with less time than this, and with less than a third of the timeout, may fail in a healthy participant. */
const FAIR_TIME_MS = 2_000;
/** The errors of a handle's call that are no response to the application's request. */
const OUTAGES = ["UNAVAILABLE", "TIMEOUT", "NO_INSTANCE", "EXHAUSTED", "UNAUTHENTICATED", "BAD_ANSWER"] as const;
/** The errors of the protocol's calls that the application or another transaction can cause. */
const REFUSALS = ["CONFLICT", "REFUSED", "DATABASE_REFUSED", "INVALID_ARGUMENT", "BRANCH_OVER", "ABORTED"] as const;
/** The errors that say neither that a participant has failed, nor that it has rejected the request itself. */
const INTERRUPTIONS = ["CONFLICT", "ABORTED", "CLOSED", "BRANCH_OVER", "OUTCOME_UNKNOWN"] as const;

/** What the audit log records of the reasons for an outcome. */
export type Explanation = Pick<AuditEntry, "note" | "failed" | "errors" | "refused">;

export class ParticipantWaits {
  readonly #ctx: OperationContext;
  /** The calls in flight. The set stops changing when the transaction's context ends, because that cancels them. */
  readonly #calls = new Set<{ readonly participant: string; readonly hadTime: boolean }>();
  /** Calls have timeouts of their own, which can expire just before the transaction's, or long before. */
  readonly #pendingAt = new WeakMap<Error, readonly string[]>();
  readonly #failed = new Set<string>();
  readonly #databaseErrors = new Map<string, string>();
  readonly #refusals = new Map<string, string>();
  readonly #fairTimeMs: number;

  /** @param timeoutMs the timeout of the transaction, with all its attempts */
  constructor(ctx: OperationContext, timeoutMs: number) {
    this.#ctx = ctx;
    this.#fairTimeMs = Math.min(FAIR_TIME_MS, timeoutMs / 3);
  }

  /**
   * Counts the participant as pending until `response` settles. Returns `response`.
   * @param caller `work` for a call of the participant's handle
   */
  track<T>(participant: string, response: Promise<T>, caller: "protocol" | "work" = "protocol"): Promise<T> {
    if (this.#ctx.isDone) return response;
    const call = { participant, hadTime: this.#ctx.remainingMs >= this.#fairTimeMs };
    this.#calls.add(call);
    const settle = (error: unknown): void => {
      if (this.#ctx.isDone) return;
      // Several calls can fail with one error. The first sees them all as pending.
      if (isError(error) && isTimeout(error) && !this.#pendingAt.has(error)) this.#pendingAt.set(error, this.#pending);
      if (isError(error) && participant !== KV) this.#record(participant, error, caller, call.hadTime);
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
    const atDeadline = (reason === null ? isDone : isDeadline(reason)) ? pending : [];
    const atFailure = causesOf(cause).flatMap((error) => this.#pendingAt.get(error) ?? []);
    return [...new Set([...atFailure, ...atDeadline])];
  }

  /** @param pending as for `unanswered` */
  explain(outcome: AuditEntry["outcome"], cause: unknown, pending?: readonly string[]): Explanation {
    const culprits = outcome === "committed" ? [] : this.#culprits(cause, pending);
    const failed = [...new Set([...culprits, ...this.#databaseErrors.keys()])];
    const refused = [...this.#refusals].filter(([name]) => !failed.includes(name));
    return {
      note: withoutParameters(this.#note(cause)),
      ...(failed.length > 0 && { failed }),
      ...(this.#databaseErrors.size > 0 && { errors: Object.fromEntries(this.#databaseErrors) }),
      ...(refused.length > 0 && { refused: Object.fromEntries(refused) }),
    };
  }

  #record(participant: string, error: Error, caller: "protocol" | "work", hadTime: boolean): void {
    const { message, databaseError } = serviceErrors.get(error) ?? { message: error.message };
    if (databaseError !== undefined) {
      if (hadTime) this.#databaseErrors.set(participant, excerpt(databaseError));
    } else if (caller === "work" ? hasCode(error, ...OUTAGES) : !hasCode(error, ...REFUSALS)) {
      if (hadTime) this.#failed.add(participant);
    } else if (!hasCode(error, ...INTERRUPTIONS) && error.name !== "AbortError" && error.name !== "TimeoutError") {
      this.#refusals.set(participant, excerpt(message));
    }
  }

  /** Gives the caller's reason for a cancellation, of which a participant's error tells only that no response arrived. */
  #note(cause: unknown): string {
    if (!isError(cause)) return "";
    const { reason } = this.#ctx;
    if (reason === null || isDeadline(reason)) return cause.message;
    const given: unknown = hasCode(reason, "ABORTED") ? (reason.cause ?? reason) : reason;
    const text = excerpt(isError(given) ? given.message : typeof given === "string" ? given : reason.message);
    if (cause === reason) return `the caller cancelled the transaction: ${text}`;
    const isCommit = hasCode(cause, "OUTCOME_UNKNOWN") && causesOf(cause).includes(reason);
    return isCommit ? `the caller cancelled the commit, which may have succeeded: ${text}` : cause.message;
  }

  /**
   * Returns the participants that made the attempt fail: by an error that is no conflict or refusal, or by not responding.
   * The coordinator's own store is never one. It holds the audit log, so a recorded timeout is usually a wait for a lock.
   */
  #culprits(cause: unknown, pending?: readonly string[]): readonly string[] {
    if (causesOf(cause).some((error) => hasCode(error, "CONFLICT"))) return [];
    const slow = [...this.#calls].filter(({ hadTime }) => hadTime).map(({ participant }) => participant);
    const silent = this.unanswered(cause, pending).filter((name) => slow.includes(name) || pending?.includes(name));
    return [...new Set([...this.#failed, ...silent])].filter((name) => name !== KV);
  }

  get #pending(): readonly string[] {
    return [...this.#calls].map(({ participant }) => participant);
  }
}

/** Whether a transaction has ended with this reason because its time ran out. A lost lock can have a timeout as its cause. */
function isDeadline(reason: Error): boolean {
  return hasCode(reason, "TIMEOUT", "ABORTED") && isTimeout(reason);
}

/** `TimeoutError` is the reason of `AbortSignal.timeout()`. */
function isTimeout(error: Error): boolean {
  return causesOf(error).some((cause) => hasCode(cause, "TIMEOUT") || cause.name === "TimeoutError");
}

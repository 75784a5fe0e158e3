/**
 * Decides which failures are retried, for every backend. A backend only classifies its errors:
 *
 * | error                                   | a call  | long-running work, at first | any work, after progress |
 * | --------------------------------------- | ------- | --------------------------- | ------------------------ |
 * | retryable, such as `UNAVAILABLE`        | retries | retries                     | retries                  |
 * | `NO_SPACE`                              | fails   | retries                     | retries                  |
 * | `AUTH_FAILED`, `PERMISSION_DENIED`      | fails   | fails                       | retries                  |
 * | any other, such as `INVALID_ARGUMENT`   | fails   | fails                       | fails                    |
 *
 * Credentials that have never worked are a setup error. Credentials that stop working are usually being rotated.
 *
 * Two codes are retryable for the application, but do not mean that the server is failing. `TAKEN` is its valid
 * response, and is never retried. After `SESSION_LOST`, work may start again, but not with the same session.
 */
import { QuorateError } from "../../../errors.ts";
import type { ProgressMonitor } from "../../connection/progress-monitor.ts";
import { hasCode, isRetryable } from "../../context/operation-context.ts";

/** Whether an idempotent request should be repeated. */
export function isTransient(error: unknown): boolean {
  return (isRetryable(error) && !hasCode(error, "TAKEN")) || hasCode(error, "OUTCOME_UNKNOWN");
}

/**
 * Whether long-running work should retry after `error`.
 * @param hasProgressed whether the server has served this work before
 */
export function outlasts(error: unknown, hasProgressed: boolean): boolean {
  if (isTransient(error) || hasCode(error, "NO_SPACE", "DISK_FULL", "RESOURCE_EXHAUSTED")) return true;
  return hasProgressed && hasCode(error, "AUTH_FAILED", "PERMISSION_DENIED", "UNAUTHENTICATED");
}

/** One call or piece of long-running work. It applies the policy, and reports to the client's `ProgressMonitor`. */
export class Activity implements Disposable {
  readonly description: string;
  /** The last failure, or null after progress. */
  lastError: QuorateError | null = null;
  /** Whether a claim has been sent that the server has neither granted nor told to wait. */
  awaitsResponse = false;
  /** Whether the claim has not been sent, because the client is overloaded. */
  awaitsAdmission = false;
  readonly #monitor: ProgressMonitor;
  #isLongRunning: boolean;
  #hasProgressed = false;

  /** @param kind `longRunning` for work without a caller who could retry, such as an observer or a consumer */
  constructor(monitor: ProgressMonitor, description: string, kind: "call" | "longRunning") {
    this.description = description;
    this.#monitor = monitor;
    this.#isLongRunning = kind === "longRunning";
  }

  /** Records that the server has served a request of this activity. */
  progressed(): void {
    this.#hasProgressed = true;
    this.lastError = null;
    this.awaitsResponse = false;
    this.#monitor.succeeded(this);
  }

  /** Records that the activity has waited behind another one of this client, which makes it long-running. */
  hasWaited(): void {
    this.#isLongRunning = true;
  }

  /** Whether idempotent work should be tried again after `error`, with a new session if needed. If so, call `failed`. */
  shouldRetry(error: unknown): boolean {
    return this.#isLongRunning || this.#hasProgressed ? outlasts(error, this.#hasProgressed) : isTransient(error);
  }

  /** Like `shouldRetry`, for a request that would use the same session again. */
  shouldResend(error: unknown): boolean {
    return this.shouldRetry(error) && !hasCode(error, "SESSION_LOST");
  }

  /**
   * Records a failure that will be retried.
   * @param startedAt when the attempt began, if it failed by timing out
   */
  failed(error: unknown, startedAt?: number): void {
    if (error instanceof QuorateError) this.lastError = error;
    this.#monitor.failed(this, error, startedAt);
  }

  /** Call it when the activity is no longer retried. The object may be used again later. */
  end(): void {
    this.#monitor.ended(this);
  }

  [Symbol.dispose](): void {
    this.end();
  }
}

/** Creates and classifies task errors. `docs/reference/errors.md` describes the codes. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { isBadSnoozeDelay } from "../../../client/context/snooze.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { isNonRetryableError } from "../../handlers/non-retryable.ts";
import { withAdvice } from "./advice.ts";

/**
 * Returns true if retrying cannot help a worker's background work on blocked tasks. A malformed task was written by
 * another client and stays malformed. A closed store or a denied permission is reported to the application elsewhere.
 */
export function isPermanentError(error: unknown): boolean {
  return hasCode(error, "CLOSED", "PERMISSION_DENIED", "MALFORMED");
}

/** Whether a value thrown by a task handler rules out another attempt. */
export function isNonRetryable(thrown: unknown): boolean {
  try {
    if (isNonRetryableError(thrown) || hasCode(thrown, "RESULT_NOT_STORED")) return true;
    return hasCode(thrown, "INVALID_ARGUMENT") && !isBadSnoozeDelay(thrown);
  } catch {
    // A revoked proxy throws on any access.
    return false;
  }
}

export function taskFailed(id: string, reason: string, cause?: unknown): QuorateError {
  return new QuorateError("TASK_FAILED", GrpcStatus.aborted, `the task ${id} failed: ${reason}`, { cause });
}

export function taskCancelled(id: string): QuorateError {
  return new QuorateError("TASK_CANCELLED", GrpcStatus.cancelled, `the task ${id} was cancelled`);
}

export function taskFinished(id: string, state: string): QuorateError {
  const remedy = state === "failed" ? "; retry() it first" : "";
  const problem = `the task ${id} is ${state} and can receive no message`;
  const error = new QuorateError("TASK_FINISHED", GrpcStatus.failedPrecondition, problem + remedy);
  if (state !== "failed") return error;
  return withAdvice(error, (say) => `${problem}; first use ${say.remedy({ action: "retry", id })}`);
}

/** The reason of the signal of a suspended task. */
export function taskSuspended(id: string): QuorateError {
  return new QuorateError("ABORTED", GrpcStatus.cancelled, `the task ${id} is suspended until one of its waits ends`);
}

/** The reason of the signal of a step that is still running when its handler has ended. */
export function stepAbandoned(id: string): QuorateError {
  return new QuorateError("ABORTED", GrpcStatus.cancelled, `the handler of the task ${id} has ended without this step`);
}

/** Why the run of a handler ends between two steps. */
export function taskHandedOver(id: string): QuorateError {
  return new QuorateError(
    "ABORTED",
    GrpcStatus.cancelled,
    `the task ${id} continues on another worker, because this one is draining`,
  );
}

/** Why a task whose replay leaves its stored steps is postponed. */
export function changedPath(message: string): QuorateError {
  return new QuorateError("CHANGED_PATH", GrpcStatus.failedPrecondition, message);
}

export function stepTimeout(name: string, ms: number): QuorateError {
  const message = `the step ${JSON.stringify(name)} did not finish within ${ms} ms (its timeoutMs)`;
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, message);
}

export function deadlinePassed(ms: number, postponedBecause?: string): QuorateError {
  const cause = postponedBecause === undefined ? "" : `; it was postponed: ${postponedBecause}`;
  const message = `it did not finish within ${ms} ms of its first start (deadlineMs)${cause}`;
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, message);
}

export function taskUnknown(id: string): QuorateError {
  const error = new QuorateError(
    "TASK_UNKNOWN",
    GrpcStatus.notFound,
    `the task ${id} was not found: check the ID, or increase keepMs to retain results longer; a task from tx.on() or tx.submit() exists only once its transaction has committed`,
  );
  return withAdvice(
    error,
    () =>
      `the task ${id} was not found: check the type and the ID; a finished task is kept only for a limited time, and one submitted in a transaction exists only once that has committed`,
  );
}

/** Returns the error for a task or attempt that exceeded one of its timeouts. */
export function taskTimeout(which: "queue" | "start" | "run" | "heartbeat", ms: number): QuorateError {
  const description = {
    queue: "it did not start",
    start: "it sent no first heartbeat",
    run: "it did not finish",
    heartbeat: "it sent no heartbeat",
  }[which];
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, `${description} within ${ms} ms (${which} timeout)`);
}

/** Names the tasks in the `OUTCOME_UNKNOWN` of a submission. Returns any other error unchanged. */
export function submissionError(error: unknown, type: string, tasks: readonly { readonly id?: string }[]): unknown {
  if (!(error instanceof QuorateError) || error.code !== "OUTCOME_UNKNOWN") return error;
  const id = tasks[0]?.id;
  const one = id ? `the task ${JSON.stringify(id)}` : "the task";
  const subject = tasks.length === 1 ? one : `each of the ${tasks.length} tasks`;
  const remedy = tasks.every((task) => Boolean(task.id))
    ? "repeat the call, since an id prevents a duplicate for as long as its task is retained"
    : "check list(), although the write can still arrive later; give tasks an id so that you can repeat the call";
  const message = `task ${JSON.stringify(type)}: ${subject} may or may not have been submitted: ${remedy}`;
  // Callers read the reason, such as `TIMEOUT`, from `cause`.
  return new QuorateError(error.code, error.status, message, { cause: error.cause ?? error, retryable: false });
}

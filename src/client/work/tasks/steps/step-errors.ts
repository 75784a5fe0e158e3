/** The errors of steps: stored failures as the handler sees them again, and exceeded limits. */
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { TaskError } from "../task-error.ts";
import { MAX_STEP_BYTES, MAX_STEPS, type Step } from "./format.ts";

const CHILD_STATUS = {
  TASK_FAILED: GrpcStatus.aborted,
  TASK_CANCELLED: GrpcStatus.cancelled,
  TASK_UNKNOWN: GrpcStatus.notFound,
} as const;

const REMEDY = "move the remaining work to a child task, or submit a new task that continues it";

/** Recreates the error of a failed step. Only the class of a child's error is known. */
export function errorOf({ kind, error = { name: "Error", message: "" } }: Step): Error {
  const { code = "", message, cause } = error;
  if (kind !== "call" || !Object.hasOwn(CHILD_STATUS, code)) return revive(error);
  const childCode = code as keyof typeof CHILD_STATUS;
  return new QuorateError(childCode, CHILD_STATUS[childCode], message, { cause: cause && revive(cause) });
}

function revive({ message, cause, errors, ...fields }: TaskError): Error {
  const error = new Error(message, cause && { cause: revive(cause) });
  return Object.assign(error, fields, errors && { errors: errors.map(revive) });
}

/** @throws QuorateError `INVALID_ARGUMENT` if a task with this many steps and bytes may start no other */
export function checkCapacity(name: string, steps: number, bytes: number): void {
  const subject = `the step ${JSON.stringify(name)} cannot start`;
  if (steps >= MAX_STEPS) throw invalidArgument(`${subject}: a task has at most ${MAX_STEPS} steps; ${REMEDY}`);
  if (bytes < MAX_STEP_BYTES) return;
  throw invalidArgument(`${subject}: the task's results have ${bytes} bytes, limit is ${MAX_STEP_BYTES}; ${REMEDY}`);
}

/** The errors of entities. A `subject` names the type and the key, and for a call also the method. */
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { describe } from "../../shared/arguments/describe.ts";

export function describeEntity(type: string, key: string): string {
  return `entity ${JSON.stringify(key)} of ${JSON.stringify(type)}`;
}

export function mismatch(subject: string, problem: string): QuorateError {
  return new QuorateError("MISMATCH", GrpcStatus.failedPrecondition, `${subject}: ${problem}`);
}

export function notFound(subject: string, createdBy: readonly string[]): QuorateError {
  const remedy = `create it with ${createdBy.map((name) => `${name}()`).join(" or ")}`;
  return new QuorateError("NOT_FOUND", GrpcStatus.notFound, `${subject}: the entity does not exist: ${remedy}`);
}

/** @param problem completes "the alarm ..." */
export function alarmFailed(subject: string, alarm: string, problem: string, cause?: unknown): QuorateError {
  const message = `${subject} cannot run before the due alarm ${JSON.stringify(alarm)}, which ${problem}`;
  return new QuorateError("ALARM_FAILED", GrpcStatus.failedPrecondition, message, { cause });
}

export function describeThrown(thrown: unknown): string {
  return isError(thrown) ? `${thrown.name}: ${thrown.message}` : describe(thrown);
}

/** Returns a copy of one of Quorate's errors that names the subject, and any other error itself. */
export function withSubject(subject: string, error: unknown, remedy = ""): unknown {
  if (!(error instanceof QuorateError)) return error;
  const { code, status, message, retryable } = error;
  return new QuorateError(code, status, `${subject}: ${message}${remedy}`, { cause: error, retryable });
}

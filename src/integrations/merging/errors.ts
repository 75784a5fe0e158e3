/** The errors of replicas and their links. */
import { messageOf } from "../../client/context/error-message.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { MAX_RECORD_BYTES } from "./layout.ts";

/** Returns the error with a prefix in its message, and with its code if it has one. */
export function inContext(prefix: string, error: unknown): QuorateError {
  const { code, status, retryable } =
    error instanceof QuorateError
      ? error
      : ({ code: "UNAVAILABLE", status: GrpcStatus.unavailable, retryable: true } as const);
  return new QuorateError(code, status, `${prefix}: ${messageOf(error)}`, { cause: error, retryable });
}

export function stalled(problem: string): QuorateError {
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, problem, { retryable: true });
}

export function tooLarge(description: string, bytes: number): QuorateError {
  return invalidArgument(
    `${description} would have ${bytes} bytes with its concurrent values and writers, and the limit is ${MAX_RECORD_BYTES}: replace the values with a put() that has no \`seen\`, or use a new key`,
  );
}

export function inDoubt(description: string, cause: Error): QuorateError {
  const message = `the write to ${description} has taken effect once or not at all, because the call ended before the store responded: allow more time with timeoutMs, and await writes before close(). Repeating an addition can count it twice`;
  return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, message, { cause, retryable: false });
}

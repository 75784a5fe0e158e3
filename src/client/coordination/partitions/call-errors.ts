/** The errors with which `Partitions.call` ends after its timeout or its signal. */
import { GrpcStatus, hasCode, isError, QuorateError } from "../../../errors.ts";
import { messageOf } from "../../context/error-message.ts";
import type { OperationContext } from "../../context/operation-context.ts";

export interface FailedAttempt {
  /** The owner's `value`. */
  readonly owner: string;
  readonly error: unknown;
}

/** Limits the search of a chain of causes, which can be circular. */
export const MAX_CAUSES = 8;

/**
 * @param failed the latest attempt that had an error of its own
 * @param inDoubt the latest attempt that may have run
 */
export function gaveUp(
  partition: number,
  { what, reason }: OperationContext,
  failed: FailedAttempt | undefined,
  inDoubt: FailedAttempt | undefined,
): QuorateError {
  const isAborted = hasCode(reason, "ABORTED");
  const subject = `partitions.call: partition ${partition} of ${what}`;
  if (inDoubt !== undefined) {
    const event = isAborted ? "the call was aborted" : "the call timed out";
    const result = inDoubt.error === reason ? "no response" : describe(inDoubt.error);
    const message =
      `${subject}: ${event} after a request was sent to ${inDoubt.owner} (${result}), ` +
      "which may have run: repeat it only if it is idempotent";
    return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, message, { cause: failed?.error ?? reason });
  }
  if (isAborted) return reason;
  const problem =
    failed === undefined
      ? "no owner was found in time, so nothing has run: check that a process calls own()"
      : `no owner accepted the call in time, so nothing has run. The last attempt went to ${failed.owner} ` +
        `(${describe(failed.error)}): check that this address reaches the process that calls own()`;
  const message = `${subject}: ${problem}, or raise timeoutMs above the TTL`;
  return new QuorateError("NO_INSTANCE", GrpcStatus.unavailable, message, { cause: failed?.error, retryable: true });
}

/** Includes the causes, because `fetch` itself says only "fetch failed". */
function describe(error: unknown): string {
  const messages = new Set([messageOf(error)]);
  let current = error;
  for (let depth = 1; depth < MAX_CAUSES && isError(current) && current.cause !== undefined; depth++) {
    current = current.cause;
    messages.add(messageOf(current));
  }
  return [...messages].join(": ");
}

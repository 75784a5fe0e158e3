/** Creates and classifies the errors of queues and topics. `docs/reference/errors.md` describes the codes. */

import { hasCode } from "../../client/context/operation-context.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";

/**
 * Whether this error, thrown while settling a message (for example by `ack`), means that the message is either settled
 * or will be redelivered.
 */
export function endsDelivery(error: unknown): boolean {
  return hasCode(error, "FENCED", "SESSION_LOST", "SESSION_CLOSED", "OUTCOME_UNKNOWN");
}

export function fenced(description: string): QuorateError {
  return new QuorateError(
    "FENCED",
    GrpcStatus.failedPrecondition,
    `${description} is no longer held, so nothing was written: stop processing it, another consumer may receive it`,
  );
}

export function queueFull(description: string, limit: number): QuorateError {
  return new QuorateError(
    "QUEUE_FULL",
    GrpcStatus.resourceExhausted,
    `${description} is full (${limit} messages): set timeoutMs to wait for capacity, or retry later`,
    { retryable: true },
  );
}

/** The error for a session that expired while the chunks of a large message were attached to its lease. */
export function chunksLost(): QuorateError {
  return new QuorateError(
    "SESSION_LOST",
    GrpcStatus.aborted,
    "the session expired during the upload of a large message, so it was not sent: send it again",
    { retryable: true },
  );
}

export function messagesLost(group: string, count: number, partition: number, offset: string): QuorateError {
  return new QuorateError(
    "MESSAGES_LOST",
    GrpcStatus.dataLoss,
    `retention deleted up to ${count} messages of partition ${partition}, through offset ${offset}, ` +
      `before ${group} processed them: call receive() again to continue, and increase retention or add consumers`,
    { retryable: true },
  );
}

export function mismatch(message: string): QuorateError {
  return new QuorateError("MISMATCH", GrpcStatus.failedPrecondition, message);
}

export function conditionFailed(description: string): QuorateError {
  const message = `${description} has changed since it was read: read it again`;
  return new QuorateError("CONFLICT", GrpcStatus.aborted, message, { retryable: true });
}

/**
 * Creates the failures of calls that got no usable response from the member, for any transport. Each records whether
 * the request may have arrived. `endpoint` is used only in the error message.
 */
import { GrpcStatus, isError } from "../../errors.ts";
import { CallFailure } from "./channel.ts";

export function unavailable(endpoint: string, reason: string, mayHaveArrived: boolean, cause?: unknown): CallFailure {
  return new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, `${endpoint}: ${reason}`, { cause, mayHaveArrived });
}

export function callCancelled(endpoint: string, mayHaveArrived: boolean): CallFailure {
  return new CallFailure("CANCELLED", GrpcStatus.cancelled, `${endpoint}: the call was cancelled`, { mayHaveArrived });
}

export function deadlineExceeded(endpoint: string, mayHaveArrived: boolean): CallFailure {
  return new CallFailure("DEADLINE_EXCEEDED", GrpcStatus.deadlineExceeded, `${endpoint} did not respond in time`, {
    mayHaveArrived,
  });
}

export function malformedResponse(endpoint: string, path: string, cause: unknown): CallFailure {
  const message = `${endpoint} sent a malformed response to ${path}: ${String(cause)}`;
  return new CallFailure("MALFORMED_RESPONSE", GrpcStatus.dataLoss, message, { cause, mayHaveArrived: true });
}

export function unsendable(cause: unknown): CallFailure {
  const message = `cannot send the request: ${isError(cause) ? cause.message : String(cause)}`;
  return new CallFailure("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message, { cause, mayHaveArrived: false });
}

/** Converts gRPC statuses and transport faults to `CallFailure`s, which record whether the request may have arrived. */
import { GrpcStatus } from "../../../errors.ts";
import type { CallFault } from "../../../shared/grpc/client/client-call.ts";
import { CallFailure, ProxyRefusal } from "../channel.ts";
import { deadlineExceeded, unavailable } from "../no-response.ts";

/** Matches the error for a response that exceeds the member's send limit. */
const RESPONSE_TOO_LARGE = /^grpc: trying to send message larger than max/;
const REQUEST_TOO_LARGE = /^grpc: received message(?: after decompression)? larger than max/;
/**
 * Matches Go context errors, which etcd returns with the status UNKNOWN when it gives up waiting for the rest of its
 * cluster.
 */
const GO_CONTEXT_ERROR = /^context (deadline exceeded|canceled)$/;
/**
 * Matches the texts that no member sends: those of a response that is not gRPC, and those of the gRPC responses with
 * which Envoy reports a missing route or a denial.
 */
const FROM_PROXY = /^(?:received HTTP status (\d+)|RBAC: access denied|$)/;

/** Converts a member's error status to a failure. `endpoint` is used only in the error message. */
export function failureOf(status: number, text: string, endpoint: string): CallFailure {
  if (status === GrpcStatus.resourceExhausted && RESPONSE_TOO_LARGE.test(text)) return tooLarge(text, endpoint);
  if (status === GrpcStatus.resourceExhausted && REQUEST_TOO_LARGE.test(text)) {
    return new CallFailure("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, `${endpoint}: ${text}`, {
      mayHaveArrived: true,
    });
  }
  if (status === GrpcStatus.unknown && GO_CONTEXT_ERROR.test(text)) return unavailable(endpoint, text, true);
  // Keep a member's own message unchanged, because the error code is looked up by its text.
  if (/^(etcdserver|quorate|auth): /.test(text)) return CallFailure.answered(status, text);
  if (status === GrpcStatus.deadlineExceeded) return deadlineExceeded(endpoint, true);
  const message = `${endpoint}: ${text === "" ? `status ${status} with no message` : text}`;
  const refusal = FROM_PROXY.exec(text);
  if (refusal === null) return CallFailure.answered(status, message);
  return new ProxyRefusal(status, message, refusal[1] === undefined ? undefined : Number(refusal[1]));
}

/**
 * Converts the fault of a call that ended without a status from the member. `endpoint` is used only in the error
 * message.
 */
export function failureOfFault({ reason, status, text, mayHaveArrived }: CallFault, endpoint: string): CallFailure {
  switch (reason) {
    case "lost":
      return unavailable(endpoint, text, mayHaveArrived);
    case "overdue":
      return deadlineExceeded(endpoint, mayHaveArrived);
    case "tooLarge":
      return tooLarge(text, endpoint);
    case "broken":
      // Use the name of the status as the code, regardless of the text.
      return new CallFailure(CallFailure.answered(status, "").code, status, `${endpoint}: ${text}`, { mayHaveArrived });
  }
}

function tooLarge(text: string, endpoint: string): CallFailure {
  return new CallFailure(
    "RESPONSE_TOO_LARGE",
    GrpcStatus.resourceExhausted,
    `${endpoint}: ${text}: request less data per call, or raise maxResponseBytes`,
    { mayHaveArrived: true },
  );
}

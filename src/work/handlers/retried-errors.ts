import { reasonOf } from "../../client/context/error-message.ts";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";

/** A lost claim or session, an outage and a full store have other statuses. They end, or the store reports them. */
const LASTING: readonly number[] = [
  GrpcStatus.invalidArgument,
  GrpcStatus.permissionDenied,
  GrpcStatus.unauthenticated,
  GrpcStatus.unimplemented,
  GrpcStatus.internal,
  GrpcStatus.dataLoss,
];

/**
 * Reports an error of background work that is tried again, if a retry will probably fail in the same way.
 * @param source describes the queue, topic or consumer group
 * @param action completes "cannot ..."
 */
export function warnIfLasting(clock: Clock, source: string, action: string, error: unknown): void {
  if (!(error instanceof QuorateError) || error.retryable) return;
  if (!LASTING.includes(error.status) && error.code !== "RESPONSE_TOO_LARGE") return;
  const subject = `${source}: the client cannot ${action}`;
  logOf(clock).warnOnce(
    `${subject}, and keeps retrying: ${reasonOf(error)}`,
    "QUORATE_WORKER_STALLED",
    `${subject} ${error.code}`,
  );
}

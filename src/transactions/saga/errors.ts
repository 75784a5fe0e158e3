/**
 * Errors specific to sagas. Sagas can also throw the errors of the store, `client/context/operation-context.ts` and
 * `work/checks/errors.ts`.
 *
 * - `SAGA_COMPENSATED`: the saga did not complete, and its steps were compensated. The message gives the reason.
 * - `SAGA_STUCK`: a step or compensation that must succeed used up its attempts. An operator must intervene.
 * - `SAGA_UNKNOWN`: the saga does not exist, or its retention period has passed.
 * - `STEP_REFUSED`: thrown by a step to report that it had no effect and must not be retried.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";

export function sagaCompensated(id: string, reason: string): QuorateError {
  return new QuorateError("SAGA_COMPENSATED", GrpcStatus.aborted, `the saga ${id} was undone: ${reason}`);
}

export function sagaStuck(id: string, reason: string): QuorateError {
  return new QuorateError(
    "SAGA_STUCK",
    GrpcStatus.failedPrecondition,
    `the saga ${id} is stuck (${reason}): fix the cause and call retry(), or skip() the step`,
  );
}

export function sagaUnmatched(id: string, reason: string): QuorateError {
  return new QuorateError("SAGA_STUCK", GrpcStatus.failedPrecondition, `the saga ${id} cannot be retried: ${reason}`);
}

export function sagaUnknown(id: string): QuorateError {
  return new QuorateError(
    "SAGA_UNKNOWN",
    GrpcStatus.notFound,
    `the saga ${id} was not found: check the ID, or increase keepMs to retain finished sagas longer`,
  );
}

/**
 * Creates the error that a step throws for a permanent failure with no side effects, such as a declined card. The step
 * is not retried, and is compensated only if an earlier attempt may have taken effect.
 *
 * @example
 * ```ts
 * run: async (order) => {
 *   if (!(await stock.has(order.item))) throw refused("sold out");
 * }
 * ```
 */
export function refused(reason: string, cause?: unknown): QuorateError {
  return new QuorateError("STEP_REFUSED", GrpcStatus.failedPrecondition, reason, { cause, retryable: false });
}

export function closedDefinition(type: string): QuorateError {
  return new QuorateError("CLOSED", GrpcStatus.cancelled, `the saga definition ${type} is closed: define it again`);
}

/**
 * Errors of sagas, beside those of the store, of `client/context/operation-context.ts` and of `client/work/errors.ts`.
 *
 * - `SAGA_COMPENSATED`: it did not come to its end, and what its steps had done is undone; the message says why.
 * - `SAGA_STUCK`: a step that has to succeed did not, in all its attempts: an operator has to look.
 * - `SAGA_UNKNOWN`: there is no such saga, or it was not kept so long.
 * - `STEP_REFUSED`: what a step throws to say that it has done nothing, and that there is no use in trying again.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";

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

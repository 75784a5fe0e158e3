/**
 * The call policy of `Caller` and every adapter: which outcomes count against an instance, and which may be retried.
 *
 *     outcome                                   counts against the instance   retried
 *     no connection                             yes                           always
 *     broken connection, 502, 503, 504          yes                           if idempotent
 *     attempt timed out                         yes                           if idempotent
 *     other 5xx, call timed out                 yes                           no
 *     cancelled by the application              as unanswered                 no
 *     4xx                                       as declined                   no
 *     any other response                        no                            no
 *
 * grpc-js performs the retries of a gRPC channel, where a method's `retryPolicy` declares it idempotent.
 */
import { GrpcStatus } from "../../../errors.ts";
import { pick } from "../../../shared/arguments/check.ts";
import { wasNotDelivered } from "../../connection/not-delivered.ts";
import { BALANCER, type BalancerOptions, balancer } from "../../placement/balance/balancer.ts";
import type { Balancer } from "../../placement/balance/policy.ts";
import type { Instance } from "./instance.ts";

export const DEFAULT_ATTEMPTS = 3;

/** Statuses from a proxy or an instance that cannot serve the request. Another instance may succeed. */
const RETRYABLE_STATUSES = new Set([502, 503, 504]);

/** The gRPC equivalents of 5xx: UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS. */
const GRPC_FAILURES = new Set([2, 4, 12, 13, 14, 15]);

export interface Outcome {
  readonly ok: boolean;
  readonly cancelled?: boolean;
  readonly declined?: boolean;
}

export const CANCELLED: Outcome = { ok: true, cancelled: true };

/** Fails an attempt whose HTTP response has an error status. */
export class StatusError<Response extends { readonly status: number } = { readonly status: number }> extends Error {
  readonly response: Response;

  constructor(response: Response) {
    super(`status ${response.status}`);
    this.response = response;
  }
}

/** Fails an attempt that may have been delivered, whatever its `cause` suggests. */
export class PossiblyDelivered extends Error {}

export function serviceBalancer(options: BalancerOptions, seed: number): Balancer<Instance> {
  return balancer({ outliers: { adaptive: true }, proportional: true, seed, ...pick(options, BALANCER) });
}

export function isErrorStatus(status: number): boolean {
  return status >= 400;
}

export function mayRetry(error: unknown, idempotent: boolean): boolean {
  if (error instanceof StatusError) return idempotent && RETRYABLE_STATUSES.has((error as StatusError).response.status);
  return idempotent || isUndelivered(error);
}

export function isUndelivered(error: unknown): boolean {
  return !(error instanceof PossiblyDelivered) && wasNotDelivered(error);
}

export function outcomeOfError(error: unknown, isFailure: (error: unknown) => boolean = () => true): Outcome {
  if (error instanceof StatusError && (error as StatusError).response.status < 500) return { ok: true, declined: true };
  return { ok: !isFailure(error instanceof PossiblyDelivered ? error.cause : error), declined: true };
}

/** A signal from `AbortSignal.timeout()` is a deadline that the instance missed. */
export function outcomeOfAbort(reason: unknown, isFailure?: (error: unknown) => boolean): Outcome {
  const isTimeout = (reason as { readonly name?: unknown } | null | undefined)?.name === "TimeoutError";
  return isTimeout ? outcomeOfError(reason, isFailure) : CANCELLED;
}

export function outcomeOfGrpcStatus(code: number): Outcome {
  return code === GrpcStatus.cancelled ? CANCELLED : { ok: !GRPC_FAILURES.has(code), declined: code !== GrpcStatus.ok };
}

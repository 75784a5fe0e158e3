/**
 * Errors of discovery, beside those of the store, of sessions and of `client/context/operation-context.ts`.
 *
 * - `INVALID_ARGUMENT`: what the caller gave cannot be used; the message names it.
 * - `TAKEN`: another session has registered an instance with this id.
 * - `NO_INSTANCE`: no instance of the service takes calls, or there is none of this id. Retryable: one may come.
 * - `RELEASED`: this side took the registration back.
 * - `CLOSED`: this side closed what it uses.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";

export function taken(description: string, lease: LeaseId): QuorateError {
  return new QuorateError(
    "TAKEN",
    GrpcStatus.alreadyExists,
    `${description} is already registered by session ${lease.toString(16)}: use another id, or wait until it is released`,
    { retryable: true },
  );
}

/** @param why what is known of the service's instances */
export function noInstance(service: string, reason: string): QuorateError {
  return new QuorateError(
    "NO_INSTANCE",
    GrpcStatus.unavailable,
    `service ${JSON.stringify(service)}: ${reason}: register an instance, or check the state of the registered ones`,
  );
}

export function released(description: string): QuorateError {
  return new QuorateError("RELEASED", GrpcStatus.cancelled, `${description} was released: register it again`);
}

export function closed(description: string): QuorateError {
  return new QuorateError("CLOSED", GrpcStatus.cancelled, `${description} is closed: create a new one`);
}

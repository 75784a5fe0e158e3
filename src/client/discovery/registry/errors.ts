/**
 * Errors of service discovery, in addition to those of the store, sessions and `client/context/operation-context.ts`.
 *
 * - `INVALID_ARGUMENT`: an argument is invalid; the message names it.
 * - `TAKEN`: another session has registered an instance with this ID.
 * - `NO_INSTANCE`: no instance of the service is up, or none has this ID. Retryable.
 * - `RELEASED`: this client released the registration.
 * - `CLOSED`: this client closed the caller, adapter or store.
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

/** @param reason why no instance is available */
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

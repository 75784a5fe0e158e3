/** The errors of a file set. */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import { messageOf } from "../context/error-message.ts";
import type { FileStorage } from "./storage.ts";

export function conflict(description: string, expected: number, found: number): QuorateError {
  const state = found === 0 ? "does not exist" : `has revision ${found}`;
  const message = `${description} ${state}, but ifRevision is ${expected}, so nothing was changed: read it again`;
  return new QuorateError("CONFLICT", GrpcStatus.aborted, message, { retryable: true });
}

export function notFound(description: string): QuorateError {
  return new QuorateError("NOT_FOUND", GrpcStatus.notFound, `${description} does not exist`);
}

export function alreadyExists(description: string): QuorateError {
  const message = `${description} already exists: pass { overwrite: true } to replace it`;
  return new QuorateError("ALREADY_EXISTS", GrpcStatus.alreadyExists, message);
}

export function corrupt(message: string): QuorateError {
  return new QuorateError("DATA_CORRUPT", GrpcStatus.dataLoss, message);
}

export function uploadExpired(description: string): QuorateError {
  const message = `the session of the upload of ${description} has ended, so nothing was changed: upload it again`;
  return new QuorateError("SESSION_LOST", GrpcStatus.aborted, message, { retryable: true });
}

/** Wraps a storage's error as `STORAGE_FAILED`, unless it is already a `QuorateError`. */
export function storageError(storage: FileStorage, cause: unknown): QuorateError {
  if (cause instanceof QuorateError) return cause;
  const message = `storage ${storage.name} failed: ${messageOf(cause)}`;
  return new QuorateError("STORAGE_FAILED", GrpcStatus.internal, message, { cause });
}

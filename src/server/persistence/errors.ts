/** Creates storage errors, and classifies system errors from the disk. */
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";

/** Returns true if a write failed for lack of space or quota. The write was not acknowledged and may be retried. */
export function isFull(error: unknown): boolean {
  const code = codeOf(error);
  return code === "ENOSPC" || code === "EDQUOT";
}

export function isMissing(error: unknown): boolean {
  return codeOf(error) === "ENOENT";
}

export function isNotDirectory(error: unknown): boolean {
  return codeOf(error) === "ENOTDIR";
}

export function isDenied(error: unknown): boolean {
  return codeOf(error) === "EACCES";
}

export function isIoError(error: unknown): boolean {
  return codeOf(error) === "EIO";
}

export function isBusy(error: unknown): boolean {
  return codeOf(error) === "EBUSY";
}

/** Returns true if an open, a rename or a removal may have failed only because another program has the file open. */
export function isHeld(error: unknown): boolean {
  return isBusy(error) || (isError(error) && "mayBeHeld" in error);
}

/** Returns true if a call was abandoned because the member is stopping. */
export function isCanceled(error: unknown): boolean {
  return codeOf(error) === "ECANCELED" || (isError(error) && isCanceled(error.cause));
}

function codeOf(error: unknown): unknown {
  return isError(error) && "code" in error ? error.code : undefined;
}

/** The remedy for a damaged data directory. */
export const repairAdvice: string =
  "Stop all members and run quorate repair DIR... --output NEW_DIR with their data directories, or restore a backup. " +
  "If the other members still have a quorum, replace this member instead";

/** Creates a `DATA_CORRUPT` error: durable data cannot be read back or repaired locally. */
export function corrupt(message: string, cause?: unknown): QuorateError {
  return new QuorateError("DATA_CORRUPT", GrpcStatus.dataLoss, message, { cause });
}

/** Creates a `DATA_DIR` error: this member cannot use the data directory. */
export function wrongDirectory(message: string, cause?: unknown): QuorateError {
  return new QuorateError("DATA_DIR", GrpcStatus.failedPrecondition, message, { cause });
}

/** Creates a `STORAGE_FAILED` error: the storage has failed permanently or is closed. */
export function storageFailed(message: string, cause?: unknown): QuorateError {
  return new QuorateError("STORAGE_FAILED", GrpcStatus.internal, message, { cause });
}

/** Creates a `DISK_FULL` error. The call may be retried once space is available. */
export function diskFull(message: string, cause?: unknown): QuorateError {
  return new QuorateError("DISK_FULL", GrpcStatus.resourceExhausted, message, { cause, retryable: true });
}

export function asError(value: unknown): Error {
  return isError(value) ? value : new Error(String(value));
}

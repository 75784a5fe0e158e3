/** Converts file system errors to `QuorateError`s, and retries after stale file handles. */
import { constants } from "node:os";
import type { ErrorCode } from "../../../error-codes.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { sleep } from "../../../shared/node/clock.ts";

/** The delays between retries. Their total exceeds the one second for which a GlusterFS client caches a name. */
const STALE_DELAYS_MS = [0, 50, 300, 1_000];

type Kind = readonly [code: ErrorCode, status: GrpcStatus, retryable: boolean];
const FULL: Kind = ["DISK_FULL", GrpcStatus.resourceExhausted, true];
const DENIED: Kind = ["PERMISSION_DENIED", GrpcStatus.permissionDenied, false];
const OFFLINE: Kind = ["UNAVAILABLE", GrpcStatus.unavailable, true];
const FAILED: Kind = ["STORAGE_FAILED", GrpcStatus.internal, false];

const REMEDIES: Readonly<Record<string, readonly [Kind, string]>> = {
  ENOSPC: [FULL, "free some space, for example with gc"],
  EDQUOT: [FULL, "free some space, or raise the disk quota"],
  EACCES: [DENIED, "give this user access to the directory"],
  EPERM: [DENIED, "give this user access to the directory"],
  EROFS: [DENIED, "mount the file system read-write"],
  ENOTCONN: [OFFLINE, "check the volume's servers, or mount it again"],
  ECONNABORTED: [OFFLINE, "mount the volume again"],
  ETIMEDOUT: [OFFLINE, "check the volume's servers"],
  EHOSTDOWN: [OFFLINE, "check the volume's servers"],
  EHOSTUNREACH: [OFFLINE, "check the volume's servers"],
  ESTALE: [OFFLINE, "retry, or mount the volume again"],
  ENOTDIR: [FAILED, "use the path of a directory"],
  ELOOP: [FAILED, "remove the symbolic link"],
};

/** Returns the name of a system error. Node has none for some, such as ESTALE and EDQUOT, and reports only the number. */
function errnoOf(error: unknown): string {
  const { code = "", errno = 0 } = (error ?? {}) as NodeJS.ErrnoException;
  if (!String(code).startsWith("Unknown system error")) return code;
  return Object.entries(constants.errno).find(([, number]) => number === -errno)?.[0] ?? code;
}

/** Whether a system error has one of these codes. */
export function hasErrno(error: unknown, ...codes: readonly string[]): boolean {
  return codes.includes(errnoOf(error));
}

/** A `catch` handler that returns null if the path does not exist. */
export function nullIfMissing(error: unknown): null {
  if (hasErrno(error, "ENOENT")) return null;
  throw error;
}

export function storageError(root: string, cause: unknown): QuorateError {
  if (cause instanceof QuorateError) return cause;
  const { message } = cause as Error;
  const [[code, status, retryable], remedy] = REMEDIES[errnoOf(cause)] ?? [
    FAILED,
    "check the directory and its file system",
  ];
  return new QuorateError(code, status, `storage ${root}: ${message}; ${remedy}`, { cause, retryable });
}

/**
 * Returns the error for an object that does not exist. Folders are never deleted, so if its folder is missing too, the
 * `UNAVAILABLE` cause tells a reader that expects the object that this is not the directory it was written to.
 */
export function missingObject(path: string, hasFolder: boolean): QuorateError {
  if (hasFolder) return new QuorateError("NOT_FOUND", GrpcStatus.notFound, `${path} does not exist`);
  const message = `neither ${path} nor its folder exists; mount the volume, or correct the path`;
  const cause = new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message);
  return new QuorateError("NOT_FOUND", GrpcStatus.notFound, message, { cause });
}

/** Returns the error for a symbolic link, pipe or other entry that the storage did not create. */
export function foreignEntry(path: string, expected: string): QuorateError {
  const message = `${path} is not a ${expected}, and symbolic links inside a storage are not followed; remove it`;
  return new QuorateError("STORAGE_FAILED", GrpcStatus.internal, message);
}

/** Returns an ESTALE error with the message of `cause`, so that `retryStale` retries it. */
export function asStale(cause: unknown): Error {
  return Object.assign(new Error((cause as Error).message, { cause }), { code: "ESTALE" });
}

/**
 * Retries `operation` after ESTALE, which network file systems report when another machine has replaced or deleted a
 * file. A new lookup resolves it.
 */
export async function retryStale<T>(operation: () => Promise<T>): Promise<T> {
  for (const delayMs of STALE_DELAYS_MS) {
    try {
      return await operation();
    } catch (error) {
      if (!hasErrno(error, "ESTALE")) throw error;
    }
    await sleep(delayMs);
  }
  return await operation();
}

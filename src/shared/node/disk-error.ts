import type { DiskError, DiskErrorCode } from "../../environment.ts";

/** Creates a `DiskError` with the given code. */
export function diskError(code: DiskErrorCode, message: string, cause?: unknown): DiskError {
  return Object.assign(new Error(message, cause === undefined ? undefined : { cause }), { code });
}

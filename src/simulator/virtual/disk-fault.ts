import type { DiskError, DiskErrorCode } from "../../environment.ts";

/** Creates the error of a failed system call on the simulated disk. */
export function diskFault(code: DiskErrorCode, message: string): DiskError {
  return Object.assign(new Error(`${code}: ${message}`), { code });
}

/** How file calls on Windows differ from those on Unix. */
import type { BigIntStats } from "node:fs";

type FileId = Pick<BigIntStats, "dev" | "ino">;

/**
 * Compares the results of `stat` and `fstat`. On recent Windows, libuv 1.49 and 1.50 (Node 22.12 to 22.16, 24.0 and 24.1)
 * report 32 bits of the volume's number for a descriptor, but 0 or all 64 bits for a path.
 */
export function isSameFile(one: FileId, other: FileId): boolean {
  if (one.ino !== other.ino) return false;
  if (process.platform !== "win32") return one.dev === other.dev;
  return one.dev === 0n || other.dev === 0n || BigInt.asUintN(32, one.dev ^ other.dev) === 0n;
}

/**
 * Rethrows the error of an open, rename or removal. Windows reports a file that another program holds as EBUSY, but as
 * EPERM if the call would replace it or move its directory, or if its deletion is pending. Such an error gets `mayBeHeld`.
 */
export function rethrowMarkingHeld(error: NodeJS.ErrnoException): never {
  throw process.platform === "win32" && error.code === "EPERM" ? Object.assign(error, { mayBeHeld: true }) : error;
}

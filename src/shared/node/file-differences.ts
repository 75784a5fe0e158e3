/** The identity of a file, and how file errors on Windows differ from those on Unix. */
import type { BigIntStats } from "node:fs";

type FileId = Pick<BigIntStats, "dev" | "ino">;

export function isSameFile(one: FileId, other: FileId): boolean {
  return one.ino === other.ino && one.dev === other.dev;
}

/**
 * Rethrows the error of an open, rename or removal. Windows reports a file that another program holds as EBUSY, but as
 * EPERM if the call would replace it or move its directory, or if its deletion is pending. Such an error gets `mayBeHeld`.
 */
export function rethrowMarkingHeld(error: NodeJS.ErrnoException): never {
  throw process.platform === "win32" && error.code === "EPERM" ? Object.assign(error, { mayBeHeld: true }) : error;
}

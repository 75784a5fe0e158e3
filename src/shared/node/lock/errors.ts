/** The errors of a directory that is locked. */
import type { DiskError } from "../../../environment.ts";
import { isError } from "../../../errors.ts";
import { diskError } from "../disk-error.ts";

export function hasCode(error: unknown, codes: readonly string[]): boolean {
  return isError(error) && "code" in error && typeof error.code === "string" && codes.includes(error.code);
}

export function alreadyOpenError(directory: string): DiskError {
  return diskError(
    "EBUSY",
    `the data directory ${directory} is already open in this process (${process.pid}); reuse that client ` +
      "(keep it on globalThis if modules are reloaded), close it first, or pass shared: true to every start()",
  );
}

export function inUseError(directory: string, owner: string): DiskError {
  return diskError(
    "EBUSY",
    `the data directory ${directory} is in use by ${owner}; stop that process or choose another directory, or pass shared: true to start() in every process`,
  );
}

/** The claim's socket may not be used by this user, so its process may be alive or dead. */
export class ForeignClaim extends Error {
  readonly code = "EBUSY";
  readonly pid: number;

  constructor(directory: string, pid: number) {
    super(
      `the data directory ${directory} has a lock entry of another user, and this user has no permission to check whether it is still in use by process ${pid}; ` +
        `once that process has ended, run chown -R ${process.geteuid?.() ?? "USER"} ${directory} as root, and open the directory as only one user`,
    );
    this.pid = pid;
  }
}

/** The owner is alive, but its sockets cannot be reached from here, so `shared: true` is no remedy. */
export class UnreachableOwner extends Error {
  readonly code = "EBUSY";
  readonly pid: number;

  constructor(directory: string, pid: number) {
    super(
      `the data directory ${directory} is in use by process ${pid} through another mount, container or machine; stop that process, or choose another directory`,
    );
    this.pid = pid;
  }
}

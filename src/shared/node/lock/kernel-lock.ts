/**
 * The locks that `open` can take: `flock` on macOS and the BSDs, and exclusive sharing mode on Windows. Node reaches none
 * on Linux. The kernel releases them when the process ends, and Node does when the thread ends.
 */
import fs from "node:fs";
import { promisify } from "node:util";
import { hasCode } from "./errors.ts";

const BSD_EXLOCK = 0x20;
const WINDOWS_EXLOCK = 0x1000_0000;
const BSDS: readonly string[] = ["darwin", "freebsd", "netbsd", "openbsd"];

export type KernelLock = { release(): Promise<void> } | "busy" | "unavailable";

/** Locks a directory. Windows locks a file in it, because a directory that is open exclusively cannot be listed. */
export async function kernelLockDirectory(directory: string): Promise<KernelLock> {
  if (process.platform === "win32") return kernelLockFile(`${directory}/lock-exclusive`);
  if (!BSDS.includes(process.platform)) return "unavailable";
  const descriptor = await openVerified(directory, fs.constants.O_RDONLY);
  return typeof descriptor === "number" ? { release: () => close(descriptor) } : descriptor;
}

/** Locks a file that serves no other purpose, and removes it on release. */
export async function kernelLockFile(path: string): Promise<KernelLock> {
  const isWindows = process.platform === "win32";
  if (!isWindows && !BSDS.includes(process.platform)) return "unavailable";
  const unlink = (): Promise<void> => fs.promises.unlink(path).catch(() => undefined);
  const descriptor = await openVerified(path, fs.constants.O_RDWR | fs.constants.O_CREAT);
  if (descriptor === "unavailable") await unlink();
  if (typeof descriptor !== "number") return descriptor;
  // Neither order removes the next holder's file: Windows refuses to delete a file that is locked.
  return { release: () => (isWindows ? close(descriptor).then(unlink) : unlink().then(() => close(descriptor))) };
}

/** Some runtimes and file systems ignore the flag, so a lock counts only if it excludes a second attempt. */
async function openVerified(path: string, flags: number): Promise<number | "busy" | "unavailable"> {
  const first = await openLocked(path, flags);
  if (typeof first !== "number") return first;
  const second = await openLocked(path, flags);
  if (second === "busy") return first;
  if (typeof second === "number") await close(second);
  await close(first);
  return "unavailable";
}

async function openLocked(path: string, flags: number): Promise<number | "busy" | "unavailable"> {
  const exclusive = process.platform === "win32" ? WINDOWS_EXLOCK : BSD_EXLOCK | fs.constants.O_NONBLOCK;
  try {
    return await promisify(fs.open)(path, flags | exclusive, 0o600);
  } catch (error) {
    if (hasCode(error, ["EAGAIN", "EBUSY"])) return "busy";
    // File systems refuse locks with many codes. If the path itself is unusable, the caller's next step reports that.
    return "unavailable";
  }
}

function close(descriptor: number): Promise<void> {
  return promisify(fs.close)(descriptor);
}

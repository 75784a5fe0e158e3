import { randomUUID } from "node:crypto";
import type { Stats } from "node:fs";
import { type FileHandle, open, readFile, readlink, realpath, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { oneLine, usageError } from "./failure.ts";
import { removeOnExit } from "./remove-on-exit.ts";

/** As many as Linux follows. */
const MAX_SYMLINKS = 40;

export interface Replacement {
  /** Writes the new content. */
  readonly write: (file: FileHandle) => Promise<void>;
  /**
   * Is given the path of the new file, in the same folder, before that takes the old one's place; if it throws the old file
   * stays.
   */
  readonly verify?: (temporary: string) => Promise<void>;
  /** Of a file that was not there; without what the process masks. */
  readonly mode?: number;
}

/**
 * Gives a file another content: whoever opens it sees the old or the new one, whole, also after a crash. Mode and owner
 * stay; a link to it stays a link.
 *
 * @throws QuorateError USAGE if there is something else than a file, or no folder for it
 */
export async function replaceFile(path: string, { write, verify, mode = 0o666 }: Replacement): Promise<void> {
  const { target, existing } = await statTarget(path);
  // The end of its name stays: programs that check a file may want to know by that what it is.
  const temporary = join(dirname(target), `.quorate-${randomUUID().slice(0, 8)}-${basename(target)}`);
  // Of a file that others must not read, nothing may be read before its mode is right.
  const file = await open(temporary, "wx", existing === null ? mode : 0o600).catch((error: unknown) => {
    throw usageError(`${path} cannot be written: ${oneLine(error)}`);
  });
  using _cleanup = removeOnExit(temporary);
  try {
    try {
      await write(file);
      if (existing !== null) await copyOwnerAndMode(file, existing);
      await file.sync();
    } finally {
      await file.close();
    }
    await verify?.(temporary);
    await rename(temporary, target);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  await syncDirectory(dirname(target));
}

/** Replaces a file unless it has this content already. @returns whether it was replaced */
export async function updateFile(
  path: string,
  content: string,
  verify: (temporary: string) => Promise<void>,
): Promise<boolean> {
  const { target, existing } = await statTarget(path);
  const bytes = Buffer.from(content);
  if (existing?.size === bytes.length && bytes.equals(await readFile(target))) return false;
  await replaceFile(path, { write: (file) => file.writeFile(bytes), verify });
  return true;
}

async function statTarget(path: string): Promise<{ readonly target: string; readonly existing: Stats | null }> {
  const target = await resolveTarget(path);
  const existing: Stats | null = await stat(target).catch(defaultIfMissing(null));
  if (existing !== null && !existing.isFile()) throw usageError(`${path} is not a regular file: specify a file path`);
  return { target, existing };
}

/** Where a file is, or is going to be: a link may be there before it, as to a folder that is made anew at each start. */
export async function resolveTarget(path: string, links = 0): Promise<string> {
  try {
    return await realpath(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT" || links === MAX_SYMLINKS) throw error;
    const next = await readlink(path).catch(() => null);
    return next === null ? path : await resolveTarget(resolve(dirname(path), next), links + 1);
  }
}

async function copyOwnerAndMode(file: FileHandle, source: Stats): Promise<void> {
  const { uid, gid } = await file.stat();
  if (uid !== source.uid || gid !== source.gid) await file.chown(source.uid, source.gid);
  // After the owner: a change of that takes bits away.
  await file.chmod(source.mode & 0o7777);
}

/** So that a crash does not bring the old name back. */
async function syncDirectory(path: string): Promise<void> {
  // Windows opens no folders.
  if (process.platform === "win32") return;
  const folder = await open(path, "r");
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}

function defaultIfMissing<T>(fallback: T): (error: NodeJS.ErrnoException) => T {
  return (error) => {
    if (error.code === "ENOENT") return fallback;
    throw error;
  };
}

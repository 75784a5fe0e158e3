/**
 * Gets past the caches of a GlusterFS mount. The kernel and the GlusterFS client each cache which inode a name refers
 * to, its size and its contents, and by default are not told when another machine changes them.
 */
import { constants } from "node:fs";
import { lchown, link, lstat, open, opendir } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { isOnGlusterFs } from "./mount.ts";
import { hasErrno } from "./system-errors.ts";

/** Opens an object for reading, without following a symbolic link. */
export const READ_FLAGS: number = constants.O_RDONLY | constants.O_NOFOLLOW;

/** More than the largest file that the quick-read cache holds by default, 64 KiB. */
const PROBE_BYTES = 1024 * 1024;

const ignore = (): undefined => undefined;

/**
 * Makes the mount fetch the inode, size and contents of `path` from the servers. Errors are ignored, because the
 * operation that follows reports them.
 *
 * @returns false if `path` is not on GlusterFS
 */
export async function revalidate(path: string, signal?: AbortSignal): Promise<boolean> {
  if (!(await isOnGlusterFs(path))) return false;
  await lookUp(path);
  if ((await lstat(path).catch(ignore))?.isFile() !== true) return true;
  // This keeps the owner, but no cache can answer it. The response updates the client's metadata cache, or evicts an
  // inode that is gone. It fails on a read-only mount.
  const reachedServer = await lchown(path, -1, -1).then(
    () => true,
    (error: unknown) => hasErrno(error, "ESTALE", "ENOENT"),
  );
  await lookUp(path);
  if (!reachedServer || (await endsEarly(path).catch(ignore))) await listUntil(path, signal).catch(ignore);
  return true;
}

/** Whether a read ends before the file's size, which happens if the quick-read cache holds an earlier part of it. */
async function endsEarly(path: string): Promise<boolean> {
  const file = await open(path, READ_FLAGS);
  try {
    const buffer = Buffer.allocUnsafe(Math.min((await file.stat()).size, PROBE_BYTES));
    return (await file.read(buffer, 0, buffer.length, 0)).bytesRead < buffer.length;
  } finally {
    await file.close();
  }
}

/** A listing updates every cache for the entries that it returns. It is the last resort, because a folder can be large. */
async function listUntil(path: string, signal: AbortSignal | undefined): Promise<void> {
  for await (const { name } of await opendir(dirname(path))) {
    if (name === basename(path) || signal?.aborted === true) return;
  }
}

/**
 * Makes the kernel look up `path` and its ancestors again, as it does for a name that is about to be created. Nothing
 * is created, because Linux refuses a hard link to a directory.
 */
async function lookUp(path: string): Promise<void> {
  if (dirname(path) === path) return;
  await lookUp(dirname(path));
  await link("/", path).catch(ignore);
}

/**
 * Fails with ESTALE or ENOENT if `path`, which the caller holds open, is cached with an inode that is gone. The
 * open-behind cache reports success for the first open of a file without asking a server, but not for a second one.
 */
export async function confirmOpen(path: string): Promise<void> {
  await (await open(path, READ_FLAGS)).close();
}

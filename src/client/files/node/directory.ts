/**
 * Stores file contents in a local directory or on a mounted volume. An object is the file `<root>/<folder>/<object>`.
 */
import { randomUUID } from "node:crypto";
import type { Stats } from "node:fs";
import { type FileHandle, lstat, mkdir, open, opendir, rename, stat, unlink } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { badValue, checkOptions, invalidArgument, type Spec, STRICT } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { borrowingStorages } from "../buffer-reuse.ts";
import { checkFolder, checkObjectName, isObjectName } from "../object-names.ts";
import type { FileStorage, StorageCall, StorageRead, StorageWrite, StoredObject } from "../storage.ts";
import { confirmOpen, READ_FLAGS, revalidate } from "./gluster-caches.ts";
import { assertBricksUp, assertOnGlusterFs } from "./mount.ts";
import {
  asStale,
  foreignEntry,
  hasErrno,
  missingObject,
  nullIfMissing,
  retryStale,
  storageError,
} from "./system-errors.ts";

/** Options for `directory`. */
export interface DirectoryOptions {
  /** Makes every operation fail with `UNAVAILABLE` unless the directory is on a mounted GlusterFS volume. Linux only. */
  readonly mount?: "glusterfs";
}

// Unknown options are rejected, because ignoring a misspelled one would turn the mount check off.
const DIRECTORY: Spec<DirectoryOptions> = { mount: is.oneOf("glusterfs"), [STRICT]: true };

const READ_BYTES = 1024 * 1024;
/**
 * A background flush starts after this many bytes have been written, so that the final fsync has little left to write.
 */
const FLUSH_BYTES = 16 * 1024 * 1024;

/**
 * Stores file contents in a directory, which the first write creates. Writes are fsynced. Every client of the file set
 * must see the same directory, so use a shared volume if they run on several machines.
 *
 * Operations fail with `DISK_FULL`, `PERMISSION_DENIED`, `UNAVAILABLE` (the volume is offline) or `STORAGE_FAILED`.
 *
 * @param path a path, resolved immediately against the current directory, or a `file:` URL
 * @example
 * ```ts
 * const files = q.files("reports", { storage: directory("/mnt/shared/reports", { mount: "glusterfs" }) });
 * ```
 */
export function directory(path: string | URL, options?: DirectoryOptions): FileStorage {
  const root = rootOf(path instanceof URL ? path.href : path);
  const { mount } = checkOptions("directory", options, DIRECTORY);
  if (mount !== undefined && process.platform !== "linux") {
    throw invalidArgument(`directory: the mount check needs Linux, not ${process.platform}: leave out mount`);
  }
  return new DirectoryStorage(root, mount !== undefined);
}

function rootOf(path: string): string {
  is.nonEmptyText(path, "directory", "path");
  if (path.includes("\0")) throw badValue(path, "directory", "path", "give a path without NUL characters");
  const scheme = /^[a-z][a-z0-9+.-]+:\/\//i.exec(path)?.[0];
  if (scheme === undefined) return resolve(path);
  try {
    return resolve(fileURLToPath(path));
  } catch {
    throw invalidArgument(`directory: this ${scheme} URL is not a local path: give a path, or use hdfs() or s3()`);
  }
}

class DirectoryStorage implements FileStorage {
  readonly name: string;
  readonly #isVolume: boolean;
  /** Folders whose whole path this process has fsynced. */
  readonly #durable = new Set<string>();

  constructor(root: string, isVolume: boolean) {
    this.name = root;
    this.#isVolume = isVolume;
    borrowingStorages.add(this);
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>, { replace, signal }: StorageWrite = {}): Promise<void> {
    const target = join(this.name, checkObjectName(name));
    const folder = dirname(target);
    // On a shared volume, write to a temporary file and rename it. Another machine that lists a growing file caches its
    // size, and would read too few bytes just after the commit.
    const usesTempFile = replace === true || this.#isVolume;
    const path = usesTempFile ? `${target}.${randomUUID()}.tmp` : target;
    signal?.throwIfAborted();
    await this.#run(() => this.#createFolder(folder));
    // The "wx" flag (O_EXCL) makes the open fail on an existing symbolic link instead of following it.
    const file = await this.#run(() => open(path, "wx"));
    try {
      await this.#fill(file, chunks, signal);
      // The fsync is never retried, because a second one can succeed although the first one failed and the data is
      // lost.
      await Promise.all([file.sync(), usesTempFile ? null : syncDirectory(folder)]).catch(this.#fail);
      await file.close().catch(this.#fail);
      if (!usesTempFile) return;
      await this.#run(() => rename(path, target));
      await syncDirectory(folder).catch(this.#fail);
      await this.#run(() => this.#checkMount());
    } catch (error) {
      // If this cleanup fails, garbage collection removes the file.
      await file.close().catch(() => undefined);
      await unlink(path).catch(() => undefined);
      throw error;
    }
  }

  async *read(name: string, { start = 0, end = Infinity, signal }: StorageRead = {}): AsyncGenerator<Uint8Array> {
    const path = join(this.name, checkObjectName(name));
    let file: FileHandle | undefined;
    const readAt = async (position: number): Promise<Uint8Array> => {
      try {
        if (file === undefined) {
          file = await this.#openObject(path);
          if (this.#isVolume) await confirmOpen(path);
        }
        const buffer = Buffer.allocUnsafeSlow(Math.min(READ_BYTES, end - position));
        return buffer.subarray(0, (await file.read(buffer, 0, buffer.length, position)).bytesRead);
      } catch (error) {
        await file?.close().catch(() => undefined);
        file = undefined;
        if (!hasErrno(error, "ESTALE", "ENOENT")) throw error;
        // Another machine has replaced or deleted the file. GlusterFS reports that with either code.
        await revalidate(path, signal);
        throw asStale(error);
      }
    };
    try {
      for (let position = start; position < end;) {
        signal?.throwIfAborted();
        const chunk = await this.#run(() => readAt(position));
        if (chunk.length === 0) return;
        position += chunk.length;
        yield chunk;
      }
    } finally {
      await file?.close().catch(() => undefined);
    }
  }

  async revalidate(name: string, { signal }: StorageCall = {}): Promise<boolean> {
    return await revalidate(join(this.name, checkObjectName(name)), signal);
  }

  async hasFolder(folder: string): Promise<boolean> {
    const path = join(this.name, checkFolder(folder));
    return await this.#run(() => this.#hasFolder(path));
  }

  async *list(folder: string, { signal }: StorageCall = {}): AsyncGenerator<StoredObject> {
    const path = join(this.name, checkFolder(folder));
    await assertBricksUp(this.name);
    if (!(await this.#run(() => this.#hasFolder(path)))) return;
    const entries = await this.#run(() => opendir(path));
    try {
      for (;;) {
        signal?.throwIfAborted();
        const entry = await entries.read().catch(this.#fail);
        if (entry === null) return await assertBricksUp(this.name);
        const name = `${folder}/${entry.name}`;
        if (!isObjectName(name)) continue;
        const stats = await this.#run(() => lstat(join(path, entry.name)).catch(this.#missing));
        if (stats?.isFile()) yield { name, size: stats.size, modifiedAt: stats.mtimeMs };
      }
    } finally {
      await entries.close().catch(() => undefined);
    }
  }

  async delete(name: string, { signal }: StorageCall = {}): Promise<void> {
    const path = join(this.name, checkObjectName(name));
    signal?.throwIfAborted();
    await this.#run(async () => {
      const isMissing = !(await this.#hasFolder(dirname(path))) || (await unlink(path).catch(this.#missing)) === null;
      if (isMissing) await assertBricksUp(this.name);
    });
  }

  /** Writes one chunk while the source produces the next. Errors of the source pass through unchanged. */
  async #fill(file: FileHandle, chunks: AsyncIterable<Uint8Array>, signal: AbortSignal | undefined): Promise<void> {
    let writing = Promise.resolve();
    let flushing: Promise<void> | null = null;
    let unflushed = 0;
    for await (const chunk of chunks) {
      await writing;
      signal?.throwIfAborted();
      // Skip background flushes on a GlusterFS volume, because a flush on a FUSE mount blocks writes.
      if (unflushed >= FLUSH_BYTES && flushing === null && !this.#isVolume) {
        unflushed = 0;
        // After a failed flush, `flushing` keeps the rejected promise, because the final fsync would not report the
        // error again.
        flushing = file.datasync().then(() => {
          flushing = null;
        }, this.#fail);
        flushing.catch(() => undefined);
      }
      unflushed += chunk.length;
      writing = writeAll(file, chunk).catch(this.#fail);
      writing.catch(() => undefined);
    }
    await writing;
    await flushing;
  }

  async #openObject(path: string): Promise<FileHandle> {
    const hasFolder = await this.#hasFolder(dirname(path));
    const stats = hasFolder ? await this.#find(path) : null;
    if (stats?.isFile() === false) throw foreignEntry(path, "regular file");
    if (stats !== null) return await open(path, READ_FLAGS);
    await assertBricksUp(this.name);
    throw missingObject(path, hasFolder);
  }

  async #hasFolder(folder: string): Promise<boolean> {
    await this.#checkMount();
    const stats = await this.#find(folder);
    if (stats?.isDirectory() === false) throw foreignEntry(folder, "directory");
    return stats !== null;
  }

  /** Returns null if `path` does not exist, after ruling out that only its absence is cached. */
  async #find(path: string): Promise<Stats | null> {
    const find = (): Promise<Stats | null> => lstat(path).catch(this.#missing);
    return (await find()) ?? ((await revalidate(path)) ? await find() : null);
  }

  async #createFolder(folder: string): Promise<void> {
    if (!(await this.#hasFolder(folder))) {
      this.#durable.delete(folder);
      await createDirectory(folder);
    }
    if (this.#durable.has(folder)) return;
    // Sync even if the folder already existed, because its creator may not have fsynced it yet.
    await syncAncestors(folder);
    this.#durable.add(folder);
  }

  async #checkMount(): Promise<void> {
    if (this.#isVolume) await assertOnGlusterFs(this.name);
  }

  #run<T>(operation: () => Promise<T>): Promise<T> {
    return retryStale(operation).catch(this.#fail);
  }

  /** A `catch` handler that returns null for a missing path, after checking that the volume is still mounted. */
  readonly #missing = async (error: unknown): Promise<null> => {
    await this.#checkMount();
    return nullIfMissing(error);
  };

  readonly #fail = async (error: unknown): Promise<never> => {
    // A brick that is down causes many different errors, such as EIO, EINVAL and EROFS.
    const outage = await this.#checkMount()
      .then(() => assertBricksUp(this.name))
      .catch((reason: unknown) => reason);
    throw storageError(this.name, outage ?? error);
  };
}

async function writeAll(file: FileHandle, chunk: Uint8Array): Promise<void> {
  for (let offset = 0; offset < chunk.length;) offset += (await file.write(chunk, offset)).bytesWritten;
}

/**
 * Creates a directory and its ancestors. Node's recursive `mkdir` is not used, because it reports some errors, such as
 * a read-only file system, as ENOENT.
 */
async function createDirectory(path: string): Promise<void> {
  const parent = dirname(path);
  if (parent !== path && (await stat(parent).catch(nullIfMissing)) === null) await createDirectory(parent);
  await mkdir(path).catch((error: unknown) => {
    if (!hasErrno(error, "EEXIST")) throw error;
  });
}

/**
 * Fsyncs the ancestors of `folder`. Stops at the mount point, or at a directory that this user cannot read and
 * therefore did not create.
 */
async function syncAncestors(folder: string): Promise<void> {
  const { dev } = await stat(folder);
  for (let path = folder; path !== dirname(path); path = dirname(path)) {
    try {
      if ((await stat(dirname(path))).dev !== dev) return;
      await syncDirectory(dirname(path));
    } catch (error) {
      if (hasErrno(error, "EACCES", "EPERM", "EROFS")) return;
      throw error;
    }
  }
}

async function syncDirectory(path: string): Promise<void> {
  // Windows cannot open a directory.
  if (process.platform === "win32") return;
  const handle = await open(path, "r");
  try {
    await handle.sync();
  } catch (error) {
    // Some network file systems do not support fsync on a directory.
    if (!hasErrno(error, "EINVAL", "ENOTSUP")) throw error;
  } finally {
    await handle.close();
  }
}

/**
 * The disk of a running member. It adds two rules to `nodeDisk`.
 *
 * 1. While a file that a restart needs is missing, writes wait as they would on a stalled disk. An open file accepts
 *    writes after it was deleted, so each append to the log also checks that the segment is still at its path.
 * 2. At most three calls are in progress, so a stalled disk leaves one of libuv's four threads for DNS lookups, password
 *    hashing and the application. One of the three is reserved for the log.
 */
import { stat } from "node:fs/promises";
import { basename, normalize } from "node:path";
import type { Disk, DiskFile, LockOptions } from "../../../environment.ts";
import { type NodeFile, nodeDisk, openNodeFile } from "../../../shared/node/disk.ts";
import { diskError } from "../../../shared/node/disk-error.ts";
import { isMissing, isNotDirectory } from "../../persistence/errors.ts";
import { sequenceOf } from "../../persistence/segment.ts";
import { parseSnapshotName } from "../../persistence/snapshots.ts";

const MAX_BACKGROUND_CALLS = 2;

/** A file that is open for writing. `path` follows renames. */
interface OpenFile {
  path: string;
  readonly file: NodeFile;
}

export class GuardedDisk implements Disk {
  /** The directories, segments and snapshots that the member has opened or created, and not removed. */
  readonly #needed = new Set<string>();
  readonly #open = new Map<string, OpenFile>();
  #onMissing: ((path: string | null) => void) | null = null;
  /** Set while `path` is missing. `ended` resolves when nothing is missing any more, or the member stops. */
  #outage: { readonly path: string; readonly ended: PromiseWithResolvers<void> } | null = null;
  #isStopping = false;
  #backgroundCalls = 0;
  readonly #waiting: (() => void)[] = [];

  /** Enables rule 1. `onMissing` is called with the first path found missing, and with null when all are back. */
  guard(onMissing: (path: string | null) => void): void {
    this.#onMissing = onMissing;
  }

  /** Looks for missing files. Only this call ends an outage, and calls must not overlap. */
  async check(): Promise<void> {
    const outage = this.#outage;
    if (!(await this.#verify()) || outage === null || this.#isStopping) return;
    this.#outage = null;
    this.#onMissing?.(null);
    outage.ended.resolve();
  }

  /** From now on, calls reject with ECANCELED instead of waiting for missing files. */
  stop(): void {
    this.#isStopping = true;
    this.#outage?.ended.resolve();
  }

  async open(path: string, mode: "read" | "write" | "create"): Promise<DiskFile> {
    const file = await this.#byPath(() => openNodeFile(path, mode));
    const open = { path: normalize(path), file };
    if (isData(path)) this.#needed.add(open.path);
    if (mode !== "read") this.#open.set(open.path, open);
    return {
      path,
      size: () => this.#background(() => file.size()),
      read: (into, offset) => this.#background(() => file.read(into, offset)),
      write: (pieces, offset) => this.#background(() => file.write(pieces, offset)),
      sync: () => this.#background(() => file.sync()),
      writeAndSync: (pieces, offset) => this.#background(() => file.writeAndSync(pieces, offset)),
      truncate: (size) => this.#background(() => file.truncate(size)),
      append: (pieces, offset) =>
        this.#needed.has(open.path)
          ? this.#appendToLog(open, pieces, offset)
          : this.#background(() => file.append(pieces, offset)),
      close: () => {
        if (this.#open.get(open.path) === open) this.#open.delete(open.path);
        return this.#background(() => file.close());
      },
    };
  }

  list(directory: string): Promise<string[]> {
    return this.#byPath(() => nodeDisk.list(directory));
  }

  async makeDirectory(directory: string): Promise<void> {
    await this.#byPath(() => nodeDisk.makeDirectory(directory));
    this.#needed.add(normalize(directory));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#byPath(async () => {
      const open = this.#open.get(normalize(from));
      this.#forget(from);
      await nodeDisk.rename(from, to);
      if (isData(to)) this.#needed.add(normalize(to));
      if (open === undefined) return;
      this.#open.delete(open.path);
      open.path = normalize(to);
      this.#open.set(open.path, open);
    });
  }

  remove(path: string): Promise<void> {
    return this.#byPath(() => {
      this.#forget(path);
      return nodeDisk.remove(path);
    });
  }

  syncDirectory(directory: string): Promise<void> {
    return this.#byPath(() => nodeDisk.syncDirectory(directory));
  }

  lock(directory: string, options?: LockOptions): Promise<{ release(): Promise<void> }> {
    return nodeDisk.lock(directory, options);
  }

  #forget(path: string): void {
    const removed = normalize(path);
    for (const needed of this.#needed) if (`${needed}/`.startsWith(`${removed}/`)) this.#needed.delete(needed);
  }

  async #appendToLog(open: OpenFile, pieces: readonly Uint8Array[], offset: number): Promise<void> {
    await open.file.append(pieces, offset);
    if (this.#onMissing !== null && !(await isPresent(open.path, open.file))) this.#report(open.path);
    if (this.#outage !== null) await this.#waitForFiles();
  }

  /**
   * Runs a call that takes a path. It first checks the open segment, because the path may now lead into another member's
   * directory.
   */
  async #byPath<T>(call: () => Promise<T>): Promise<T> {
    for (;;) {
      await this.#verify([...this.#open.keys()].filter((path) => this.#needed.has(path)));
      await this.#waitForFiles();
      try {
        return await this.#background(call);
      } catch (error) {
        if (!isAbsent(error) || (await this.#verify())) throw error;
      }
    }
  }

  async #waitForFiles(): Promise<void> {
    while (this.#outage !== null) {
      if (this.#isStopping) throw diskError("ECANCELED", `the member stopped while ${this.#outage.path} was missing`);
      await this.#outage.ended.promise;
    }
  }

  /** Returns true if the needed files among `paths` are present. Otherwise starts an outage. */
  async #verify(paths: readonly string[] = [...this.#needed]): Promise<boolean> {
    if (this.#onMissing === null) return true;
    for (const path of paths) {
      const open = this.#open.get(path);
      if (await this.#background(() => isPresent(path, open?.file))) continue;
      // The member itself may have removed or closed the file in the meantime.
      if (!this.#needed.has(path) || this.#open.get(path) !== open) continue;
      this.#report(path);
      return false;
    }
    return true;
  }

  #report(path: string): void {
    if (this.#outage !== null) return;
    this.#outage = { path, ended: Promise.withResolvers() };
    this.#onMissing?.(path);
  }

  async #background<T>(call: () => Promise<T>): Promise<T> {
    if (this.#backgroundCalls < MAX_BACKGROUND_CALLS) this.#backgroundCalls++;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await call();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#backgroundCalls--;
      else next();
    }
  }
}

function isData(path: string): boolean {
  return (sequenceOf(basename(path)) ?? parseSnapshotName(basename(path))) !== null;
}

function isAbsent(error: unknown): boolean {
  return isMissing(error) || isNotDirectory(error);
}

/** Returns false if nothing is at `path`, or a file other than `file`. Other errors prove nothing, and are ignored. */
async function isPresent(path: string, file: NodeFile | undefined): Promise<boolean> {
  try {
    if (file !== undefined) return await file.isAt(path);
    await stat(path);
    return true;
  } catch (error) {
    return !isAbsent(error);
  }
}

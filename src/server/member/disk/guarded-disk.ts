/**
 * The disk of a running member. It adds three rules to `nodeDisk`.
 *
 * 1. While a file that a restart needs is missing, writes wait as they would on a stalled disk. An open file accepts
 *    writes after it was deleted, so each append to the log also checks that the segment is still at its path.
 * 2. At most three calls are in progress, so a stalled disk leaves one of libuv's four threads for DNS lookups, password
 *    hashing and the application. One of the three is reserved for the log.
 * 3. A member whose lock is gone changes no file and completes no append. It checks its `Ownership` after each append to
 *    the log, and before every other change.
 */
import { stat } from "node:fs/promises";
import { basename, normalize } from "node:path";
import type { Disk, DiskFile, LockOptions } from "../../../environment.ts";
import { cachedPathCheck, type PathCheck } from "../../../shared/node/cached-path.ts";
import { claimDirectory } from "../../../shared/node/directory-lock.ts";
import { type NodeFile, nodeDisk, openNodeFile } from "../../../shared/node/disk.ts";
import { diskError } from "../../../shared/node/disk-error.ts";
import { isHeld, isMissing, isNotDirectory, wrongDirectory } from "../../persistence/errors.ts";
import { sequenceOf } from "../../persistence/segment.ts";
import { parseSnapshotName } from "../../persistence/snapshots.ts";
import { detachFiles, stagingPathFor } from "./detach-files.ts";
import { Ownership } from "./ownership.ts";

const MAX_BACKGROUND_CALLS = 2;

/** A file that is open for writing. `path` follows renames. */
interface OpenFile {
  path: string;
  readonly file: NodeFile;
  /** Checks this segment and the lock without the thread pool. Null where that is not possible. */
  quickCheck?: PathCheck | null;
}

export class GuardedDisk implements Disk {
  /** Null while no directory is locked. */
  ownership: Ownership | null = null;
  /** Set for good when the lock is lost. */
  #loss: Error | null = null;
  #onDisplaced: ((error: Error) => void) | undefined;
  #newestSegment = 0;
  /** The directories, segments and snapshots that the member has opened or created, and not removed. */
  readonly #needed = new Set<string>();
  readonly #open = new Map<string, OpenFile>();
  /** The intermediate paths of files that are halfway through `rename`, by their former paths. A held file stays there. */
  readonly #staged = new Map<string, string>();
  #onMissing: ((path: string | null, isOnlyLock?: boolean) => void) | null = null;
  /** Set while `path` is missing. `ended` resolves when nothing is missing any more, or the member stops. */
  #outage: { readonly path: string; readonly isOnlyLock: boolean; readonly ended: PromiseWithResolvers<void> } | null =
    null;
  #isStopping = false;
  #backgroundCalls = 0;
  readonly #waiting: (() => void)[] = [];

  /** The missing path that writes wait for, if any. */
  get missingPath(): string | null {
    return this.#outage?.path ?? null;
  }

  /**
   * Enables rule 1. `onMissing` is called with the first path found missing, again if that was only the lock and data is
   * missing too, and with null when all are back.
   */
  guard(onMissing: (path: string | null, isOnlyLock?: boolean) => void, onDisplaced?: (error: Error) => void): void {
    if (this.#loss !== null) throw this.#loss;
    this.#onMissing = onMissing;
    this.#onDisplaced = onDisplaced;
  }

  /** Looks for missing files. Only this call ends an outage, and calls must not overlap. */
  async check(): Promise<void> {
    const outage = this.#outage;
    if (!(await this.#verify()) || outage === null || this.#isStopping) return;
    if (!(await this.#background(() => this.#isOwner()).catch(() => false))) return;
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
    this.#noteSegment(path);
    const open = { path: normalize(path), file };
    if (isData(path)) this.#needed.add(open.path);
    if (mode !== "read") this.#open.set(open.path, open);
    return {
      path,
      size: () => this.#background(() => file.size()),
      read: (into, offset) => this.#background(() => file.read(into, offset)),
      write: (pieces, offset) => this.#change(() => file.write(pieces, offset)),
      sync: () => this.#background(() => file.sync()),
      writeAndSync: (pieces, offset) => this.#change(() => file.writeAndSync(pieces, offset)),
      truncate: (size) => this.#change(() => file.truncate(size)),
      append: (pieces, offset) =>
        this.#needed.has(open.path)
          ? this.#appendToLog(open, pieces, offset)
          : this.#change(() => file.append(pieces, offset)),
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

  async rename(from: string, to: string): Promise<void> {
    if (sequenceOf(basename(to)) === null) return this.#rename(from, to);
    // A successor uses the same two names, so a rename that a suspension has delayed would overwrite its segment. The
    // unique name in between is deleted by the successor.
    const staged = this.#staged.get(from) ?? stagingPathFor(to);
    if (!this.#staged.has(from)) await this.#rename(from, staged);
    this.#staged.set(from, staged);
    try {
      await this.#rename(staged, to);
      this.#staged.delete(from);
    } catch (error) {
      // A held file cannot be moved back either.
      if (isHeld(error)) throw error;
      await this.#rename(staged, from);
      this.#staged.delete(from);
      throw error;
    }
  }

  #rename(from: string, to: string): Promise<void> {
    return this.#byPath(async () => {
      this.#noteSegment(to);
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
    return this.#byPath(async () => {
      this.#forget(path);
      await nodeDisk.remove(this.#staged.get(path) ?? path);
      this.#staged.delete(path);
    });
  }

  syncDirectory(directory: string): Promise<void> {
    return this.#byPath(() => nodeDisk.syncDirectory(directory));
  }

  async lock(directory: string, options?: LockOptions): Promise<{ release(): Promise<void> }> {
    if (options?.keepStale === true) return nodeDisk.lock(directory, options);
    const lock = await claimDirectory(directory);
    const ownership = new Ownership(lock.claim, {
      limit: (call) => this.#background(call),
      newestSegment: () => this.#newestSegment,
      missing: (path, hasData) =>
        this.#onMissing === null
          ? this.#lose(
              `the lock ${path} was removed while the member started; check that no other process uses the directory, and start again`,
            )
          : this.#report(path, hasData),
      displaced: () =>
        this.#lose(
          `another process has taken over the data directory ${directory}, with every acknowledged write; run one process per directory, and restart this one only after the other has stopped`,
        ),
    });
    const release = (): Promise<void> => {
      ownership.end();
      this.#staged.clear();
      if (this.ownership === ownership) this.ownership = null;
      return lock.release();
    };
    try {
      await detachFiles(lock.claim);
    } catch (error) {
      await release();
      throw error;
    }
    this.ownership = ownership;
    return { release };
  }

  #lose(message: string): void {
    this.#loss ??= wrongDirectory(message);
    this.#onDisplaced?.(this.#loss);
    this.#outage?.ended.resolve();
  }

  #isOwner(): Promise<boolean> {
    return this.ownership?.check() ?? Promise.resolve(true);
  }

  #noteSegment(path: string): void {
    this.#newestSegment = Math.max(this.#newestSegment, sequenceOf(basename(path)) ?? 0);
  }

  /** Runs a call right after a successful check of the lock. */
  async #change<T>(call: () => Promise<T>): Promise<T> {
    for (;;) {
      const done = await this.#background(async () => ((await this.#isOwner()) ? { result: await call() } : null));
      if (done !== null) return done.result;
      await this.#waitForFiles();
    }
  }

  #forget(path: string): void {
    const removed = normalize(path);
    for (const needed of this.#needed) if (`${needed}/`.startsWith(`${removed}/`)) this.#needed.delete(needed);
  }

  async #appendToLog(open: OpenFile, pieces: readonly Uint8Array[], offset: number): Promise<void> {
    if (this.ownership?.isCurrent === false && !(await this.#isOwner())) await this.#waitForFiles();
    await open.file.append(pieces, offset);
    if (open.quickCheck?.() !== true) await this.#checkAppend(open);
    if (this.#outage !== null || this.#loss !== null) await this.#waitForFiles();
  }

  /** Checks the segment and the lock in the thread pool, and prepares the quick check for later appends. */
  async #checkAppend(open: OpenFile): Promise<void> {
    const socket = this.ownership?.soleSocket ?? null;
    // It is prepared first, so that the checks below confirm the files that it has found.
    const quickCheck = socket === null || open.quickCheck === null ? null : await cachedPathCheck([open.path, socket]);
    const presence = isPresent(open.path, open.file);
    // The two checks run together if that leaves a thread free.
    if (this.#backgroundCalls < MAX_BACKGROUND_CALLS) await this.#background(() => this.#isOwner());
    else await presence.then(() => this.#isOwner());
    if (await presence) open.quickCheck = quickCheck;
    else if (this.#onMissing !== null) this.#report(open.path);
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
        return await this.#change(call);
      } catch (error) {
        if (!isAbsent(error) || (await this.#verify())) throw error;
      }
    }
  }

  async #waitForFiles(): Promise<void> {
    while (this.#outage !== null && this.#loss === null) {
      if (this.#isStopping) throw diskError("ECANCELED", `the member stopped while ${this.#outage.path} was missing`);
      await this.#outage.ended.promise;
    }
    if (this.#loss === null) return;
    // A running member has already been told.
    throw this.#onDisplaced === undefined ? this.#loss : diskError("ECANCELED", this.#loss.message);
  }

  /** Returns true if the needed files among `paths` are present. Otherwise starts an outage. */
  async #verify(paths: readonly string[] = [...this.#needed]): Promise<boolean> {
    if (this.#onMissing === null) return true;
    for (const path of paths) {
      const open = this.#open.get(path);
      if (await this.#background(() => isPresent(path, open?.file))) continue;
      // The member itself may have removed or closed the file in the meantime.
      if (!this.#needed.has(path) || this.#open.get(path) !== open) continue;
      // A successor replaces files too, and that calls for another remedy.
      await this.#background(() => this.#isOwner()).catch(() => false);
      this.#report(path);
      return false;
    }
    return true;
  }

  #report(path: string, isOnlyLock = false): void {
    const outage = this.#outage;
    if (this.#loss !== null || (outage !== null && (isOnlyLock || !outage.isOnlyLock))) return;
    this.#outage = { path, isOnlyLock, ended: outage?.ended ?? Promise.withResolvers() };
    this.#onMissing?.(path, isOnlyLock);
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

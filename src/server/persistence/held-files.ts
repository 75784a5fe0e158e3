/**
 * A disk that tolerates files which another program holds open. On Windows and on SMB shares, a virus scanner or a backup
 * makes an open, a rename or a removal fail. The failed call has no effect, so it is repeated.
 *
 * Each attempt is a new call to the underlying disk, which checks the directory's lock again. A wait occupies no thread.
 */
import type { Disk, DiskFile, Environment, LockOptions } from "../../environment.ts";
import { asError, isCanceled, isHeld } from "./errors.ts";

/** How long a start or a command waits for one file. */
const LIMIT_MS = 15_000;
const MIN_PAUSE_MS = 10;
const MAX_PAUSE_MS = 1_000;
const FIRST_REPORT_MS = 3_000;
const REPORT_INTERVAL_MS = 60_000;
const REMEDY =
  "close that program, or exclude the data directory from virus scans, backups and file synchronization. If no program holds the file, check its permissions";

type OpenMode = Parameters<Disk["open"]>[1];

/** A wait has reached its limit. This is no `QuorateError`, which recovery would take for a damaged file. */
export class HeldFileError extends Error {}

export class HeldFileDisk implements Disk {
  readonly #environment: Pick<Environment, "disk" | "clock" | "logger">;
  readonly #defersRemovals: boolean;
  /** The removals that continue in the background, by path. They never reject. */
  readonly #removals = new Map<string, Promise<void>>();
  readonly #pauses = new Set<() => void>();
  #isLimited = true;
  #isStopped = false;

  /** With `defersRemovals`, `remove` resolves although a held file is still there, and `stop` must be called. */
  constructor(
    environment: Pick<Environment, "disk" | "clock" | "logger">,
    { defersRemovals = false }: { readonly defersRemovals?: boolean } = {},
  ) {
    const { disk, clock, logger } = environment;
    // This instance's rules replace those of another, whose waits it could not end.
    this.#environment = { clock, logger, disk: disk instanceof HeldFileDisk ? disk.#environment.disk : disk };
    this.#defersRemovals = defersRemovals;
  }

  /** From now on, calls wait for as long as a file is held. */
  liftLimit(): void {
    this.#isLimited = false;
  }

  /** From now on, calls reject with ECANCELED instead of waiting. Resolves when no deferred removal is in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const end of this.#pauses) end();
    await Promise.all(this.#removals.values());
  }

  open(path: string, mode: OpenMode): Promise<DiskFile> {
    return this.#repeat(path, () => this.#open(path, mode));
  }

  /** Returns null at once if the file is held. */
  tryOpen(path: string, mode: OpenMode): Promise<DiskFile | null> {
    return this.#open(path, mode).catch((error: unknown) => this.#skip(path, error));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#repeat(from, () => this.#rename(from, to));
  }

  /** Returns false at once if the file is held. */
  async tryRename(from: string, to: string): Promise<boolean> {
    return (await this.#rename(from, to).catch((error: unknown) => this.#skip(from, error))) !== null;
  }

  async remove(path: string): Promise<void> {
    const { disk, logger } = this.#environment;
    if (!this.#defersRemovals) return await this.#repeat(path, () => disk.remove(path));
    try {
      await disk.remove(path);
    } catch (error) {
      if (!isHeld(error)) throw error;
      if (this.#isStopped || this.#removals.has(path)) return;
      const removal = this.#repeat(path, () => disk.remove(path), true)
        .catch((cause: unknown) => {
          if (!isCanceled(cause))
            logger.warn({ path }, `cannot delete ${path} until the next start: ${asError(cause).message}`);
        })
        .finally(() => this.#removals.delete(path));
      this.#removals.set(path, removal);
    }
  }

  list(directory: string): Promise<string[]> {
    return this.#repeat(directory, () => this.#environment.disk.list(directory));
  }

  makeDirectory(directory: string): Promise<void> {
    return this.#environment.disk.makeDirectory(directory);
  }

  syncDirectory(directory: string): Promise<void> {
    return this.#environment.disk.syncDirectory(directory);
  }

  lock(directory: string, options?: LockOptions): ReturnType<Disk["lock"]> {
    return this.#environment.disk.lock(directory, options);
  }

  #open(path: string, mode: OpenMode): Promise<DiskFile> {
    return this.#refuseIfRemoving(path) ?? this.#environment.disk.open(path, mode);
  }

  #rename(from: string, to: string): Promise<void> {
    return this.#refuseIfRemoving(to) ?? this.#environment.disk.rename(from, to);
  }

  /** A deferred removal would delete a new file of the same name, so the name counts as held until then. */
  #refuseIfRemoving(path: string): Promise<never> | null {
    if (!this.#removals.has(path)) return null;
    return Promise.reject(Object.assign(new Error(`the deletion of ${path} is pending`), { code: "EBUSY" }));
  }

  #skip(path: string, error: unknown): null {
    if (!isHeld(error)) throw error;
    this.#environment.logger.warn(
      { path },
      `another program holds ${path}, so the log continues without it; ${REMEDY}`,
    );
    return null;
  }

  async #repeat<T>(path: string, call: () => Promise<T>, isDeferred = false): Promise<T> {
    const { clock, logger } = this.#environment;
    let waitedMs = 0;
    let reportAtMs = FIRST_REPORT_MS;
    for (let heldSince: number | undefined; ;) {
      try {
        const result = await call();
        if (waitedMs >= FIRST_REPORT_MS) logger.info({ path }, `${path} is no longer held`);
        return result;
      } catch (cause) {
        if (!isHeld(cause)) throw cause;
        heldSince ??= clock.now();
        waitedMs = clock.now() - heldSince;
        const problem = `another program has held ${path} for ${Math.floor(waitedMs / 1000)} s (${asError(cause).message})`;
        const isLimited = this.#isLimited && !isDeferred;
        if (isLimited && waitedMs >= LIMIT_MS) throw new HeldFileError(`${problem}; ${REMEDY}`, { cause });
        if (waitedMs >= reportAtMs) {
          reportAtMs = waitedMs + REPORT_INTERVAL_MS;
          if (isDeferred) logger.warn({ path }, `${problem}, so its space cannot be freed yet; ${REMEDY}`);
          else logger.error({ path }, `${problem}, and work that needs it waits; ${REMEDY}`);
        }
        if (!this.#isStopped) await this.#pause(Math.min(MAX_PAUSE_MS, MIN_PAUSE_MS + waitedMs / 4), isLimited);
        if (this.#isStopped) throw Object.assign(new Error(problem, { cause }), { code: "ECANCELED" });
      }
    }
  }

  #pause(ms: number, keepsAlive: boolean): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.#pauses.delete(end);
        timer.cancel();
        resolve();
      };
      const timer = this.#environment.clock.after(ms, end, keepsAlive);
      this.#pauses.add(end);
    });
  }
}

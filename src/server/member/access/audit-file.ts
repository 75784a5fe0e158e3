/**
 * Appends lines to the audit log in the background, one file operation at a time.
 *
 * A slow or full disk never delays requests. Lines wait in a bounded buffer and failed writes are retried. Lines that do not
 * fit are counted, and a record with that count marks the gap. The path is checked before each write, so rotation needs no signal.
 */
import * as fs from "node:fs";
import { dirname, resolve } from "node:path";
import { promisify } from "node:util";
import type { Clock, Logger, Scheduled } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { isSameFile } from "../../../shared/node/file-differences.ts";

const MAX_BUFFERED_BYTES = 16 * 2 ** 20;
const BATCH_INTERVAL_MS = 10;
const RETRY_INTERVAL_MS = 1_000;
const CLOSE_TIMEOUT_MS = 5_000;
const MODE = 0o600;
const NEWLINE = 0x0a;
/** O_NONBLOCK keeps a pipe whose reader has stopped from occupying a pool thread. */
const FLAGS = fs.constants.O_WRONLY | fs.constants.O_APPEND | fs.constants.O_CREAT | fs.constants.O_NONBLOCK;

export class AuditFile {
  readonly #path: string;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #fd: number;
  #lines: string[] = [];
  #lineBytes = 0;
  #dropped = 0;
  /** The lines being written, and how many of their bytes are in the file. */
  #batch: Buffer;
  #written = 0;
  /** The current write, including the pause that follows it. Null while idle. */
  #writing: Promise<void> | null = null;
  #pause: Scheduled | null = null;
  #isFailing = false;
  #isClosed = false;

  /** @throws QuorateError CONFIG if the file cannot be opened */
  constructor(path: string, clock: Clock, logger: Logger) {
    this.#path = resolve(path);
    this.#clock = clock;
    this.#logger = logger;
    try {
      this.#fd = fs.openSync(path, FLAGS, MODE);
    } catch (error) {
      throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, unwritable(path, error), { cause: error });
    }
    this.#batch = Buffer.from(endsMidLine(path) ? "\n" : "");
  }

  append(record: object): void {
    if (this.#isClosed) return;
    if (this.#dropped > 0 || this.#lineBytes + this.#batch.length >= MAX_BUFFERED_BYTES) {
      if (this.#dropped++ === 0) this.#logger.error({ path: this.#path }, "audit log buffer is full; dropping records");
    } else {
      this.#push(record);
    }
    this.#writing ??= this.#writeAndPause();
  }

  /**
   * Writes and syncs the buffered lines, then closes the file. Gives up after five seconds. Failures are logged, not
   * thrown.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#pause?.cancel();
    const deadline = Promise.withResolvers<never>();
    const timer = this.#clock.after(CLOSE_TIMEOUT_MS, () => deadline.reject(new Error("the write timed out")));
    try {
      await Promise.race([this.#flushAndClose(deadline.promise), deadline.promise]);
    } catch (error) {
      this.#logger.error({ path: this.#path, error: String(error) }, "audit records were lost at shutdown");
    } finally {
      timer.cancel();
    }
  }

  get #hasBacklog(): boolean {
    return this.#batch.length > 0 || this.#lines.length > 0 || this.#dropped > 0;
  }

  #push(record: object): void {
    const line = `${JSON.stringify({ time: new Date(this.#clock.wallClock()), ...record })}\n`;
    this.#lines.push(line);
    this.#lineBytes += Buffer.byteLength(line);
  }

  async #writeAndPause(): Promise<void> {
    try {
      await this.#write();
      if (this.#isFailing) this.#logger.info({ path: this.#path }, "audit log is writable again");
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing)
        this.#logger.error({ path: this.#path, error: String(error) }, "cannot write the audit log");
      this.#isFailing = true;
    }
    if (this.#isClosed) return;
    this.#pause = this.#clock.after(this.#isFailing ? RETRY_INTERVAL_MS : BATCH_INTERVAL_MS, () => {
      this.#writing = this.#hasBacklog ? this.#writeAndPause() : null;
    });
  }

  async #flushAndClose(deadline: Promise<never>): Promise<void> {
    try {
      await this.#writing;
      while (this.#hasBacklog) {
        await this.#write();
        if (this.#batch.length === 0) continue;
        await Promise.race([deadline, new Promise<void>((done) => this.#clock.after(BATCH_INTERVAL_MS, done))]);
      }
      if ((await promisify(fs.fstat)(this.#fd)).isFile()) await promisify(fs.fdatasync)(this.#fd);
    } finally {
      await promisify(fs.close)(this.#fd);
    }
  }

  /** Writes one batch, or as much of it as a pipe accepts. */
  async #write(): Promise<void> {
    if (this.#batch.length === 0) {
      if (this.#dropped > 0) this.#push({ operation: "AuditRecordsDropped", count: this.#dropped });
      this.#batch = Buffer.from(this.#lines.join(""));
      this.#lines = [];
      this.#lineBytes = 0;
      this.#dropped = 0;
    }
    // After a rotation, write a partly written line again in full to the new file.
    if (await this.#followRotation()) this.#written = this.#batch.subarray(0, this.#written).lastIndexOf(NEWLINE) + 1;
    try {
      while (this.#written < this.#batch.length) {
        const { bytesWritten } = await promisify(fs.write)(this.#fd, this.#batch.subarray(this.#written));
        this.#written += bytesWritten;
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN") return;
      throw error;
    }
    this.#batch = Buffer.alloc(0);
    this.#written = 0;
  }

  /**
   * Reopens the path if the file was renamed or deleted. Returns true in that case, or if the file is empty, as after a
   * truncation.
   */
  async #followRotation(): Promise<boolean> {
    const opened = await promisify(fs.fstat)(this.#fd, { bigint: true });
    const named = await promisify(fs.stat)(this.#path, { bigint: true }).catch(() => null);
    if (named !== null && isSameFile(named, opened)) return opened.isFile() && opened.size === 0n;
    const previous = this.#fd;
    this.#fd = await promisify(fs.open)(this.#path, FLAGS, MODE);
    await promisify(fs.close)(previous);
    return true;
  }
}

/**
 * Returns the problems that make the path unwritable, without creating the file. Its directory need not exist if it is
 * the data directory, which the member creates.
 */
export function auditPathProblems(path: string, dataDir: string | undefined): string[] {
  try {
    const found = fs.statSync(path, { throwIfNoEntry: false });
    const directory = dirname(resolve(path));
    if (found?.isDirectory()) throw new Error("it is a directory");
    if (found !== undefined) fs.accessSync(path, fs.constants.W_OK);
    else if (dataDir === undefined || directory !== resolve(dataDir)) fs.accessSync(directory, fs.constants.W_OK);
    return [];
  } catch (error) {
    return [unwritable(path, error)];
  }
}

function unwritable(path: string, error: unknown): string {
  return `--audit-log ${JSON.stringify(path)} is not writable (${(error as Error).message}); name a file in a writable directory`;
}

/** Returns true if the file's last line is incomplete, as after a crash or on a full disk. */
function endsMidLine(path: string): boolean {
  let fd: number | undefined;
  try {
    const stats = fs.statSync(path);
    if (!stats.isFile() || stats.size === 0) return false;
    fd = fs.openSync(path, "r");
    const last = Buffer.alloc(1);
    return fs.readSync(fd, last, 0, 1, stats.size - 1) === 1 && last[0] !== NEWLINE;
  } catch {
    // The member may have permission to write the file but not to read it.
    return false;
  } finally {
    if (fd !== undefined) fs.closeSync(fd);
  }
}

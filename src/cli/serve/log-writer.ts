/**
 * Writes log lines in the background, so that a stalled disk or a blocked pipe does not block the member. Lines wait in
 * a bounded buffer, and a line in the log reports how many did not fit. What is left at exit is written synchronously.
 */
import { write, writeSync } from "node:fs";
import { promisify } from "node:util";

const MAX_WAITING_BYTES = 4 * 1024 * 1024;
/** Lines are combined into writes of up to this size, which a pipe never interleaves with another process's (PIPE_BUF). */
const BATCH_BYTES = 4096;
/** The retry intervals for a full pipe, and for other errors. */
const BUSY_RETRY_MS = 10;
const RETRY_MS = 1_000;

export interface LogTarget {
  readonly descriptor: number;
  /** Called before `bytes` are written, and may replace `descriptor`. Never rejects. */
  prepare?(bytes: number): Promise<void>;
}

const unfinished = new Set<LogWriter>();

/** Writes all waiting lines synchronously. Call it only when the process is about to exit. */
export function flushLogs(): void {
  for (const writer of unfinished) writer.flush();
}

process.on("exit", flushLogs);

export class LogWriter {
  /** Resolves when no line is waiting. */
  drained: Promise<void> = Promise.resolve();
  readonly #target: LogTarget;
  readonly #failed: (error: unknown) => void;
  #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #dropped = 0;

  constructor(target: LogTarget, failed: (error: unknown) => void) {
    this.#target = target;
    this.#failed = failed;
  }

  write(line: string): void {
    if (this.#dropped > 0 || this.#waitingBytes >= MAX_WAITING_BYTES) this.#dropped++;
    else this.#push(line);
    if (unfinished.has(this)) return;
    unfinished.add(this);
    this.drained = this.#drain();
  }

  flush(): void {
    try {
      for (let rest = this.#take(Number.POSITIVE_INFINITY); rest.length > 0;) {
        rest = rest.subarray(writeSync(this.#target.descriptor, rest));
      }
    } catch (error) {
      this.#failed(error);
    }
  }

  #push(line: string): void {
    const bytes = Buffer.from(line);
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
  }

  /** Returns the size of the next batch: the first line, and the following ones that fit. */
  #batchBytes(): number {
    let bytes = 0;
    for (const { length } of this.#waiting) {
      if (bytes > 0 && bytes + length > BATCH_BYTES) break;
      bytes += length;
    }
    return bytes;
  }

  /** Removes the oldest lines, up to a total of `maxBytes`. */
  #take(maxBytes: number): Buffer {
    let bytes = 0;
    const end = this.#waiting.findIndex(({ length }) => {
      bytes += length;
      return bytes > maxBytes;
    });
    const batch = Buffer.concat(this.#waiting.splice(0, end < 0 ? this.#waiting.length : end));
    this.#waitingBytes -= batch.length;
    return batch;
  }

  async #drain(): Promise<void> {
    // Start in the next iteration, so that the last lines before an exit are written in order by `flush`.
    await new Promise(setImmediate);
    while (this.#waiting.length > 0) {
      const bytes = this.#batchBytes();
      await this.#target.prepare?.(bytes);
      await this.#writeAll(this.#take(bytes));
      if (this.#waiting.length > 0 || this.#dropped === 0) continue;
      const msg = `dropped ${this.#dropped} log lines because this output was blocked`;
      this.#push(`${JSON.stringify({ level: "warn", time: new Date(), msg })}\n`);
      this.#dropped = 0;
    }
    unfinished.delete(this);
  }

  async #writeAll(rest: Buffer): Promise<void> {
    while (rest.length > 0) {
      try {
        rest = rest.subarray((await promisify(write)(this.#target.descriptor, rest)).bytesWritten);
      } catch (error) {
        const isBusy = (error as NodeJS.ErrnoException).code === "EAGAIN";
        if (!isBusy) this.#failed(error);
        await new Promise((resolve) => setTimeout(resolve, isBusy ? BUSY_RETRY_MS : RETRY_MS).unref());
      }
    }
  }
}

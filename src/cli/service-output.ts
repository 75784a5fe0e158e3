/**
 * Writes a service's messages to a standard stream. It never throws, and drops what the stream cannot take.
 *
 * It writes on the thread pool. Node's streams block the event loop, and so the renewal of leases, on a paused terminal
 * and on a full pipe that a child process has inherited.
 */
import { fstatSync, write, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { oneLine } from "./failure.ts";

const MAX_WAITING_BYTES = 4 * 1024 * 1024;
const BUSY_RETRY_MS = 10;

export class ServiceOutput {
  /** Resolves when every message so far is written or dropped. */
  drained: Promise<void> = Promise.resolve();
  readonly #descriptor: number;
  readonly #isFile: boolean;
  readonly #report: (problem: string) => void;
  readonly #waiting: Buffer[] = [];
  /** Includes the write in flight. */
  #bytes = 0;
  #dropped = 0;
  #hasFailed = false;

  constructor(descriptor: number, report: (problem: string) => void) {
    this.#descriptor = descriptor;
    this.#isFile = fstatSync(descriptor).isFile();
    this.#report = report;
  }

  write(text: string | Uint8Array): void {
    if (this.#bytes >= MAX_WAITING_BYTES) this.#dropped++;
    else if (this.#isFile) this.writeNow(text);
    else if (text.length > 0) {
      const [bytes, isIdle] = [Buffer.from(text), this.#bytes === 0];
      this.#waiting.push(bytes);
      this.#bytes += bytes.length;
      if (isIdle) this.drained = this.#drain();
    }
  }

  /** Writes the waiting messages and `text` synchronously, as an exiting process must. */
  writeNow(text: string | Uint8Array): void {
    try {
      writeFileSync(this.#descriptor, Buffer.concat([...this.#waiting.splice(0), Buffer.from(text)]));
    } catch (error) {
      this.fail(error);
    }
  }

  /** Reports the stream's first error. Later writes are still tried, because a full disk can recover. */
  fail(error: unknown): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#report(`cannot be written (${oneLine(error)}): continuing without it`);
  }

  async #drain(): Promise<void> {
    while (this.#waiting.length > 0) {
      const batch = Buffer.concat(this.#waiting.splice(0));
      await this.#writeAll(batch);
      this.#bytes -= batch.length;
    }
    const dropped = this.#dropped;
    this.#dropped = 0;
    if (dropped > 0) this.#report(`was blocked: dropped ${dropped} message(s)`);
  }

  async #writeAll(rest: Buffer): Promise<void> {
    while (rest.length > 0) {
      try {
        rest = rest.subarray((await promisify(write)(this.#descriptor, rest)).bytesWritten);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EAGAIN") return this.fail(error);
        await sleep(BUSY_RETRY_MS, null, { ref: false });
      }
    }
  }
}

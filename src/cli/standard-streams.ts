/**
 * Writes to standard output and standard error, and decides what their failure means.
 *
 * The output of most commands is their result, so they end with it: silently if its reader closes the pipe
 * (`quorate watch … | head`). The output of a service is only a log. No failure of standard error ends a command.
 */
import { fstatSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { ServiceOutput } from "./service-output.ts";

type StreamName = "stdout" | "stderr";

/** How long a service that has stopped waits for the reader of its output. */
const FLUSH_TIMEOUT_MS = 5_000;

export class StandardStreams {
  readonly #isFile = fstatSync(process.stdout.fd).isFile();
  #service: Readonly<Record<StreamName, ServiceOutput>> | null = null;
  #lastWrite: Promise<Error | null | undefined> = Promise.resolve(null);
  #callerHandlesErrors = false;
  #isExiting = false;

  constructor() {
    process.stdout.on("error", (error: NodeJS.ErrnoException) => {
      if (this.#service !== null) return this.#service.stdout.fail(error);
      if (this.#callerHandlesErrors) return;
      if (error.code === "EPIPE") process.exit();
      throw error;
    });
    process.stderr.on("error", () => undefined);
  }

  get isService(): boolean {
    return this.#service !== null;
  }

  becomeService(report: (problem: string) => void): void {
    const [out, err] = [fstatSync(1), fstatSync(2)];
    const stderr = new ServiceOutput(2, (problem) => report(`standard error ${problem}`));
    // With one destination, one queue keeps the messages in order.
    const isShared = out.ino !== 0 && out.ino === err.ino && out.dev === err.dev;
    const stdout = isShared ? stderr : new ServiceOutput(1, (problem) => report(`standard output ${problem}`));
    this.#service = { stdout, stderr };
    process.prependListener("exit", () => {
      this.#isExiting = true;
      for (const output of [stdout, stderr]) output.writeNow("");
    });
  }

  write(name: StreamName, text: string | Uint8Array): void {
    // Only Node's stream converts text for a Windows console.
    if (this.#service !== null && !(process.platform === "win32" && process[name].isTTY)) {
      if (this.#isExiting) this.#service[name].writeNow(text);
      else this.#service[name].write(text);
    } else if (name === "stderr") process.stderr.write(text);
    // `process.stdout` ignores short writes to a file, and would silently truncate output that fills the disk.
    else if (this.#isFile) writeFileSync(process.stdout.fd, text);
    else this.#lastWrite = new Promise((done) => process.stdout.write(text, done));
  }

  /** See `Terminal.written`. */
  async written(): Promise<void> {
    this.#callerHandlesErrors = true;
    const error = await this.#lastWrite;
    if (error) throw error;
  }

  /** See `Terminal.errDrained`. */
  async errDrained(): Promise<void> {
    await this.#service?.stderr.drained;
  }

  /** Waits for buffered output, including that of user code. Call it before `process.exit()`. */
  async flush(): Promise<void> {
    const flushAll = async (): Promise<void> => {
      for (const name of ["stdout", "stderr"] as const) {
        await this.#service?.[name].drained;
        if (process[name].writableLength > 0) await new Promise((done) => process[name].write("", done));
      }
    };
    await (this.isService ? Promise.race([flushAll(), sleep(FLUSH_TIMEOUT_MS)]) : flushAll());
  }
}

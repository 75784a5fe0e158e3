/** Runs a worker as a child process that the test can kill, pause or stop gracefully. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import type { WorkerMessage } from "./messages.ts";
import type { WorkerSettings } from "./worker.ts";

const MAX_LOG_LINES = 60;
const program = fileURLToPath(new URL("worker.ts", import.meta.url));

/** Child processes to kill when this process exits. A paused child could not exit on its own. */
const running = new Set<ChildProcess>();

process.once("exit", () => {
  for (const child of running) child.kill("SIGKILL");
});

export class WorkerProcess {
  readonly name: string;
  /**
   * Resolves with the exit status, such as `SIGKILL` or `exit code 0`, after all of the worker's messages have been
   * handled.
   */
  readonly ended: Promise<string>;
  readonly ready: Promise<void>;
  readonly #child: ChildProcess;
  #log: string[] = [];

  constructor(settings: WorkerSettings, onMessage: (message: WorkerMessage) => void) {
    this.name = settings.name;
    const child = spawn(process.execPath, [program, JSON.stringify(settings)], { stdio: ["ignore", "pipe", "pipe"] });
    this.#child = child;
    running.add(child);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.ready = promise;
    let rest = "";
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        const message = JSON.parse(line) as WorkerMessage;
        if (message.type === "ready") resolve();
        else onMessage(message);
      }
    });
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#log = [...this.#log, ...text.trimEnd().split("\n")].slice(-MAX_LOG_LINES);
    });
    this.ended = once(child, "close").then(([code, signal]) => {
      running.delete(child);
      return typeof signal === "string" ? signal : `exit code ${code}`;
    });
  }

  /** The last lines that the worker wrote to stderr. */
  get log(): string {
    return this.#log.join("\n");
  }

  /** Pauses the process with SIGSTOP. Its connections stay open. */
  freeze(): void {
    this.#child.kill("SIGSTOP");
  }

  thaw(): void {
    this.#child.kill("SIGCONT");
  }

  /** Asks the worker to finish its current transfers and exit. */
  stop(): void {
    this.#child.kill("SIGTERM");
  }

  /** Kills the process with SIGKILL and waits for it to exit. */
  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.ended;
  }
}

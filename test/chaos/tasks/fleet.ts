/** Processes of workers, as operating-system processes: killed and replaced, stopped and let go on. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { jsonLineReader } from "../recipes/messages.ts";
import type { AttemptReport, WorkerMessage, WorkersSettings } from "./messages.ts";

const workerScript = fileURLToPath(new URL("workers.ts", import.meta.url));
const MAX_LOG_LENGTH = 4_000;

/** Processes that must not outlive us: one that is stopped could not end by itself. */
const running = new Set<ChildProcess>();

process.once("exit", () => {
  for (const child of running) child.kill("SIGKILL");
});

interface WorkerProcess {
  readonly child: ChildProcess;
  /** Its workers have begun. */
  readonly ready: Promise<void>;
  readonly ended: Promise<string>;
}

export class Fleet {
  readonly #settings: WorkersSettings;
  readonly #onReport: (message: AttemptReport) => void;
  #processes: WorkerProcess[] = [];
  /** Ends that nobody asked for. */
  readonly unexpectedExits: string[] = [];
  kills = 0;

  constructor(settings: WorkersSettings, onReport: (message: AttemptReport) => void) {
    this.#settings = settings;
    this.#onReport = onReport;
  }

  /** All are there: before that there is nobody to strike, and on a busy machine there would never be. */
  async ready(): Promise<void> {
    await Promise.all(this.#processes.map(({ ready, ended }) => Promise.race([ready, ended])));
  }

  add(overrides: Partial<WorkersSettings> = {}): void {
    const child = spawn(process.execPath, [workerScript, JSON.stringify({ ...this.#settings, ...overrides })], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    running.add(child);
    let log = "";
    const { promise: ready, resolve } = Promise.withResolvers<void>();
    child.stdout?.setEncoding("utf8").on(
      "data",
      jsonLineReader((value) => {
        const message = value as WorkerMessage;
        if (message.type === "ready") resolve();
        else this.#onReport(message);
      }),
    );
    child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      log = (log + text).slice(-MAX_LOG_LENGTH);
    });
    const ended = once(child, "exit").then(([code, signal]) => {
      running.delete(child);
      const status = typeof signal === "string" ? signal : `exit code ${code}`;
      if (this.#processes.some((worker) => worker.child === child)) this.unexpectedExits.push(`${status}:\n${log}`);
      return status === "exit code 0" ? status : `${status}:\n${log}`;
    });
    this.#processes.push({ child, ready, ended });
  }

  /** `kill -9`; another one comes for it. */
  async replace(index: number): Promise<void> {
    const worker = this.#processes[index % this.#processes.length] as WorkerProcess;
    this.#processes = this.#processes.filter((other) => other !== worker);
    worker.child.kill("SIGKILL");
    this.kills += 1;
    await worker.ended;
    this.add();
  }

  /** SIGSTOP; the result lets it go on. */
  pause(index: number): () => void {
    const { child } = this.#processes[index % this.#processes.length] as WorkerProcess;
    child.kill("SIGSTOP");
    return () => child.kill("SIGCONT");
  }

  /** Each must come to an end by itself. Returns how each did. */
  async drain(): Promise<readonly string[]> {
    const processes = this.#processes;
    this.#processes = [];
    for (const { child, ready, ended } of processes) {
      await Promise.race([ready, ended]);
      child.kill("SIGTERM");
    }
    return await Promise.all(processes.map(({ ended }) => ended));
  }

  kill(): void {
    const processes = this.#processes;
    this.#processes = [];
    for (const { child } of processes) child.kill("SIGKILL");
  }
}

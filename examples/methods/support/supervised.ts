/** A process that is started again whenever it ends, as under systemd or Kubernetes. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { type Demo, kill, root, spawnChild } from "./demo.ts";
import { until } from "./until.ts";

export function say(line: string): void {
  console.log(`${process.uptime().toFixed(1).padStart(6)} s  ${line}`);
}

/** How many starts in a row must fail. More than one, because a start can time out on a busy machine. */
const FAILED_STARTS = 3;
/** The exit code for an error that may pass, which does not count as a failed start. */
export const EX_TEMPFAIL = 75;
const PROGRESS_MS = 5_000;

export type ProcessState = "starting" | "running" | "frozen" | "down";

/** Waits as long as any of the processes is starting, and says which. Rejects if one cannot start. */
export async function allReady(processes: readonly Supervised[]): Promise<void> {
  const progress = setInterval(() => {
    const waiting = processes.filter(({ isReady }) => !isReady).map(({ name }) => name);
    if (waiting.length > 0) say(`still starting: ${waiting.join(", ")}`);
  }, PROGRESS_MS);
  try {
    while (!processes.every(({ isReady }) => isReady)) {
      for (const { failure } of processes) if (failure !== undefined) throw new Error(failure);
      await sleep(100);
    }
  } finally {
    clearInterval(progress);
  }
}

export class Supervised {
  readonly name: string;
  /** How often it has exited with an error of its own while it was serving. */
  crashes = 0;
  #child: ChildProcess | undefined;
  #killed: ChildProcess | undefined;
  #isReady = false;
  #isFrozen = false;
  #isStopped = false;
  #failedStarts = 0;

  /** `args` begins with the name of a program in examples/. */
  constructor(demo: Demo, name: string, args: readonly string[], variables: NodeJS.ProcessEnv = {}) {
    this.name = name;
    demo.defer(async () => {
      if (this.#child !== undefined) await kill(this.#child);
    });
    void this.#supervise(demo, args, variables);
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get state(): ProcessState {
    if (this.#child === undefined) return "down";
    if (this.#isFrozen) return "frozen";
    return this.#isReady ? "running" : "starting";
  }

  /** Why waiting for this process is pointless, if it is. */
  get failure(): string | undefined {
    if (this.#failedStarts < FAILED_STARTS) return undefined;
    return `${this.name} cannot start: it exited ${this.#failedStarts} times before it served. See its output above`;
  }

  /** Does nothing while the process is down. */
  signal(signal: "SIGKILL" | "SIGSTOP" | "SIGCONT"): void {
    if (this.#child?.kill(signal)) this.#isFrozen = signal === "SIGSTOP";
    if (signal === "SIGKILL") this.#killed = this.#child;
  }

  async restart(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    await allReady([this]);
    if (this.#isFrozen) this.signal("SIGCONT");
    const child = this.#child;
    child?.kill(signal);
    await until(`${this.name} to stop`, async () => this.#child !== child);
    await allReady([this]);
  }

  /** Shuts the process down gracefully, and does not start it again. */
  async stop(): Promise<void> {
    await allReady([this]);
    this.#isStopped = true;
    this.#child?.kill("SIGTERM");
    await until(`${this.name} to stop`, async () => this.#child === undefined);
  }

  async freeze(ms: number): Promise<void> {
    this.signal("SIGSTOP");
    await sleep(ms);
    this.signal("SIGCONT");
  }

  async #supervise(demo: Demo, args: readonly string[], variables: NodeJS.ProcessEnv): Promise<void> {
    const report = (line: string): void => {
      if (!demo.isClosing) say(`  ${this.name}: ${line}`);
    };
    while (!demo.isClosing) {
      const child = spawnChild(process.execPath, [join(root, "scripts/example.mjs"), ...args], variables);
      this.#child = child;
      for (const input of [child.stdout, child.stderr])
        if (input !== null) createInterface({ input }).on("line", report);
      child.once("message", () => {
        this.#isReady = this.#child === child;
        this.#failedStarts = 0;
        report(`serving as process ${child.pid}`);
      });
      await once(child, "exit");
      if (this.#isReady && (child.exitCode ?? 0) !== 0) this.crashes++;
      const hasFailedToStart = !this.#isReady && this.#killed !== child && child.exitCode !== EX_TEMPFAIL;
      this.#child = undefined;
      this.#isReady = false;
      this.#isFrozen = false;
      if (this.#isStopped) return;
      await sleep(500);
      if (hasFailedToStart) this.#failedStarts++;
      report(`exited with ${child.signalCode ?? child.exitCode}, restarting`);
    }
  }
}

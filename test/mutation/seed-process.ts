/**
 * A child process that runs seeds with a defect in it. It may hang, or die: both are finds, and the next seed gets a
 * new process.
 */
import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import { cpuMsOf } from "./child-cpu.ts";
import { mutantVariable } from "./loader.ts";
import type { Level, Mutant } from "./mutant.ts";
import type { Target } from "./target.ts";

export interface Failure {
  readonly property: string;
  readonly message: string;
}

export interface SeedRequest {
  readonly seed: number;
  readonly profile: Target["profile"];
  /** Name of the engine, as in `src/server/consensus/engines.ts`. */
  readonly engine: string;
}

export interface SeedResponse {
  readonly seed: number;
  readonly failure: Failure | null;
  /** What the process has used of the processor since its start, ms. */
  readonly cpuMs: number;
  /** Files of the defect that this process never loaded. */
  readonly unpatched: readonly string[];
}

export interface SeedProcessOptions {
  /** Null: the program as it is. */
  readonly mutant: Mutant | null;
  readonly level: Level;
  /** Time of the processor for one seed, milliseconds; real time where the system does not tell. */
  readonly timeoutMs: number;
}

const program = fileURLToPath(new URL("seed-runner.ts", import.meta.url));
const loader = new URL("loader.ts", import.meta.url).href;
/** Loading the sources takes a second or two; a machine at its limits, a while longer. */
const START_TIMEOUT_MS = 120_000;
/** Not in the system's temporary directory: others could write there what is then run. */
const COMPILE_CACHE = fileURLToPath(new URL("../../node_modules/.cache/compile", import.meta.url));
const timedOut: Failure = { property: "timed out", message: "the seed exceeded the timeout twice" };
/** Of what a dying process wrote, the end says why. */
const STDERR_TAIL_LENGTH = 2_000;

export class SeedProcess {
  readonly #options: SeedProcessOptions;
  #child: ChildProcess | null = null;
  #stderr = "";
  /** Of processes that have ended, and of this one at its last answer. */
  #formerCpuMs = 0;
  #cpuMs = 0;

  constructor(options: SeedProcessOptions) {
    this.#options = options;
  }

  /**
   * What is wrong with this seed; null: nothing.
   * @throws Error if the process cannot be started, or does not run the patched files: nothing was measured then
   */
  async run(seed: number, { engine, profile }: Omit<SeedRequest, "seed">): Promise<Failure | null> {
    const request = { seed, engine, profile };
    const failure = await this.#try(request);
    // A machine at its limits is no find: what hangs, hangs twice.
    return failure === timedOut ? await this.#try(request) : failure;
  }

  /** Seconds of the processor that its seeds have taken, and the loading of what they run. */
  get cpuSeconds(): number {
    return (this.#formerCpuMs + this.#cpuMs) / 1_000;
  }

  stop(): void {
    this.#child?.kill("SIGKILL");
    this.#child = null;
    this.#formerCpuMs += this.#cpuMs;
    this.#cpuMs = 0;
  }

  async #try(request: SeedRequest): Promise<Failure | null> {
    const { mutant, timeoutMs } = this.#options;
    this.#child ??= await this.#start();
    const child = this.#child;
    const pending = nextMessage(child, timeoutMs);
    child.send(request);
    const { message, end } = await pending;
    if (end !== null) {
      this.stop();
      if (end === "timeout") return timedOut;
      return { property: "the process died", message: `${end}\n${this.#stderr}` };
    }
    const { failure, cpuMs, unpatched } = message as SeedResponse;
    this.#cpuMs = cpuMs;
    if (unpatched.length > 0) {
      this.stop();
      throw new Error(
        `seed ${request.seed} ran without ${unpatched.join(", ")}: ${mutant?.name} cannot be detected at this level`,
      );
    }
    return failure;
  }

  async #start(): Promise<ChildProcess> {
    const { mutant, level } = this.#options;
    this.#stderr = "";
    const child = fork(program, [level], {
      execArgv: ["--import", loader],
      // All run the same sources, but for some lines: what one has compiled others need not.
      env: { NODE_COMPILE_CACHE: COMPILE_CACHE, ...process.env, [mutantVariable]: mutant?.name ?? "" },
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    child.stderr?.on("data", (chunk: Buffer) => {
      this.#stderr = `${this.#stderr}${chunk.toString()}`.slice(-STDERR_TAIL_LENGTH);
    });
    const { end } = await nextMessage(child, START_TIMEOUT_MS);
    if (end === null) return child;
    child.kill("SIGKILL");
    throw new Error(
      `the process for ${mutant?.name ?? "the unmodified code"} did not start (${end}):\n${this.#stderr}`,
    );
  }
}

/** A process that wants the processor gets more of it in any such time, however many there are. */
const IDLE_MS = 20;

/** The next message of a child, or how it ended instead. */
function nextMessage(child: ChildProcess, timeoutMs: number): Promise<{ message: unknown; end: string | null }> {
  return new Promise((resolve) => {
    const finish = (message: unknown, end: string | null): void => {
      clearInterval(timer);
      child.off("message", onMessage);
      child.off("close", onClose);
      resolve({ message, end });
    };
    const onMessage = (message: unknown): void => finish(message, null);
    // Not "exit": what it wrote last may still be on its way.
    const onClose = (code: number | null, signal: string | null): void =>
      finish(null, signal === null ? `ended with code ${code}` : `ended by ${signal}`);
    const startCpuMs = cpuMsOf(child.pid);
    let before = startCpuMs;
    const timer = setInterval(() => {
      const now = cpuMsOf(child.pid);
      const isIdle = now === null || before === null || now - before < IDLE_MS;
      if (isIdle || now - (startCpuMs ?? 0) >= timeoutMs) finish(null, "timeout");
      before = now;
    }, timeoutMs);
    child.once("message", onMessage);
    child.once("close", onClose);
  });
}

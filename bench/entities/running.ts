/** A subject's servers and calling processes, and what they use. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { trackUsage } from "../workflows/usage.ts";
import { CALLERS_FILE, type Keys, type Share, type Subject } from "./plan.ts";
import { type Servers, startServers } from "./servers.ts";
import type { Steps } from "./steps.ts";

export const PROCESSES = 4;
const HEAP_MIB = 256;
const RESPONSE_TIMEOUT_MS = 900_000;

export const COSTS = ["CPU µs", "of server", "requests", "commits", "runs", "bytes"] as const;
export type Costs = Readonly<Record<(typeof COSTS)[number], number>>;

type Argument<Step extends keyof Steps> = Parameters<Steps[Step]>[0];
type Result<Step extends keyof Steps> = Awaited<ReturnType<Steps[Step]>>;

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

export function shareOf(keys: Keys, index: number, of: number = PROCESSES): Share {
  return { ...keys, index, of };
}

export class Running {
  readonly subject: Subject;
  readonly #servers: Servers;
  readonly #callers: readonly ChildProcess[];

  static async start(subject: Subject, project: string, port: number): Promise<Running> {
    const running = new Running(subject, project, await startServers(subject, project, port));
    await Promise.all(running.#callers.map((caller) => running.#responseOf(caller)));
    return running;
  }

  private constructor(subject: Subject, project: string, servers: Servers) {
    this.subject = subject;
    this.#servers = servers;
    const argument = JSON.stringify({ subject, urls: servers.urls });
    const options = { cwd: project, execArgv: [`--max-old-space-size=${HEAP_MIB}`, "--expose-gc"] };
    this.#callers = Array.from({ length: PROCESSES }, () => {
      const caller = fork(join(project, CALLERS_FILE), [argument], options);
      process.on("exit", () => caller.kill("SIGKILL"));
      return caller.on("exit", (code, signal) => {
        throw new Error(`a caller of ${subject} exited with ${code ?? signal}`);
      });
    });
  }

  /** Lets the first `processes` take a step, and returns their results. */
  ask<Step extends keyof Steps>(
    step: Step,
    argumentOf?: (index: number) => Argument<Step>,
    processes: number = PROCESSES,
  ): Promise<Result<Step>[]> {
    const responses = this.#callers.slice(0, processes).map((caller, index) => {
      caller.send({ step, argument: argumentOf?.(index) });
      return this.#responseOf<Result<Step>>(caller);
    });
    return Promise.all(responses);
  }

  /** @param run returns the number of items that it has done, by which the costs are divided */
  async costsOf(run: () => Promise<number>): Promise<Costs> {
    const before = await this.#counts();
    const track = (processes: readonly ChildProcess[]): (() => number) => {
      const trackers = processes.map(({ pid }) => trackUsage(pid));
      return () => 1000 * sum(trackers.map((used) => used().cpuMs));
    };
    const [usedByCallers, usedByServers] = [track(this.#callers), track(this.#servers.processes)];
    const items = await run();
    const [callers, servers, after] = [usedByCallers(), usedByServers(), await this.#counts()];
    const each = (count: keyof typeof after): number => (after[count] - before[count]) / items;
    return {
      "CPU µs": (callers + servers) / items,
      "of server": servers / items,
      requests: each("requests"),
      commits: each("commits"),
      runs: each("runs") || Number.NaN,
      bytes: each("bytes"),
    };
  }

  async #counts(): Promise<Record<"requests" | "commits" | "runs" | "bytes", number>> {
    const tallies = await this.ask("tally");
    return {
      requests: sum(tallies.map(({ requests }) => requests)),
      commits: Math.max(...tallies.map(({ revision }) => revision ?? Number.NaN)),
      runs: sum(tallies.map(({ runs }) => runs)),
      // The namespace has no other traffic, apart from that of the idle subjects.
      bytes: Number(/lo:\s*(\d+)/.exec(readFileSync("/proc/net/dev", "utf8"))?.[1]),
    };
  }

  async #responseOf<T>(caller: ChildProcess): Promise<T> {
    try {
      const [response] = await once(caller, "message", { signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS) });
      return (response as { result: T }).result;
    } catch (cause) {
      throw new Error(`${this.subject} did not respond within ${RESPONSE_TIMEOUT_MS} ms: use a smaller load`, {
        cause,
      });
    }
  }
}

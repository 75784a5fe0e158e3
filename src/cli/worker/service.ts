/**
 * The life cycle of `quorate worker`:
 *
 *     load ─▶ connect ─▶ work ─▶ drain ─▶ close the client ─▶ shutdown hook ─▶ flush telemetry
 *
 * A signal or a fatal error at any point continues with the shutdown. Only a signal leads to exit code 0.
 */

import type { Command } from "commander";
import type { Quorate } from "../../api/quorate.ts";
import type { TaskModule, WorkerProcessOptions } from "../../api/worker-module.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { SharedLimit } from "../../work/hosting.ts";
import { asUsageError, withQuorate } from "../client-options.ts";
import { callError, ExitCode, errorLine, exitCodeOf, oneLine } from "../failure.ts";
import type { Terminal } from "../terminal.ts";
import { untilAborted } from "../until-aborted.ts";
import { serveApi } from "./api.ts";
import { WorkerLog } from "./log.ts";
import { defineTypes, loadWorkerModule, type Workers } from "./module.ts";
import { serveMonitor } from "./monitor.ts";
import { drain, flushTelemetry, runShutdownHook } from "./shutdown.ts";

export interface WorkerFlags {
  readonly concurrency?: number;
  readonly totalConcurrency?: number;
  readonly drainTimeout: number;
  readonly ttl: number;
  readonly schedules?: boolean;
  readonly metricsPort?: number;
  readonly metricsHost?: string;
  readonly stepDurations?: boolean;
  readonly apiPort?: number;
  readonly apiHost?: string;
  readonly logFormat?: "json" | "console";
}

/** The interval between updates of the task counts on a terminal. Elsewhere they are printed only at exit. */
const REFRESH_INTERVAL_MS = 200;
const SLOW_START_MS = 30_000;

export class WorkerService {
  readonly #terminal: Terminal;
  readonly #file: string;
  readonly #flags: WorkerFlags;
  readonly #signal: AbortSignal;
  readonly #log: WorkerLog;
  #workers: Workers = new Map();
  #isReady = false;

  /** @param signal requests the shutdown */
  constructor(terminal: Terminal, file: string, flags: WorkerFlags, signal: AbortSignal) {
    this.#terminal = terminal;
    this.#file = file;
    this.#flags = flags;
    this.#signal = signal;
    this.#log = new WorkerLog(terminal, flags.logFormat === "json");
  }

  /** Returns the exit code. */
  async run(command: Command): Promise<number> {
    const [log, signal] = [this.#log, this.#signal];
    this.#terminal.becomeService?.((problem) => log.write("warn", {}, problem));
    process.on("exit", this.#onEarlyExit).on("uncaughtExceptionMonitor", this.#onUncaught);
    let options: WorkerProcessOptions = {};
    let code: number = ExitCode.ok;
    try {
      const loaded = await this.#starting(loadWorkerModule(this.#file), `${this.#file} to load`);
      options = loaded.options;
      if (this.#flags.logFormat === undefined) log.logger = options.logger;
      const connection = { ttlMs: this.#flags.ttl, signal, classes: options.classes ?? {} };
      await withQuorate(this.#terminal, command, connection, ({ q }) => this.#serve(q, loaded.module, options));
      // Closing the client can still complete or fail a task.
      const counts = Object.fromEntries([...this.#workers].map(([type, worker]) => [type, worker.counts]));
      log.status({ counts }, formatCounts(this.#workers, "ended"));
    } catch (thrown) {
      if (!(signal.aborted && (thrown === signal.reason || hasCode(thrown, "ABORTED")))) {
        const error = asUsageError(thrown);
        code = exitCodeOf(error);
        log.write("error", { err: error }, log.logger === undefined ? errorLine(error) : oneLine(error));
      }
    }
    process.off("exit", this.#onEarlyExit);
    if (!(await runShutdownHook(options, log))) code ||= ExitCode.failed;
    await flushTelemetry(log);
    process.off("uncaughtExceptionMonitor", this.#onUncaught);
    return code;
  }

  async #serve(q: Quorate, module: TaskModule, options: WorkerProcessOptions): Promise<void> {
    const log = this.#log;
    logOf(q.store.clock).attach(log.logger);
    q.tasks.setHooks(options.hooks);
    const { metricsPort: port, metricsHost: host = "127.0.0.1", concurrency, totalConcurrency } = this.#flags;
    const monitoring = { isReady: () => this.#isReady, stepDurations: this.#flags.stepDurations === true };
    using monitor = port === undefined ? null : await serveMonitor(q, { host, port }, monitoring);
    if (monitor !== null) log.status({ url: monitor.url }, `serving /metrics, /livez and /readyz at ${monitor.url}`);
    const creating = typeof module === "function" ? module(q) : module;
    const handlers = await this.#starting(creating, `the default export of ${this.#file} to return its handlers`);
    this.#signal.throwIfAborted();
    const total = totalConcurrency === undefined ? undefined : new SharedLimit({ concurrency: totalConcurrency });
    const defined = defineTypes(q, handlers, this.#file, concurrency, total);
    const [{ apiPort, apiHost = "127.0.0.1" }, types] = [this.#flags, defined.map(({ type }) => type)];
    // It stays open during the drain, because running tasks may wait for messages, and callers for their results.
    await using api =
      apiPort === undefined ? null : await serveApi(types, options.api, { host: apiHost, port: apiPort });
    if (api !== null) log.status({ url: api.url }, `serving the task API at ${api.url}`);
    // Workers start last, so that an invalid definition or a port in use fails before any task is claimed.
    this.#workers = new Map(defined.map(({ name, start }) => [name, start()]));
    for (const worker of this.#workers.values()) worker.on("failed", (failure) => log.failure(failure));
    const stop = new AbortController();
    const scheduling = this.#flags.schedules === true ? [q.schedules.run({ signal: stop.signal })] : [];
    const worked = await stayAlive(Promise.allSettled([this.#work(scheduling)]));
    stop.abort();
    // If one task type has had a fatal error, the tasks of the others still finish.
    const drains = [...this.#workers].map(([type, worker]) => drain(type, worker, this.#flags.drainTimeout, log));
    const drained = await stayAlive(Promise.allSettled([...drains, ...scheduling]));
    for (const result of [...worked, ...drained]) if (result.status === "rejected") throw result.reason;
  }

  /** Resolves when a shutdown is requested, and rejects if a worker or the scheduler stops before that. */
  async #work(scheduling: readonly Promise<void>[]): Promise<void> {
    const [workers, { progress, logger }] = [this.#workers, this.#log];
    const taskTypes = [...workers.keys()];
    this.#isReady = true;
    this.#log.status({ taskTypes }, `working on ${taskTypes.join(", ")}`);
    const refresh = (): void => progress.show(formatCounts(workers, "running"));
    const timer = progress.isLive && logger === undefined ? setInterval(refresh, REFRESH_INTERVAL_MS) : undefined;
    try {
      await untilAborted(
        Promise.race([...Array.from(workers.values(), ({ ended }) => ended), ...scheduling]),
        this.#signal,
      );
      throw callError(`${this.#file} closed the client or replaced a worker: send SIGTERM to stop the process instead`);
    } catch (error) {
      if (!this.#signal.aborted) throw error;
    } finally {
      this.#isReady = false;
      clearInterval(timer);
      progress[Symbol.dispose]();
    }
  }

  async #starting<T>(work: T | Promise<T>, what: string): Promise<T> {
    const timer = setInterval(() => this.#log.write("warn", {}, `still waiting for ${what}`), SLOW_START_MS).unref();
    return await untilAborted(work, this.#signal).finally(() => clearInterval(timer));
  }

  readonly #onUncaught = (error: unknown): void => {
    if (this.#log.logger !== undefined) this.#log.write("error", { err: error }, `uncaught error: ${oneLine(error)}`);
  };

  /** A `process.exit()` that abandons tasks must not look like a success to the supervisor. */
  readonly #onEarlyExit = (code: number): void => {
    const taskTypes = [...this.#workers].filter(([, { running }]) => running.length > 0).map(([type]) => type);
    if (taskTypes.length === 0) return;
    const message = `the process is exiting without a drain: the running tasks of ${taskTypes.join(", ")} lose an attempt`;
    this.#log.write("error", { taskTypes }, message);
    if (code === ExitCode.ok && !this.#signal.aborted) process.exitCode = ExitCode.failed;
  };
}

function formatCounts(workers: Workers, when: "running" | "ended"): string {
  return [...workers]
    .map(([type, { running, counts }]) => {
      const { done, failed, retried } = counts;
      const more = [...(failed > 0 ? [`${failed} failed`] : []), ...(retried > 0 ? [`${retried} tried again`] : [])];
      const now = when === "running" ? [`${running.length} running`] : [];
      return `${type}: ${[...now, `${done} done`, ...more].join(", ")}`;
    })
    .join("; ");
}

/**
 * `worker`: runs the task handlers that a file exports, until SIGTERM or Ctrl-C.
 *
 * It starts one worker per task type. On a signal, the workers stop claiming tasks and wait for the running ones. Tasks
 * that are still running after `--drain-timeout` are returned to the queue. The exit code is 0 in both cases.
 */

import type { Command } from "commander";
import type { Quorate } from "../../client/api/quorate.ts";
import type { TaskHandlers, TaskWork, WorkerModule } from "../../client/api/worker-module.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { toTaskError } from "../../client/work/tasks/state/task-error.ts";
import type { TaskWorker, TaskWorkerOptions } from "../../client/work/tasks/worker/task-worker.ts";
import type { TaskFailed } from "../../client/work/tasks/worker/worker-events.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { ProgressLine } from "../format/progress-line.ts";
import { durationOption, wholeNumber } from "../parse-arguments.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { Terminal } from "../terminal.ts";
import { defaultExportOf } from "../user-module.ts";
import { setHelp } from "./help.ts";
import { errorLines } from "./task-details.ts";
import { escapeText, jsonText } from "./work-arguments.ts";
import { serveMonitor } from "./worker-monitor.ts";

interface WorkerFlags {
  readonly concurrency?: number;
  readonly drainTimeout: number;
  readonly ttl: number;
  readonly schedules?: boolean;
  readonly metricsPort?: number;
  readonly metricsHost?: string;
}

/**
 * The interval between updates of the task counts on a terminal. Without a terminal, the counts are printed only once,
 * at exit.
 */
const REFRESH_INTERVAL_MS = 200;

export function addWorker(program: Command, terminal: Terminal): void {
  const command = program
    .command("worker")
    .argument("<file>", "JavaScript or TypeScript module whose default export maps task types to handlers")
    .option(
      "--concurrency <number>",
      "maximum concurrent tasks per type (default: the module's setting, or 1)",
      wholeNumber(1),
    )
    .addOption(durationOption("--drain-timeout <duration>", "time for running tasks to finish on shutdown", "30s"))
    .addOption(
      durationOption(
        "--ttl <duration>",
        "lease TTL: how long until other workers take over its tasks if this process dies",
        "10s",
        1_000,
      ),
    )
    .option("--schedules", "also run the scheduler, which submits scheduled tasks")
    .option(
      "--metrics-port <port>",
      "serve /metrics, /livez and /readyz on this port; 0 picks a free one (default: no port)",
      wholeNumber(0, 65_535),
    )
    .option("--metrics-host <address>", "address for --metrics-port; use 0.0.0.0 in a container (default: 127.0.0.1)");
  setHelp(
    command,
    "Process tasks with the handlers in a file. Failed attempts are logged to standard error. On SIGTERM or Ctrl-C, the worker stops taking tasks and waits for the running ones. Tasks that exceed --drain-timeout are returned to the queue.",
    ["quorate worker handlers.ts --concurrency 8", "quorate worker handlers.js --schedules"],
  );
  addClientOptions(command).action(async (file: string, flags: WorkerFlags) => {
    const { metricsPort: port, metricsHost: host = "127.0.0.1" } = flags;
    if (port === undefined && flags.metricsHost !== undefined) throw usageError("--metrics-host needs --metrics-port");
    // With an empty host, Node would listen on all interfaces.
    if (host === "") throw usageError("--metrics-host is empty: give an address, such as 127.0.0.1 or 0.0.0.0");
    using interrupt = new Interrupt();
    const { signal } = interrupt;
    const module = (await defaultExportOf(file, "an object that maps task types to handlers")) as WorkerModule;
    await withQuorate(terminal, command, { ttlMs: flags.ttl, signal }, async ({ q }) => {
      let hasStarted = false;
      using monitor =
        port === undefined ? null : await serveMonitor(q, { host, port }, () => hasStarted && !signal.aborted);
      if (monitor !== null) terminal.out(`serving /metrics, /livez and /readyz at ${monitor.url}\n`);
      const handlers = typeof module === "function" ? await module(q) : module;
      const workers = startAll(q, validateHandlers(handlers, file), flags.concurrency);
      hasStarted = true;
      const stop = new AbortController();
      const scheduling = flags.schedules === true ? q.schedules.run({ signal: stop.signal }) : null;
      const failed = Promise.race([...workers.values()].map(async ({ ended }) => ended));
      terminal.out(`working on ${[...workers.keys()].join(", ")}\n`);
      using line = new ProgressLine(terminal);
      for (const worker of workers.values()) {
        worker.on("failed", (failure) => {
          line[Symbol.dispose]();
          terminal.err(failureText(failure));
        });
      }
      const timer = line.isLive
        ? setInterval(() => line.show(formatCounts(workers, "running")), REFRESH_INTERVAL_MS)
        : null;
      try {
        await stayAlive(Promise.race([waitForAbort(signal), failed, ...(scheduling === null ? [] : [scheduling])]));
      } finally {
        if (timer !== null) clearInterval(timer);
        line[Symbol.dispose]();
        stop.abort();
      }
      await scheduling;
      await drainAll(workers, flags.drainTimeout, terminal);
      terminal.out(`${formatCounts(workers, "ended")}\n`);
    });
  });
}

function failureText({ type, id, attempt, reason, error, willRetry }: TaskFailed): string {
  const heading = `${escapeText(type)} ${escapeText(id)}: attempt ${attempt} failed, ${willRetry ? "will retry" : "giving up"}`;
  return `${[heading, ...errorLines(toTaskError(error ?? reason))].join("\n  ")}\n`;
}

function validateHandlers(handlers: TaskHandlers, file: string): ReadonlyMap<string, TaskWork> {
  const all = typeof handlers === "object" && handlers !== null ? Object.entries(handlers) : [];
  if (all.length === 0) throw usageError(`${file} exports no handlers: add at least one, keyed by task type`);
  return new Map(
    all.map(([type, entry]) => {
      const work = typeof entry === "function" ? { handler: entry } : entry;
      if (typeof work?.handler !== "function") {
        throw usageError(
          `${file} exports ${jsonText(entry)} for task type ${type}: expected a function or { handler, … }`,
        );
      }
      return [type, work];
    }),
  );
}

function startAll(
  q: Quorate,
  handlers: ReadonlyMap<string, TaskWork>,
  concurrency: number | undefined,
): ReadonlyMap<string, TaskWorker> {
  const definitions = [...handlers].map(([type, work]) => {
    const { handler, concurrency: moduleConcurrency, capacity, eagerStart, sharedStarts, ...options } = work;
    const size = concurrency === undefined ? { concurrency: moduleConcurrency, capacity } : { concurrency };
    const workerOptions = { ...size, eagerStart, sharedStarts } as TaskWorkerOptions;
    return { type, workerOptions, definition: q.tasks.define(type, handler, options) };
  });
  // Workers start only after every type is defined, so that an invalid definition fails before any task is claimed.
  return new Map(definitions.map(({ type, definition, workerOptions }) => [type, definition.start(workerOptions)]));
}

function waitForAbort(signal: AbortSignal): Promise<void> {
  return new Promise((done) => {
    if (signal.aborted) done();
    else signal.addEventListener("abort", () => done(), { once: true });
  });
}

async function drainAll(
  workers: ReadonlyMap<string, TaskWorker>,
  timeoutMs: number,
  terminal: Terminal,
): Promise<void> {
  const drained = [...workers].map(async ([type, worker]) => {
    const runningCount = worker.running.length;
    if (runningCount > 0) terminal.err(`${type}: waiting for ${runningCount} running task(s) to finish\n`);
    try {
      await worker.drain({ timeoutMs });
    } catch (error) {
      if (!hasCode(error, "TIMEOUT")) throw error;
      terminal.err(
        `${type}: ${worker.running.length} task(s) did not finish within ${formatDuration(timeoutMs)}: returning them to the queue\n`,
      );
      // The tasks have been aborted. Keep the connection open briefly, so that the worker can return them to the queue.
      await Promise.race([worker.ended, new Promise((done) => setTimeout(done, REQUEUE_TIMEOUT_MS))]);
    }
  });
  await stayAlive(Promise.all(drained));
}

const REQUEUE_TIMEOUT_MS = 2_000;

function formatCounts(workers: ReadonlyMap<string, TaskWorker>, when: "running" | "ended"): string {
  return [...workers]
    .map(([type, { running, counts }]) => {
      const { done, failed, retried } = counts;
      const more = [...(failed > 0 ? [`${failed} failed`] : []), ...(retried > 0 ? [`${retried} tried again`] : [])];
      const now = when === "running" ? [`${running.length} running`] : [];
      return `${type}: ${[...now, `${done} done`, ...more].join(", ")}`;
    })
    .join("; ");
}

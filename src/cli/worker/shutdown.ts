/** The steps with which `quorate worker` stops. Each has a time limit. */

import type { WorkerProcessOptions } from "../../api/worker-module.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { registry } from "../../client/telemetry/registry.ts";
import type { TaskWorker } from "../../core.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { oneLine } from "../failure.ts";
import type { WorkerLog } from "./log.ts";

const REQUEUE_TIMEOUT_MS = 2_000;
const TELEMETRY_TIMEOUT_MS = 5_000;

export async function drain(taskType: string, worker: TaskWorker, timeoutMs: number, log: WorkerLog): Promise<void> {
  const { length } = worker.running;
  if (length > 0) log.write("info", { taskType }, `${taskType}: waiting for ${length} running task(s) to finish`);
  try {
    return await worker.drain({ timeoutMs });
  } catch (error) {
    if (!hasCode(error, "TIMEOUT")) throw error;
  }
  // A task that leaves the worker without an outcome was requeued.
  const runningOrSettled = (): number => Object.values(worker.counts).reduce((a, b) => a + b, worker.running.length);
  const before = runningOrSettled();
  const hasEnded = await endsWithin(worker.ended, REQUEUE_TIMEOUT_MS);
  const report = (count: number, effect: string): void => {
    const message = `${taskType}: ${count} task(s) did not finish within ${formatDuration(timeoutMs)}: ${effect}`;
    if (count > 0) log.write("warn", { taskType }, message);
  };
  report(before - runningOrSettled(), "returning them to the queue");
  report(worker.running.length, "they get at most 2s more; then a last attempt fails, and any other runs again");
  if (!hasEnded && before === runningOrSettled() && worker.running.length === 0)
    log.write("warn", { taskType }, `${taskType}: the drain timed out while waiting for the cluster`);
}

/** Returns false if the hook failed or timed out. */
export async function runShutdownHook(options: WorkerProcessOptions, log: WorkerLog): Promise<boolean> {
  const { shutdownTimeoutMs = 10_000 } = options;
  try {
    if (await endsWithin(options.shutdown?.(), shutdownTimeoutMs)) return true;
    const limit = formatDuration(shutdownTimeoutMs);
    log.write("error", {}, `the shutdown hook did not finish within ${limit}: raise shutdownTimeoutMs`);
  } catch (error) {
    log.write("error", { err: error }, `the shutdown hook failed: ${oneLine(error)}`);
  }
  return false;
}

/** The OpenTelemetry API registers a proxy of the tracer provider. Only an SDK's providers can flush. */
interface Provider {
  getDelegate?(): Provider;
  forceFlush?(): Promise<void>;
}

/** Exports what the registered OpenTelemetry providers have buffered. A failure is only a warning. */
export async function flushTelemetry(log: WorkerLog): Promise<void> {
  const flush = async (what: string, provider: Provider | undefined): Promise<void> => {
    const warn = (reason: string): void => log.write("warn", {}, `cannot export the last ${what}: ${reason}`);
    try {
      if (!(await endsWithin((provider?.getDelegate?.() ?? provider)?.forceFlush?.(), TELEMETRY_TIMEOUT_MS)))
        warn(`no response within ${formatDuration(TELEMETRY_TIMEOUT_MS)}`);
    } catch (error) {
      warn(oneLine(error));
    }
  };
  const { trace, metrics } = registry() as { readonly trace?: Provider; readonly metrics?: Provider };
  await Promise.all([flush("spans", trace), flush("metrics", metrics)]);
}

export async function endsWithin(work: unknown, timeoutMs: number): Promise<boolean> {
  const timedOut = Promise.withResolvers<boolean>();
  const timer = nodeClock.after(timeoutMs, () => timedOut.resolve(false), true);
  return await Promise.race([Promise.resolve(work).then(() => true), timedOut.promise]).finally(() => timer.cancel());
}

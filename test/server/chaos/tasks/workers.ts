/**
 * A process that runs several workers. The chaos test kills and pauses it while tasks are running.
 *
 *   node workers.ts '{"endpoints":["127.0.0.1:2379"],"workers":5,"capacity":8,"ttlMs":3000}'
 *
 * On SIGTERM it drains the workers, and must then exit on its own with code 0.
 */
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../../src/api/connect.ts";
import type { Quorate } from "../../../../src/api/quorate.ts";
import { isRetryable } from "../../../../src/client/context/operation-context.ts";
import { CHECKPOINT_EVERY, STEPS, type WorkerMessage, type WorkersSettings } from "./messages.ts";

const { endpoints, workers, capacity, ttlMs, stall } = JSON.parse(process.argv[2] ?? "{}") as WorkersSettings;
const stop = Promise.withResolvers<void>();
process.once("SIGTERM", () => stop.resolve());
const keepAlive = setInterval(() => undefined, 60_000);

function report(message: WorkerMessage): void {
  process.stdout.write(`${JSON.stringify(message)}\n`);
}

async function connectWithRetry(): Promise<Quorate> {
  for (;;) {
    try {
      return await connect(endpoints, { sessionTtlMs: ttlMs });
    } catch (error) {
      if (!isRetryable(error)) throw error;
    }
  }
}

const q = await connectWithRetry();
const options = { attempts: 1_000_000, retry: { baseMs: 20, maxMs: 500 } };
const square = q.tasks.define<number, number, { step: number }>(
  "chaos/square",
  async (n, context) => {
    const { id: task, attempt } = context;
    const fence = Number(context.fence);
    let step = context.state?.step ?? 0;
    report({ type: "begun", task, fence, attempt, step });
    while (n % CHECKPOINT_EVERY === 0 && step < STEPS) {
      // Gives the test time to kill the process during the task.
      await delay(30);
      step += 1;
      await context.checkpoint({ step });
      report({ type: "checkpoint", task, fence, attempt, step });
      if (stall) await stop.promise;
    }
    if (n % 10 === 1) await context.guard.put(`chaos/guarded/${n}`, `${fence}`);
    if (n % 50 === 3 && attempt === 1) throw new Error("simulated failure of the first attempt");
    context.effect(`chaos/effect/${n}`, String(n * n));
    return n * n;
  },
  options,
);
const total = q.tasks.define(
  "chaos/total",
  async (_: null, context) => {
    const parts = await context.dependencies();
    return parts.reduce((sum, part) => sum + (part.state === "done" ? (part.result as number) : Number.NaN), 0);
  },
  options,
);
const started = Array.from({ length: workers }, () => [square.start({ concurrency: capacity }), total.start()]).flat();
report({ type: "ready" });
await Promise.race([stop.promise, ...started.map(({ ended }) => ended)]);
await Promise.all(started.map((worker) => worker.drain()));
await q.close({ timeoutMs: 10_000 });
clearInterval(keepAlive);

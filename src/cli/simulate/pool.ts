/** Runs seeds on a pool of worker threads, and reports each result as soon as it is ready. */
import { Worker } from "node:worker_threads";
import { isError } from "../../errors.ts";
import type { SeedOptions } from "../../simulator/cluster/run-seed.ts";
import type { SeedSummary } from "./summary.ts";

/** The worker script is a .ts file in a checkout, and a .js file in the built package. */
const WORKER = new URL(import.meta.url.endsWith(".ts") ? "./worker.ts" : "./worker.js", import.meta.url);

export interface PoolOptions {
  readonly jobs: number;
  /** Returns the options of the next run, or null if there are no more. */
  readonly next: () => SeedOptions | null;
  readonly done: (summary: SeedSummary) => void;
}

/**
 * Resolves when `next` has returned null and all runs have finished.
 * @throws Error if a worker thread fails
 */
export async function runPool({ jobs, next, done }: PoolOptions): Promise<void> {
  await Promise.all(Array.from({ length: jobs }, () => runWorker(next, done)));
}

function runWorker(next: () => SeedOptions | null, done: (summary: SeedSummary) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    const worker = new Worker(WORKER);
    let running: SeedOptions | null = null;
    const feed = (): void => {
      running = next();
      if (running === null) void worker.terminate().then(() => resolve());
      else worker.postMessage(running);
    };
    worker.on("message", (summary: SeedSummary) => {
      done(summary);
      feed();
    });
    worker.on("error", (error) => {
      const seed = running === null ? "" : ` in seed ${running.seed}`;
      reject(
        new Error(`the simulation crashed${seed}: ${isError(error) ? error.message : String(error)}`, {
          cause: error,
        }),
      );
    });
    feed();
  });
}

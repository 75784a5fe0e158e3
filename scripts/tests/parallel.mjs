// Runs test files in parallel. Most cluster tests wait for a lease, an election or a restart, so there are more slots
// than cores. CPU-bound tests use at most one slot per core, and run at a lower priority.
import { join } from "node:path";
import { run } from "node:test";
import { pathToFileURL } from "node:url";
import { usesFastCheck } from "./stages.mjs";

const LOWER_PRIORITY = "data:text/javascript,import{setPriority}from'node:os';setPriority(10)";
const SEEDED_PROPERTIES = "test/support/seeded-properties.ts";
const USE_PACKAGE = "test/behaviour/use-package.ts";

/**
 * @typedef {object} Job
 * @property {import("./stages.mjs").Stage} stage
 * @property {string} file
 */

/**
 * Runs every file of every stage. Calls `onFileEnd(job, events, seconds)` as each file finishes.
 * @param {{ cores: number, cwd: string, signal: AbortSignal }} options
 */
export async function runInParallel(stages, { cores, cwd, signal }, onFileEnd) {
  const jobs = stages.flatMap((stage) => stage.files.map((file) => ({ stage, file })));
  const queues = {
    cpuBound: jobs.filter(({ stage }) => stage.cpuBound),
    ioBound: jobs.filter(({ stage }) => !stage.cpuBound),
  };
  const slots = 2 * cores;
  const runSlot = async (slot) => {
    while (!signal.aborted) {
      const kind = kindsOf(slot, cores).find((candidate) => queues[candidate].length > 0);
      if (kind === undefined) return;
      const job = queues[kind].shift();
      const started = performance.now();
      const events = [];
      const env = { ...process.env, ...job.stage.env };
      const preloads = kind === "cpuBound" ? [LOWER_PRIORITY] : [];
      if (usesFastCheck(job.file)) {
        preloads.push(pathToFileURL(join(cwd, SEEDED_PROPERTIES)).href);
      }
      if (job.stage.env.QUORATE_TEST_PACKAGE !== undefined) preloads.push(pathToFileURL(join(cwd, USE_PACKAGE)).href);
      const execArgv = preloads.flatMap((url) => ["--import", url]);
      const { timeout } = job.stage;
      for await (const event of run({ files: [job.file], concurrency: 1, timeout, cwd, signal, env, execArgv })) {
        events.push(event);
      }
      onFileEnd(job, events, (performance.now() - started) / 1_000);
    }
  };
  await Promise.all(Array.from({ length: slots }, (_, slot) => runSlot(slot)));
}

/**
 * Returns the queues that a slot takes jobs from, in order of preference. Only the first `cores` slots take CPU-bound
 * jobs, and all but the last of those prefer them.
 */
function kindsOf(slot, cores) {
  if (slot >= cores) return ["ioBound"];
  return slot < cores - 1 ? ["cpuBound", "ioBound"] : ["ioBound", "cpuBound"];
}

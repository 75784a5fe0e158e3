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
      const env = { ...process.env, ...job.stage.env };
      const preloads = kind === "cpuBound" ? [LOWER_PRIORITY] : [];
      if (usesFastCheck(job.file)) {
        preloads.push(pathToFileURL(join(cwd, SEEDED_PROPERTIES)).href);
      }
      if (job.stage.env.QUORATE_TEST_PACKAGE !== undefined) preloads.push(pathToFileURL(join(cwd, USE_PACKAGE)).href);
      const execArgv = preloads.flatMap((url) => ["--import", url]);
      const { timeout } = job.stage;
      const events = await runFile(job.file, { timeout, cwd, signal, env, execArgv });
      onFileEnd(job, events, (performance.now() - started) / 1_000);
    }
  };
  await Promise.all(Array.from({ length: slots }, (_, slot) => runSlot(slot)));
}

/**
 * Returns the events of one file. Node applies `timeout` only to tests, and would wait forever for a process that has left
 * a socket open. The file therefore also fails, and its process is stopped, if it runs no test for that long.
 */
async function runFile(file, { signal, ...options }) {
  const idle = new AbortController();
  const running = new Set();
  const timer = setTimeout(() => {
    if (running.size > 0) return;
    const problem = `no test has run for ${options.timeout / 1_000} s, and the process has not exited`;
    idle.abort(new Error(`${problem}: close every client, server and timer that the tests start`));
  }, options.timeout);
  const events = [];
  const stream = run({ ...options, files: [file], concurrency: 1, signal: AbortSignal.any([signal, idle.signal]) });
  for await (const event of stream) {
    events.push(event);
    const { type, data } = event;
    // Node reports the file itself as a test too.
    if ((type !== "test:dequeue" && type !== "test:complete") || data.name === file) continue;
    const id = `${data.nesting} ${data.name}`;
    if (type === "test:dequeue") running.add(id);
    else running.delete(id);
    timer.refresh();
  }
  clearTimeout(timer);
  return events;
}

/**
 * Returns the queues that a slot takes jobs from, in order of preference. Only the first `cores` slots take CPU-bound
 * jobs, and all but the last of those prefer them.
 */
function kindsOf(slot, cores) {
  if (slot >= cores) return ["ioBound"];
  return slot < cores - 1 ? ["cpuBound", "ioBound"] : ["ioBound", "cpuBound"];
}

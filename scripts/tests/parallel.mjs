// Runs test files side by side. Most tests of clusters wait (for a lease, an election, a process that comes back), so
// there are more lanes than cores; tests that compute have lanes of their own, and give way to those that wait.
import { join } from "node:path";
import { run } from "node:test";
import { pathToFileURL } from "node:url";
import { usesFastCheck } from "./stages.mjs";

const GIVE_WAY = "data:text/javascript,import{setPriority}from'node:os';setPriority(10)";
const SEEDED_PROPERTIES = "test/support/seeded-properties.ts";
const USE_PACKAGE = "test/behaviour/use-package.ts";

/**
 * @typedef {object} Job
 * @property {import("./stages.mjs").Stage} stage
 * @property {string} file
 */

/**
 * Runs all files of all stages; `ended(job, events, seconds)` is called with what each had to say as it ends.
 * @param {{ cores: number, cwd: string, signal: AbortSignal }} machine
 */
export async function runSideBySide(stages, { cores, cwd, signal }, ended) {
  const jobs = stages.flatMap((stage) => stage.files.map((file) => ({ stage, file })));
  const waiting = { busy: jobs.filter(({ stage }) => stage.busy), calm: jobs.filter(({ stage }) => !stage.busy) };
  const lanes = 2 * cores;
  const work = async (lane) => {
    while (!signal.aborted) {
      const kind = kindsOf(lane, cores).find((one) => waiting[one].length > 0);
      if (kind === undefined) return;
      const job = waiting[kind].shift();
      const started = performance.now();
      const events = [];
      const env = { ...process.env, ...job.stage.env };
      const before = kind === "busy" ? [GIVE_WAY] : [];
      if (usesFastCheck(job.file)) {
        before.push(pathToFileURL(join(cwd, SEEDED_PROPERTIES)).href);
      }
      if (job.stage.env.QUORATE_TEST_PACKAGE !== undefined) before.push(pathToFileURL(join(cwd, USE_PACKAGE)).href);
      const execArgv = before.flatMap((url) => ["--import", url]);
      const { timeout } = job.stage;
      for await (const event of run({ files: [job.file], concurrency: 1, timeout, cwd, signal, env, execArgv })) {
        events.push(event);
      }
      ended(job, events, (performance.now() - started) / 1_000);
    }
  };
  await Promise.all(Array.from({ length: lanes }, (_, lane) => work(lane)));
}

/** What a lane takes, in this order: all cores but one begin with what computes; the lanes beyond them only wait. */
function kindsOf(lane, cores) {
  if (lane >= cores) return ["calm"];
  return lane < cores - 1 ? ["busy", "calm"] : ["calm", "busy"];
}

/**
 * Compares a large backlog with a small one: CPU time per task, a worker's memory, and the dashboard's requests. The worker
 * is one client in a process of its own, as it would be deployed.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { build } from "esbuild";
import { connect } from "../../src/backends/postgres/index.ts";
import { MAX_WRITES_PER_LEASE } from "../../src/client/session/ttl-leases.ts";
import { getOverview } from "../../src/dashboard/server/routes/overview.ts";
import { getTaskType, listTasks, listTaskTypes } from "../../src/dashboard/server/routes/tasks.ts";
import { median } from "../median.ts";
import { formatNumber, table } from "../table.ts";
import type { Database } from "./database.ts";
import { CONNECT_OPTIONS, QUEUE, quorate } from "./subjects.ts";
import { submitBacklog } from "./workloads.ts";

const SMALL_BACKLOG = 10_000;
/** Enough tasks for a worker's memory to level off. */
const LONG_RUN = 100_000;
const MAX_CPU_RATIO = 1.5;
const MAX_RSS_MIB = 200;
const MAX_PAGE_MS = 1_000;
/** V8 lets the young generation grow to 128 MiB on a machine with much memory, whatever the program retains. */
const SMALL_YOUNG_GENERATION = "--max-semi-space-size=16";
/** A bundle, because loading TypeScript sources would add memory that a user's process does not use. */
const WORKER = `${import.meta.dirname}/../node_modules/.cache/drain.mjs`;
const STATES = [undefined, "blocked", "waiting", "running", "done", "failed", "cancelled"] as const;

interface Drained {
  readonly clientUs: number;
  readonly serverUs: number;
  readonly rssMib: number;
  readonly youngMib: number;
}

interface PageTime {
  readonly page: string;
  readonly ms: number;
  readonly serverMs: number;
}

/** Prints the results, and returns the targets that were missed. */
export async function measureBacklog(
  createDatabase: () => Promise<Database>,
  waiting: number,
  rounds: number,
): Promise<string[]> {
  const entryPoints = [`${import.meta.dirname}/drain.ts`];
  await build({ entryPoints, outfile: WORKER, bundle: true, platform: "node", format: "esm", packages: "external" });
  await using large = await createDatabase();
  console.error(`submitting ${formatNumber(waiting)} tasks`);
  await fill(large, waiting + rounds * SMALL_BACKLOG + 2 * LONG_RUN);
  const runs: Record<"small" | "large", Drained[]> = { small: [], large: [] };
  for (let round = 0; round < rounds; round++) {
    await using small = await createDatabase();
    await fill(small, SMALL_BACKLOG);
    runs.small.push(await drain(small, SMALL_BACKLOG));
    runs.large.push(await drain(large, SMALL_BACKLOG));
  }
  const row = (tasks: number, drained: readonly Drained[]): string[] => [
    `${formatNumber(tasks)} waiting tasks`,
    ...(["clientUs", "serverUs", "rssMib", "youngMib"] as const).map((field) =>
      formatNumber(median(drained.map((run) => run[field]))),
    ),
  ];
  const cpuOf = (drained: readonly Drained[]): number => median(drained.map((run) => run.clientUs + run.serverUs));
  const ratio = cpuOf(runs.large) / cpuOf(runs.small);
  const header = ["backlog", "client µs", "server µs", "RSS MiB", "young generation MiB"];
  console.log(`\n${table([header, row(SMALL_BACKLOG, runs.small), row(waiting, runs.large)])}`);
  console.log(`CPU per task: ${ratio.toFixed(2)} times; target ≤ ${MAX_CPU_RATIO}`);
  const { rssMib } = await drain(large, LONG_RUN);
  const limited = await drain(large, LONG_RUN, [SMALL_YOUNG_GENERATION]);
  console.log(`RSS after ${formatNumber(LONG_RUN)} tasks: ${formatNumber(rssMib)} MiB; target < ${MAX_RSS_MIB}`);
  console.log(`RSS with ${SMALL_YOUNG_GENERATION}: ${formatNumber(limited.rssMib)} MiB`);
  const pages = await timePages(large, rounds, "");
  await addDoneTasks(large, waiting);
  pages.push(...(await timePages(large, rounds, ", with as many done")));
  const rows = pages.map(({ page, ms, serverMs }) => [page, formatNumber(ms), formatNumber(serverMs)]);
  console.log(`\n${table([["dashboard page", "ms", "server CPU ms"], ...rows])}`);
  return [
    ...(ratio > MAX_CPU_RATIO ? [`million: CPU per task is ${ratio.toFixed(2)} times as high`] : []),
    ...(rssMib >= MAX_RSS_MIB ? [`million: RSS is ${formatNumber(rssMib)} MiB`] : []),
    ...pages
      .filter(({ ms }) => ms > MAX_PAGE_MS)
      .map(({ page, ms }) => `million: ${page} takes ${formatNumber(ms)} ms`),
  ];
}

async function fill(database: Database, tasks: number): Promise<void> {
  const client = await quorate.connect(database.url);
  await submitBacklog(client, tasks);
  await client.close();
  // A backlog that has waited for a while has no history left. Compacting it now keeps that work out of the runs.
  await using q = await connect(database.url, CONNECT_OPTIONS);
  await q.store.compact((await q.kv.put("filled", "")).revision);
  await database.sql("VACUUM ANALYZE");
  await database.sql("CHECKPOINT");
}

/** Copies a done task's record to IDs before all others. Processing that many tasks would take much longer. */
async function addDoneTasks(database: Database, tasks: number): Promise<void> {
  const records = `task/${QUEUE}//t/`;
  await database.sql(`
    INSERT INTO quorate.lease SELECT id, 86400, now() + '1 day' FROM generate_series(1, 1 + ${tasks} / ${MAX_WRITES_PER_LEASE}) id;
    INSERT INTO quorate.kv
    SELECT convert_to('${records}' || lpad(n::text, 27, '0'), 'UTF8'), create_revision, mod_revision, version,
      1 + n / ${MAX_WRITES_PER_LEASE}, value
    FROM (SELECT * FROM quorate.kv WHERE key > '${records}' AND lease <> 0 ORDER BY key LIMIT 1) done,
      generate_series(1, ${tasks}) n`);
  await database.sql("VACUUM ANALYZE");
}

async function drain(database: Database, tasks: number, flags: readonly string[] = []): Promise<Drained> {
  const serverMs = database.serverCpuMs();
  const args = [...flags, WORKER, database.url, `${tasks}`];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  const { handled, cpuUs, ...memory } = JSON.parse(stdout) as Record<
    "handled" | "cpuUs" | "rssMib" | "youngMib",
    number
  >;
  return { clientUs: cpuUs / handled, serverUs: (1_000 * (database.serverCpuMs() - serverMs)) / handled, ...memory };
}

/** Returns the median time of the requests of each page that shows tasks, without HTTP and the browser. */
async function timePages(database: Database, rounds: number, suffix: string): Promise<PageTime[]> {
  await using q = await connect(database.url, CONNECT_OPTIONS);
  const context = { q, call: { signal: new AbortController().signal, timeoutMs: 60_000 }, connection: undefined };
  const pages = new Map<string, () => Promise<unknown>>([
    ["overview", () => getOverview.run({}, context)],
    ["task types", () => listTaskTypes.run({}, context)],
  ]);
  for (const state of STATES) {
    const filter = state === undefined ? { type: QUEUE } : { type: QUEUE, state };
    pages.set(`${state ?? "all"} tasks`, () =>
      Promise.all([getTaskType.run({ type: QUEUE }, context), listTasks.run(filter, context)]),
    );
  }
  // Only the tasks of `addDoneTasks` have this prefix, so the search finds nothing but finished tasks to skip.
  const search = { type: QUEUE, state: "waiting", prefix: "0".repeat(10) } as const;
  pages.set("waiting tasks by ID prefix", () => listTasks.run(search, context));
  const results: PageTime[] = [];
  for (const [page, load] of pages) {
    const times: number[] = [];
    const serverMs = database.serverCpuMs();
    while (times.length < rounds) {
      const startedAt = performance.now();
      await load();
      times.push(performance.now() - startedAt);
    }
    results.push({ page: page + suffix, ms: median(times), serverMs: (database.serverCpuMs() - serverMs) / rounds });
  }
  return results;
}

/**
 * Compares `quorate/redis` with npm `redlock` on one Redis server. An operation is an acquire and a release, including the wait.
 *
 *   npm run bench -- redis [--check] [--no-fsync] [--runs 5] [--only TEXT]
 */
import { parseArgs } from "node:util";
import { connect } from "../src/backends/redis/index.ts";
import { DURABLE, REDIS, RedisServer } from "../test/backends/redis/server.ts";
import { missing } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { median } from "./median.ts";
import { connectRedlock, LOCK_TTL_MS, type LockClient } from "./redlock.ts";
import { measureLoops, type Sample } from "./sample.ts";
import { formatNumber, table } from "./table.ts";

const RUN_SECONDS = 1;

const WORKLOADS = [
  { name: "uncontended", clients: 1, contenders: 1, target: 0.6 },
  { name: "64 contenders, 1 client", clients: 1, contenders: 64, target: 2 },
  { name: "64 contenders, 8 clients", clients: 8, contenders: 64, target: 2 },
  { name: "64 contenders, 64 clients", clients: 64, contenders: 64, target: 0.85 },
] as const;

interface Result extends Sample {
  readonly cpuMicros: number;
}

async function quorate(url: string): Promise<LockClient> {
  const q = await connect(url, { sessionTtlMs: LOCK_TTL_MS, checkSettings: false });
  return { cycle: async () => await (await q.lock("bench").acquire()).release(), close: () => q.close() };
}

async function measure(clients: readonly LockClient[], contenders: number): Promise<Result> {
  let cycles = 0;
  const loops = clients.flatMap(({ cycle }) =>
    Array.from({ length: contenders / clients.length }, () => () => {
      cycles++;
      return cycle();
    }),
  );
  const before = process.cpuUsage();
  const sample = await measureLoops(loops, RUN_SECONDS);
  const { user, system } = process.cpuUsage(before);
  return { ...sample, cpuMicros: (user + system) / cycles };
}

function medians(results: readonly Result[]): Result {
  const of = (field: keyof Result): number => median(results.map((result) => result[field]));
  return { perSecond: of("perSecond"), p50Ms: of("p50Ms"), p99Ms: of("p99Ms"), cpuMicros: of("cpuMicros") };
}

/** Alternates the libraries, and discards the first run of each. */
async function compare(url: string, workload: (typeof WORKLOADS)[number], runs: number): Promise<[Result, Result]> {
  const open = (library: typeof quorate): Promise<LockClient[]> =>
    Promise.all(Array.from({ length: workload.clients }, () => library(url)));
  const ours = { clients: await open(quorate), results: [] as Result[] };
  const theirs = { clients: await open(connectRedlock), results: [] as Result[] };
  for (let run = 0; run <= runs; run++) {
    for (const { clients, results } of [ours, theirs]) results.push(await measure(clients, workload.contenders));
  }
  await Promise.all([...ours.clients, ...theirs.clients].map((client) => client.close()));
  return [medians(ours.results.slice(1)), medians(theirs.results.slice(1))];
}

const { values } = parseArgs({
  options: {
    check: { type: "boolean", default: false },
    "no-fsync": { type: "boolean", default: false },
    runs: { type: "string", default: "5" },
    only: { type: "string", default: "" },
  },
});
const runs = parseIntegerOption("runs", values.runs);
const selected = WORKLOADS.filter(({ name }) => name.includes(values.only));
if (selected.length === 0)
  exitWithUsageError(`--only "${values.only}" matches none of: ${WORKLOADS.map(({ name }) => name).join("; ")}`);
const missingProgram = missing(REDIS);
if (missingProgram) exitWithUsageError(missingProgram);

await using server = await RedisServer.start({
  config: [...DURABLE, ...(values["no-fsync"] ? ["appendonly no"] : [])],
});
const cells = (result: Result): string[] =>
  [result.perSecond, result.p50Ms, result.p99Ms, result.cpuMicros].map(formatNumber);
const rows = [["", "library", "ops/s", "p50 ms", "p99 ms", "client CPU µs/op", "ratio", "target"]];
for (const workload of selected) {
  const [ours, theirs] = await compare(server.url, workload, runs);
  const ratio = ours.perSecond / theirs.perSecond;
  const met = ratio >= workload.target && (workload.contenders === 1 || ours.p99Ms < theirs.p99Ms);
  rows.push(
    [workload.name, "quorate", ...cells(ours), formatNumber(ratio), met ? "met" : "missed"],
    ["", "redlock", ...cells(theirs)],
  );
  if (values.check && !met) process.exitCode = 1;
}
console.log(table(rows));

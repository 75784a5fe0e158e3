/**
 * Measures an application with many task types, most of them idle, on the packed package. Each run has a new server.
 *
 *   npm run bench -- application [--check] [--only one,postgres] [--rounds 3] [--types 100] [--processes 4] [--delay-ms 4] [--seconds 15] [--tarball FILE]
 */
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { DURABLE, REDIS, RedisServer } from "../test/backends/redis/server.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { POSTGRES, PostgresServer } from "../test/support/postgres-server.ts";
import { missing } from "../test/support/programs.ts";
import { type Figures, measure, type Subject } from "./application/load.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { cpuMs } from "./cpu-time.ts";
import { median } from "./median.ts";
import { installPacked } from "./packed.ts";
import { createDatabase } from "./postgres/database.ts";
import { formatNumber, table } from "./table.ts";

const STORES = [
  { name: "one", library: "quorate", peer: "bullmq", needs: REDIS },
  { name: "postgres", library: "quorate/postgres", peer: "graphile-worker", needs: POSTGRES },
] as const;

/** Each store's number is the highest allowed ratio. */
const ROWS = [
  { figure: "loadCpu", title: "CPU ms per second under load", one: 3.5, postgres: 3.4 },
  { figure: "idleCpu", title: "CPU ms per second while idle", one: 1, postgres: 1.6 },
  { figure: "startCpu", title: "CPU ms of the start", one: 1.9, postgres: 4.8 },
  { figure: "deployWait", title: "p99 ms until a start, in a deploy", one: 8, postgres: 15 },
  { figure: "received", title: "kB received per second under load", one: 3, postgres: 2.5 },
  { figure: "memory", title: "MiB of a worker under load", one: 1.2, postgres: 2.7 },
] as const;

const { values } = parseArgs({
  options: {
    check: { type: "boolean", default: false },
    only: { type: "string", default: "one,postgres" },
    rounds: { type: "string", default: "3" },
    types: { type: "string", default: "100" },
    processes: { type: "string", default: "4" },
    "delay-ms": { type: "string", default: "4" },
    seconds: { type: "string", default: "15" },
    tarball: { type: "string" },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const shape = {
  types: parseIntegerOption("types", values.types),
  processes: parseIntegerOption("processes", values.processes),
  delayMs: parseIntegerOption("delay-ms", values["delay-ms"]),
  seconds: parseIntegerOption("seconds", values.seconds),
};
const stores = values.only.split(",").map((name) => {
  const store =
    STORES.find((each) => each.name === name) ?? exitWithUsageError(`--only has "${name}": use one or postgres`);
  const missingProgram = missing(store.needs);
  return missingProgram ? exitWithUsageError(missingProgram) : store;
});

const project = mkdtempSync(join(tmpdir(), "quorate-application-"));
process.once("exit", () => rmSync(project, { recursive: true, force: true }));
const bin = join(await installPacked(project, values.tarball), "bin", "quorate");
const script = join(project, "client.mjs");
cpSync(join(import.meta.dirname, "application", "client.mjs"), script);

async function startServer(
  library: string,
  resources: AsyncDisposableStack,
): Promise<Pick<Subject, "url" | "serverMs">> {
  if (library === "quorate") {
    const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate", bin });
    resources.defer(() => cluster.stop());
    return {
      url: cluster.endpoints.join().replace(/^(http:\/\/)?/, "http://"),
      serverMs: () => cpuMs(cluster.members),
    };
  }
  if (library === "bullmq") {
    const redis = resources.use(await RedisServer.start({ config: DURABLE }));
    return { url: `redis://127.0.0.1:${redis.port}`, serverMs: () => cpuMs([redis.process]) };
  }
  const server = await PostgresServer.start({ settings: { max_connections: 200 } });
  resources.defer(() => server.stop());
  const admin = resources.adopt(server.pool({ max: 1 }), (pool) => pool.end());
  const database = resources.use(await createDatabase(admin, server.connectionString));
  return { url: database.url, serverMs: () => database.serverCpuMs() };
}

async function run(library: string): Promise<Figures> {
  await using resources = new AsyncDisposableStack();
  const figures = await measure({ script, library, ...(await startServer(library, resources)) }, shape);
  console.error(`${library}: ${ROWS.map(({ figure }) => formatNumber(figures[figure])).join("  ")}`);
  return figures;
}

for (const { name, library, peer } of stores) {
  const pairs: (readonly [Figures, Figures])[] = [];
  while (pairs.length < rounds) pairs.push([await run(library), await run(peer)]);
  const rows = ROWS.map(({ figure, title, [name]: target }) => {
    const medians = ([0, 1] as const).map((side) => formatNumber(median(pairs.map((pair) => pair[side][figure]))));
    const ratio = median(pairs.map(([ours, theirs]) => ours[figure] / theirs[figure]));
    if (values.check && ratio > target) process.exitCode = 1;
    return [title, ...medians, ratio.toFixed(2), `≤ ${target}: ${ratio <= target ? "met" : "missed"}`];
  });
  console.log(`${table([[name, "Quorate", peer, "ratio", "target"], ...rows])}\n`);
}

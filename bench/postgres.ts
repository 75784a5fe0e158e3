/**
 * Compares tasks on `quorate/postgres` with BullMQ, graphile-worker and pg-boss, on one PostgreSQL server.
 *
 *   npm run bench -- postgres [--only ROW,...] [--rounds 3] [--tasks 20000] [--check]
 *
 * The rows are process, process-200, batch, one-attempt, shared-starts, process-5ms, submit, submit-all, latency and million.
 * Runs alternate between the libraries, so that background load affects all of them equally. `million` runs only if
 * `--only` names it, with `--waiting` tasks.
 */
import { availableParallelism, loadavg } from "node:os";
import { parseArgs } from "node:util";
import { POSTGRES, PostgresServer } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { median } from "./median.ts";
import { measureBacklog } from "./postgres/backlog.ts";
import { createDatabase, type Database } from "./postgres/database.ts";
import { type Client, quorate, type Subject } from "./postgres/subjects.ts";
import { type Run, type Workload, workloads } from "./postgres/workloads.ts";
import { formatNumber, table } from "./table.ts";

const WARM_UP_TASKS = 2_000;

const ids = workloads.map(({ id }) => id);
const { values } = parseArgs({
  options: {
    only: { type: "string", default: ids.join(",") },
    rounds: { type: "string", default: "3" },
    tasks: { type: "string", default: "20000" },
    waiting: { type: "string", default: "1000000" },
    check: { type: "boolean", default: false },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const tasks = parseIntegerOption("tasks", values.tasks);
const waiting = parseIntegerOption("waiting", values.waiting);
const only = values.only.split(",");
if (only.some((id) => id !== "million" && !ids.includes(id))) {
  exitWithUsageError(`--only is "${values.only}": use some of ${ids.join(",")},million`);
}
const missingProgram = missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);

const machine = `${availableParallelism()} cores, load average ${loadavg()[0]?.toFixed(1)}`;
console.log(`${new Date().toISOString().slice(0, 10)}, ${machine}, Node ${process.version}, ${versionOf(POSTGRES)}`);
console.log(`medians of ${rounds} rounds; µs are CPU time per task`);
const server = await PostgresServer.start();
const admin = server.pool({ max: 1 });
const misses: string[] = [];
try {
  for (const workload of workloads) if (only.includes(workload.id)) await compare(workload);
  if (only.includes("million")) misses.push(...(await measureBacklog(newDatabase, waiting, rounds)));
} finally {
  await admin.end();
  await server.stop();
}
console.log(`\n${misses.length === 0 ? "All targets were met." : `Missed:\n${misses.join("\n")}`}`);
if (values.check && misses.length > 0) process.exitCode = 1;

function newDatabase(): Promise<Database> {
  return createDatabase(admin, server.connectionString);
}

async function runOnce(workload: Workload, subject: Subject, count: number): Promise<Run> {
  await using database = await newDatabase();
  await using clients = new AsyncDisposableStack();
  const connect = async (): Promise<Client> =>
    clients.adopt(await subject.connect(database.url), async (client) => {
      await client.close();
    });
  return await workload.run(connect, database, count);
}

async function compare(workload: Workload): Promise<void> {
  const { id, title, unit, targets, subject: ours = quorate, otherPeers = [] } = workload;
  const runs = new Map([ours, ...targets.keys(), ...otherPeers].map((subject): [Subject, Run[]] => [subject, []]));
  for (const subject of runs.keys()) await runOnce(workload, subject, Math.min(tasks, WARM_UP_TASKS));
  for (let round = 1; round <= rounds; round++) {
    for (const [subject, done] of runs) {
      const run = await runOnce(workload, subject, tasks);
      done.push(run);
      console.error(`${id}, round ${round}, ${subject.name}: ${formatNumber(run.value)} ${unit}`);
    }
  }
  const medianOf = (subject: Subject, field: keyof Run): number =>
    median(runs.get(subject)?.map((run) => run[field]) ?? []);
  const rows = [...runs.keys()].map((subject) => {
    const figures = (["value", "clientUs", "serverUs"] as const).map((field) => formatNumber(medianOf(subject, field)));
    const bound = targets.get(subject);
    if (subject === ours) return [subject.name, ...figures];
    const ratio = medianOf(ours, "value") / medianOf(subject, "value");
    if (bound === undefined) return [subject.name, ...figures, ratio.toFixed(2)];
    const target = `${unit === "ms" ? "≤" : "≥"} ${bound}`;
    if (!(unit === "ms" ? ratio <= bound : ratio >= bound)) {
      misses.push(`${id}: ${ratio.toFixed(2)} times ${subject.name}; the target is ${target}`);
    }
    return [subject.name, ...figures, ratio.toFixed(2), target];
  });
  console.log(`\n${table([[title, unit, "client µs", "server µs", "Quorate / peer", "target"], ...rows])}`);
}

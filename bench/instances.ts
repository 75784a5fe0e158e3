/**
 * Compares Quorate with graphile-worker and DBOS for a web application: many instances with few callers each, on one
 * PostgreSQL server. bench/README.md describes the method.
 *
 *   npm run bench -- instances [--only quorate,dbos] [--instances 12] [--callers 2] [--rounds 3] [--seconds 3] [--warm-up 8]
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { POSTGRES, PostgresServer } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import type { Calls } from "./closed-loop.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { cpuMs } from "./cpu-time.ts";
import { describeEnvironment } from "./environment.ts";
import type { RunRequest } from "./instances/instance.ts";
import { SUBJECTS, type SubjectName } from "./instances/subjects.ts";
import { median } from "./median.ts";
import { createDatabase, type Database } from "./postgres/database.ts";
import { markdownTable } from "./table.ts";

interface Run {
  readonly rate: number;
  readonly medianMs: number;
  /** CPU time per task. */
  readonly serverMs: number;
  readonly instancesMs: number;
}

interface Application {
  readonly name: SubjectName;
  readonly database: Database;
  readonly processes: readonly ChildProcess[];
  readonly runs: Run[];
}

const NAMES = Object.keys(SUBJECTS).join(",");
/** Time for idle pools to reconnect before a run is counted. */
const SETTLE_MS = 750;
/** More than the pools of any subject's instance can open. */
const CONNECTIONS_PER_INSTANCE = 40;

const { values } = parseArgs({
  options: {
    only: { type: "string", default: NAMES },
    instances: { type: "string", default: "12" },
    callers: { type: "string", default: "2" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "3" },
    "warm-up": { type: "string", default: "8" },
  },
});
const names = values.only.split(",").map(parseName);
const instances = parseIntegerOption("instances", values.instances);
const callers = parseIntegerOption("callers", values.callers);
const rounds = parseIntegerOption("rounds", values.rounds);
const seconds = parseIntegerOption("seconds", values.seconds);
const warmUp = parseIntegerOption("warm-up", values["warm-up"]);
const missingProgram = missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);
if (!existsSync(join(import.meta.dirname, "node_modules"))) {
  exitWithUsageError("the peers are missing: run npm ci --prefix bench");
}

console.log(`${describeEnvironment()}, ${versionOf(POSTGRES)}`);
const server = await PostgresServer.start({
  settings: { max_connections: 100 + CONNECTIONS_PER_INSTANCE * instances },
});
const admin = server.pool();
const applications: Application[] = [];
/** Otherwise each instance would spend seconds on stripping the types from the sources. */
const compileCache = mkdtempSync(join(tmpdir(), "quorate-instances-"));
// The instances end before the server, whose loss they would report.
process.prependListener("exit", () => {
  for (const { processes } of applications) for (const child of processes) child.kill("SIGKILL");
  rmSync(compileCache, { recursive: true, force: true, maxRetries: 5 });
});
for (const name of names) applications.push(await start(name));
for (const application of applications) await run(application, warmUp);
for (let round = 0; round < rounds; round++) {
  for (const application of round % 2 === 0 ? applications : applications.toReversed()) {
    const result = await run(application, seconds);
    application.runs.push(result);
    console.error(`${application.name}: ${result.rate.toFixed(0)} tasks/s, ${result.medianMs.toFixed(0)} ms`);
  }
}
report();
process.exit();

function parseName(text: string): SubjectName {
  if (Object.hasOwn(SUBJECTS, text)) return text as SubjectName;
  return exitWithUsageError(`--only has "${text}": use some of ${NAMES}`);
}

async function start(name: SubjectName): Promise<Application> {
  const database = await createDatabase(admin, server.connectionString);
  const startInstance = async (): Promise<ChildProcess> => {
    const child = fork(join(import.meta.dirname, "instances", "instance.ts"), [name, database.url], {
      env: { ...process.env, NODE_COMPILE_CACHE: compileCache },
    });
    child.on("exit", (code, signal) => {
      throw new Error(`an instance of ${name} exited with ${code ?? signal}`);
    });
    await once(child, "message");
    return child;
  };
  // The first instance creates the schema, and fills the compile cache.
  const first = await startInstance();
  const others = await Promise.all(Array.from({ length: instances - 1 }, startInstance));
  return { name, database, processes: [first, ...others], runs: [] };
}

async function run({ database, processes }: Application, duration: number): Promise<Run> {
  const request: RunRequest = { callers, from: Date.now() + SETTLE_MS, windowMs: 1000 * duration };
  const responses = processes.map(async (child) => {
    child.send(request);
    const [calls] = await once(child, "message");
    return calls as Calls;
  });
  await delay(SETTLE_MS);
  const before = { server: database.serverCpuMs(), instances: cpuMs(processes) };
  await delay(Math.max(0, request.from + request.windowMs - Date.now()));
  const after = { server: database.serverCpuMs(), instances: cpuMs(processes) };
  const calls = await Promise.all(responses);
  const count = calls.reduce((sum, each) => sum + each.count, 0);
  return {
    rate: count / duration,
    medianMs: median(calls.flatMap(({ latencies }) => latencies)),
    serverMs: (after.server - before.server) / count,
    instancesMs: (after.instances - before.instances) / count,
  };
}

function report(): void {
  const medianOf = (runs: readonly Run[], figure: keyof Run): number => median(runs.map((each) => each[figure]));
  const quorate = applications.find(({ name }) => name === "quorate");
  const rows = applications.map(({ name, runs }) => {
    const rates = runs.map(({ rate }) => rate);
    return [
      SUBJECTS[name].title,
      median(rates).toFixed(0),
      `${Math.min(...rates).toFixed(0)} to ${Math.max(...rates).toFixed(0)}`,
      quorate === undefined || name === "quorate" ? "" : (medianOf(quorate.runs, "rate") / median(rates)).toFixed(2),
      medianOf(runs, "medianMs").toFixed(0),
      medianOf(runs, "serverMs").toFixed(1),
      medianOf(runs, "instancesMs").toFixed(1),
    ];
  });
  const header = ["Library", "Tasks per second", "Range", "Quorate's rate / this", "Median ms"];
  console.log(`\n${markdownTable([[...header, "Server CPU ms per task", "Instances' CPU ms per task"], ...rows])}`);
}

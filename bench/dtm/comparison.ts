/** Starts Quorate and DTM, alternates between them, and prints a row for each load. Runs in the network namespace. */
import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { eventually } from "../../test/support/eventually.ts";
import { median } from "../median.ts";
import { formatNumber, markdownTable } from "../table.ts";
import { trackUsage } from "../workflows/usage.ts";
import {
  AMOUNTS,
  DATA_PORT,
  databaseOf,
  type Load,
  type Plan,
  postgresUrl,
  type RunRequest,
  SERVICES,
  type Subject,
  type Timing,
} from "./plan.ts";
import { query, startCoordinator, startDatabases } from "./servers.ts";

/** The lowest rate, divided by DTM's, with embedded stores. */
const TARGETS: Readonly<Record<string, number>> = { "transfer:1": 1, "transfer:32": 1, "saga:32": 3.5 };
const WARM_UP_CALLERS = 16;
const RESPONSE_TIMEOUT_MS = 120_000;
const COMMITTED_WITHIN_MS = 5_000;
const HEADER = [
  "Load",
  "Quorate per second",
  "DTM per second",
  "Rate / DTM's",
  "Range",
  "Median ms",
  "DTM's",
  "CPU ms",
  "DTM's",
  "CPU / DTM's",
  "Target",
];

interface Running {
  readonly subject: Subject;
  readonly servers: readonly ChildProcess[];
  readonly services: ChildProcess;
  readonly callers: ChildProcess;
  /** The operations that the callers have completed. */
  readonly totals: Record<Load["name"], number>;
}

interface Run {
  readonly rate: number;
  readonly medianMs: number;
  /** Per operation. */
  readonly cpuMs: number;
}

const plan = JSON.parse(process.argv[2] ?? "") as Plan;
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
// Each process adds an exit listener that stops it.
process.setMaxListeners(0);

const subjects = [subjectAt("quorate", 24_000), subjectAt("dtm", 24_010)] as const;
const databases = await startDatabases(plan, subjects);
const [quorate, dtm] = [await start(subjects[0]), await start(subjects[1])];
for (const name of new Set(plan.loads.map((load) => load.name))) {
  for (const running of [quorate, dtm]) await measure(running, { name, callers: WARM_UP_CALLERS }, plan.warmUp);
}
const rows: string[][] = [];
for (const load of plan.loads) rows.push(await compare(load));
for (const running of [quorate, dtm]) await verify(running);
console.log(`\n${markdownTable([HEADER, ...rows])}`);
process.exit();

function subjectAt(engine: Subject["engine"], port: number): Subject {
  return { engine, store: plan.store, ports: { server: port, postgres: port + 3, east: port + 4, west: port + 5 } };
}

async function start(subject: Subject): Promise<Running> {
  const startProcess = async (role: string): Promise<ChildProcess> => {
    const child = fork(join(plan.project, `${role}.mjs`), [JSON.stringify(subject)], { cwd: plan.project });
    // They end before the servers, whose loss they would report.
    process.prependListener("exit", () => child.kill("SIGKILL"));
    child.on("exit", (code, signal) => {
      throw new Error(`the ${role} of ${subject.engine} exited with ${code ?? signal}`);
    });
    await responseOf(child);
    return child;
  };
  const servers = await startCoordinator(plan, subject);
  const [services, callers] = [await startProcess("services"), await startProcess("callers")];
  return { subject, servers, services, callers, totals: { transfer: 0, saga: 0 } };
}

async function responseOf<T>(child: ChildProcess, seconds = 0): Promise<T> {
  const timeoutMs = RESPONSE_TIMEOUT_MS + 1000 * seconds;
  try {
    return (await once(child, "message", { signal: AbortSignal.timeout(timeoutMs) }))[0] as T;
  } catch (cause) {
    throw new Error(`${child.spawnargs.join(" ")} did not respond within ${timeoutMs} ms`, { cause });
  }
}

async function measure({ servers, services, callers, totals }: Running, load: Load, seconds: number): Promise<Run> {
  const meters = [...servers, services, callers, databases].map(({ pid }) => trackUsage(pid));
  callers.send({ load, seconds } satisfies RunRequest);
  const { latencies, ms } = await responseOf<Timing>(callers, seconds);
  const cpuMs = meters.reduce((sum, used) => sum + used().cpuMs, 0);
  totals[load.name] += latencies.length;
  return { rate: (1000 * latencies.length) / ms, medianMs: median(latencies), cpuMs: cpuMs / latencies.length };
}

/** Returns the load's row of the table. */
async function compare(load: Load): Promise<string[]> {
  const title = `${load.name}:${load.callers}`;
  const rounds: (readonly [Run, Run])[] = [];
  const run = (running: Running): Promise<Run> => measure(running, load, plan.seconds);
  for (let round = 0; round < plan.rounds; round++) {
    const early = round % 2 === 0 ? null : await run(dtm);
    const [ours, theirs] = [await run(quorate), early ?? (await run(dtm))];
    rounds.push([ours, theirs]);
    console.error(`${title}: Quorate ${formatNumber(ours.rate)}/s, DTM ${formatNumber(theirs.rate)}/s`);
  }
  const medians = (figure: keyof Run): readonly [number, number] => [
    median(rounds.map(([ours]) => ours[figure])),
    median(rounds.map(([, theirs]) => theirs[figure])),
  ];
  const [rates, cpuTimes] = [medians("rate"), medians("cpuMs")];
  const ratio = rates[0] / rates[1];
  const ratios = rounds.map(([ours, theirs]) => ours.rate / theirs.rate);
  const target = plan.store === "embedded" ? TARGETS[title] : undefined;
  const isMissed = target !== undefined && ratio < target;
  if (plan.check && isMissed) process.exitCode = 1;
  return [
    title,
    ...[...rates, ratio].map(formatNumber),
    `${formatNumber(Math.min(...ratios))} to ${formatNumber(Math.max(...ratios))}`,
    ...[...medians("medianMs"), ...cpuTimes, cpuTimes[0] / cpuTimes[1]].map(formatNumber),
    target === undefined ? "" : `≥ ${target}: ${isMissed ? "MISSED" : "met"}`,
  ];
}

/** Checks that each operation that was counted took effect, once. */
async function verify({ subject, services, totals }: Running): Promise<void> {
  services.send("steps");
  assert.equal(await responseOf(services), SERVICES.length * totals.saga, `the saga steps of ${subject.engine}`);
  for (const service of SERVICES) {
    const database = databaseOf(subject, service);
    const sql = `SELECT sum(balance)::int * ${AMOUNTS[service]} AS transfers FROM accounts`;
    const check = async (): Promise<void> =>
      assert.deepEqual(await query(postgresUrl(DATA_PORT, database), sql), [{ transfers: totals.transfer }]);
    await eventually(`the balances of ${database} match the transfers`, check, { withinMs: COMMITTED_WITHIN_MS });
  }
}

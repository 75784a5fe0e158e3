/**
 * Measures the CPU time of loops of waits, keyed backlogs, a steady flow and bulk calls on the packed package.
 * bench/README.md describes the method.
 *
 *   npm run bench -- features [--only children,keys] [--stores postgres,member] [--rounds 3] [--scale 1] [--tarball FILE] [--against FILE] [--no-peer]
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { POSTGRES, PostgresServer } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption, parseListOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { LOADS, type LoadName, PROGRAM_FILE, STORES, type Store } from "./features/plan.ts";
import { type Figures, run, type Subject } from "./features/run.ts";
import { median } from "./median.ts";
import { createProject } from "./project.ts";
import { formatNumber, markdownTable } from "./table.ts";

const { values } = parseArgs({
  allowNegative: true,
  options: {
    only: { type: "string", default: Object.keys(LOADS).join(",") },
    stores: { type: "string", default: STORES.join(",") },
    rounds: { type: "string", default: "3" },
    scale: { type: "string", default: "1" },
    tarball: { type: "string" },
    against: { type: "string" },
    peer: { type: "boolean", default: true },
  },
});
const loads = parseListOption("only", values.only, Object.keys(LOADS) as LoadName[]);
const stores = parseListOption("stores", values.stores, STORES);
const rounds = parseIntegerOption("rounds", values.rounds);
const scale = Number(values.scale);
if (!Number.isFinite(scale) || scale <= 0) exitWithUsageError(`--scale is "${values.scale}": use a number above 0`);
for (const option of ["tarball", "against"] as const) {
  const file = values[option];
  if (file !== undefined && !existsSync(file)) exitWithUsageError(`--${option} ${file} does not exist`);
}
const hasPostgres = stores.includes("postgres");
const missingProgram = hasPostgres && missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
// Each run adds exit listeners that stop its processes.
process.setMaxListeners(0);

const programs = { [PROGRAM_FILE]: join(import.meta.dirname, "features", "instance.ts") };
const [project, baseline] = await Promise.all([
  createProject(programs, values.tarball),
  values.against === undefined ? undefined : createProject(programs, values.against),
]);
console.log(describeEnvironment() + (hasPostgres ? `, ${versionOf(POSTGRES)}` : ""));
const postgres = hasPostgres ? await PostgresServer.start() : undefined;
try {
  for (const store of stores) console.log(`\n${markdownTable(await compare(store))}`);
} finally {
  await postgres?.stop();
}

function subjectsOf(store: Store, load: LoadName): Subject[] {
  const quorate = { engine: "quorate", store, load } as const;
  const subjects: Subject[] = [{ ...quorate, name: "Quorate", project }];
  if (baseline !== undefined) subjects.push({ ...quorate, name: "baseline", project: baseline });
  const { peerLoad } = LOADS[load];
  if (values.peer && store === "postgres" && peerLoad !== undefined)
    subjects.push({ name: "DBOS", engine: "dbos", store, load: peerLoad, project });
  return subjects;
}

/** Returns the table of one store. */
async function compare(store: Store): Promise<string[][]> {
  const runs = new Map<string, Figures[]>();
  const keyOf = ({ name, load }: Subject): string => `${name} ${load}`;
  const all = new Map(loads.flatMap((load) => subjectsOf(store, load)).map((subject) => [keyOf(subject), subject]));
  for (let round = 0; round < rounds; round++) {
    for (const [key, subject] of round % 2 === 0 ? all : [...all].toReversed()) {
      const from = performance.now();
      const figures = await run(subject, scale, postgres);
      runs.set(key, [...(runs.get(key) ?? []), ...figures]);
      const costs = figures.map((each) => `${each.row} ${formatNumber(cpuUsOf(each))} µs`).join(", ");
      console.error(`${store}, ${key}: ${costs} (${Math.round((performance.now() - from) / 1000)} s)`);
    }
  }
  const rows = loads.flatMap((load) =>
    rowsOf(
      load,
      subjectsOf(store, load).map((subject) => ({ name: subject.name, runs: runs.get(keyOf(subject)) ?? [] })),
    ),
  );
  const figures = ["Items", "CPU µs", "Of server", "Wall µs", "Statements", "kB read", "Commits"];
  return [[`${store}, per item`, "Subject", ...figures, "Quorate's CPU / this"], ...rows];
}

function cpuUsOf({ clientUs, serverUs }: Figures): number {
  return clientUs + serverUs;
}

function rowsOf(load: LoadName, subjects: readonly { name: string; runs: readonly Figures[] }[]): string[][] {
  const own = subjects[0]?.runs ?? [];
  return [...new Set(own.map(({ row }) => row))].flatMap((row) => {
    const of = (runs: readonly Figures[], figure: (each: Figures) => number): number =>
      median(runs.filter((each) => each.row === row).map(figure));
    return subjects.map(({ name, runs }) => {
      const fields = ["serverUs", "wallUs", "statements", "kilobytes", "commits"] as const;
      const figures = [of(runs, cpuUsOf), ...fields.map((field) => of(runs, (each) => each[field]))];
      return [
        row === LOADS[load].workload ? load : `${load}: ${row}`,
        name,
        String(of(runs, ({ items }) => items)),
        ...figures.map((value) => (Number.isNaN(value) ? "" : formatNumber(value))),
        runs === own ? "" : (of(own, cpuUsOf) / of(runs, cpuUsOf)).toFixed(2),
      ];
    });
  });
}

/**
 * Measures rate limiters, locks and other coordination on the packed package: against an earlier package, and beside
 * rate-limiter-flexible, redlock and etcd's lock service. bench/README.md describes the method.
 *
 *   npm run bench -- coordination [--tarball FILE] [--against FILE] [--no-peers] [--only limiter,locks] [--stores member,postgres] [--rounds 6] [--run-ms 500]
 */
import { existsSync } from "node:fs";
import { parseArgs } from "node:util";
import { REDIS } from "../test/backends/redis/server.ts";
import { CURRENT_ETCD } from "../test/support/current-etcd.ts";
import { POSTGRES } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption, parseListOption } from "./command-line.ts";
import { LOADS, type Load, PEERS, STORES } from "./coordination/plan.ts";
import { type Measured, report } from "./coordination/report.ts";
import { type Figures, type Plan, type Subject, startSubject } from "./coordination/subject.ts";
import { describeEnvironment } from "./environment.ts";
import { createProject } from "./project.ts";

const WARM_UP_RUNS = 3;
const PROGRAMS = { postgres: POSTGRES, redis: REDIS, etcd: CURRENT_ETCD };

const { values } = parseArgs({
  allowNegative: true,
  options: {
    only: { type: "string", default: Object.keys(LOADS).join(",") },
    stores: { type: "string", default: STORES.join(",") },
    rounds: { type: "string", default: "6" },
    "run-ms": { type: "string", default: "500" },
    tarball: { type: "string" },
    against: { type: "string" },
    peers: { type: "boolean", default: true },
  },
});
const stores = parseListOption("stores", values.stores, STORES);
const loads = parseListOption("only", values.only, Object.keys(LOADS)).flatMap((name) => LOADS[name] ?? []);
const rounds = parseIntegerOption("rounds", values.rounds);
const runMs = parseIntegerOption("run-ms", values["run-ms"]);
for (const option of ["tarball", "against"] as const) {
  const file = values[option];
  if (file !== undefined && !existsSync(file)) exitWithUsageError(`--${option} ${file} does not exist`);
}
const peers = values.peers ? [...new Set(loads.flatMap((load) => load.peers ?? []))] : [];
const programs = [...new Set([...stores, ...peers.map((peer) => PEERS[peer].server)])].flatMap((server) =>
  server === "member" ? [] : PROGRAMS[server],
);
for (const problem of programs.map(missing)) if (problem !== false) exitWithUsageError(problem);

const project = await createProject({}, values.tarball);
const baseline = values.against === undefined ? undefined : await createProject({}, values.against);
console.log([describeEnvironment(), ...programs.map(versionOf)].filter(Boolean).join(", "));

await using processes = new AsyncDisposableStack();
const started = new Map<Plan, Subject>();
const peerPlans = peers.map((library): Plan => ({ ...PEERS[library], library, project }));
const storePlans = stores.map((server): Plan => {
  return { title: server === "member" ? "One member" : "PostgreSQL", library: "quorate", server, project };
});

const versions: Measured[][] = [];
for (const plan of storePlans) {
  const plans =
    baseline === undefined ? [plan] : [plan, { ...plan, title: `${plan.title}, baseline`, project: baseline }];
  for (const load of loads) {
    // The comparison with the peers has this subject already.
    if (baseline === undefined && values.peers && load.peers !== undefined) continue;
    if (load.hasNeighbour !== true || plan.server === "postgres") versions.push(await measure(load, plans));
  }
}
const comparisons: Measured[][] = [];
for (const load of loads) {
  const others = peerPlans.filter(({ library }) => load.peers?.some((peer) => peer === library));
  if (others.length > 0) comparisons.push(await measure(load, [...storePlans, ...others]));
}
console.log(report(versions, comparisons));

/** Runs the subjects in turn, and reverses their order in each round. */
async function measure(load: Load, plans: readonly Plan[]): Promise<Measured[]> {
  console.error(`${load.title}: ${plans.map(({ title }) => title).join("; ")}`);
  await using resources = new AsyncDisposableStack();
  // A percentile needs more samples than a mean.
  const ms = load.hasNeighbour === true ? 2 * runMs : runMs;
  const rows = [];
  for (const plan of plans) {
    const subject = started.get(plan) ?? (await startSubject(plan, processes));
    started.set(plan, subject);
    const run = await subject.open(load, resources);
    await run(WARM_UP_RUNS * runMs);
    rows.push({ load, plan, run, runs: [] as Figures[] });
  }
  for (let round = 0; round < rounds; round++) {
    for (const { run, runs } of round % 2 === 0 ? rows : rows.toReversed()) runs.push(await run(ms));
  }
  return rows;
}

/**
 * Benchmarks Quorate, installed from its npm tarball, against etcd 3.7, BullMQ and redlock, and prints a Markdown
 * table. compare/workloads.ts lists the rows, and bench/README.md describes the options.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { chmodSync, existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { REDIS } from "../test/backends/redis/server.ts";
import { missing } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { chart } from "./compare/chart.ts";
import type { Job, System } from "./compare/measure.ts";
import { AGAINST_BUILD, AGAINST_PEERS, markdownRow, type Result, type Samples, SCALING } from "./compare/results.ts";
import type { Workload } from "./compare/workload.ts";
import { listWorkloads } from "./compare/workloads.ts";
import { describeEnvironment } from "./environment.ts";
import { buildGoProgram, ETCD_SERVER } from "./go-programs.ts";
import { installPacked } from "./packed.ts";

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    runs: { type: "string" },
    seconds: { type: "string", default: "3" },
    "warm-up": { type: "string", default: "4" },
    fresh: { type: "boolean", default: false },
    minutes: { type: "string", default: "20" },
    package: { type: "string" },
    against: { type: "string", default: "peer" },
    scale: { type: "boolean", default: false },
    profile: { type: "string" },
    chart: { type: "string" },
    check: { type: "boolean", default: false },
  },
});
const durations = {
  runs: values.runs === undefined ? null : parseIntegerOption("runs", values.runs),
  seconds: parseIntegerOption("seconds", values.seconds),
  warmUp: parseIntegerOption("warm-up", values["warm-up"], 0),
  minutes: parseIntegerOption("minutes", values.minutes),
};
const againstPeers = values.against === "peer" && !values.scale;
if (values.against !== "peer" && (values.scale || values.check))
  exitWithUsageError("--against excludes --scale and --check");
if (values.chart !== undefined && !againstPeers) exitWithUsageError("--chart excludes --scale and --against");
if (values.fresh && (values.scale || values.check)) exitWithUsageError("--fresh excludes --scale and --check");
const available = listWorkloads(values.fresh).filter(({ scales }) => !values.scale || scales !== undefined);
const selected = values.only?.split(",").map(findWorkload) ?? available.filter(({ optional }) => optional !== true);
const otherBuild = values.against === "peer" || values.against === "none" ? null : locateBuild(values.against);

const scratch = mkdtempSync(join(tmpdir(), "quorate-compare-"));
// PostgreSQL runs as its own user, and must reach its directory.
chmodSync(scratch, 0o711);
process.once("exit", () => rmSync(scratch, { recursive: true, force: true, maxRetries: 5 }));
const build = locateBuild(values.package ?? (await installPacked(scratch)));
await preparePrograms();

const layout = values.scale ? SCALING : againstPeers ? AGAINST_PEERS : AGAINST_BUILD;
const condition = values.fresh ? "a new cluster for each run, no warm-up" : `runs of ${durations.seconds} s`;
console.log(`${describeEnvironment()}, ${condition}\n`);
console.log(`${markdownRow(layout.head)}\n${markdownRow(layout.head.map(() => "---"))}`);
const results: Result[] = [];
for (const workload of selected) {
  const startedAt = performance.now();
  const samples = await measureInChild({
    id: workload.id,
    systems: systemsOf(workload),
    fresh: values.fresh,
    ...durations,
  });
  console.error(`${workload.id} took ${Math.round((performance.now() - startedAt) / 1_000)} s`);
  if (samples === null) {
    console.log(markdownRow([workload.name, "**failed**: see standard error"]));
    process.exitCode = 1;
    continue;
  }
  const result = { workload, ...samples };
  const { cells, misses } = layout.row(result);
  console.log(markdownRow(cells));
  if (values.check && misses.length > 0) process.exitCode = 1;
  results.push(result);
  if (values.chart !== undefined) writeFileSync(values.chart, chart(results));
}

function findWorkload(id: string): Workload {
  const found = available.find((workload) => workload.id === id);
  return (
    found ?? exitWithUsageError(`--only has "${id}": use some of ${available.map((workload) => workload.id).join()}`)
  );
}

function locateBuild(directory: string): Pick<System, "directory" | "entry"> {
  const entry = ["src/index.ts", "dist/index.js"]
    .map((file) => resolve(directory, file))
    .find((file) => existsSync(file));
  if (entry === undefined) exitWithUsageError(`${directory} is neither a checkout nor an installed package of Quorate`);
  return { directory: resolve(directory), entry };
}

/** Builds or installs the load generators and the peers that the selected workloads need. */
async function preparePrograms(): Promise<void> {
  const peers = new Set(againstPeers ? selected.map(({ peer }) => peer) : []);
  for (const tool of new Set(selected.flatMap((workload) => workload.tool ?? []))) await buildGoProgram(tool);
  if (peers.has("etcd")) await buildGoProgram(ETCD_SERVER);
  const problem = (peers.has("BullMQ") || peers.has("redlock") || peers.has("ioredis")) && missing(REDIS);
  if (problem !== false) exitWithUsageError(problem);
}

function systemsOf({ peer }: Workload): System[] {
  const plain = { ...build, isPeer: false, scale: 1 };
  const ours = { ...plain, label: "Quorate", profile: values.profile };
  if (values.scale) {
    return [
      { ...ours, label: "ten times the size", scale: 10 },
      { ...ours, label: "usual size" },
    ];
  }
  if (otherBuild !== null) return [ours, { ...plain, ...otherBuild, label: "other build" }];
  return againstPeers && peer !== undefined ? [ours, { ...plain, label: peer, isPeer: true }] : [ours];
}

/** Returns null if the measurement failed. The child process has then printed the reason. */
async function measureInChild(job: Job): Promise<Samples | null> {
  // The child's data is in a directory that this process removes, so that a crash leaves nothing behind.
  const env = { ...process.env, TMPDIR: scratch };
  const child = fork(join(import.meta.dirname, "compare", "measure.ts"), [JSON.stringify(job)], { env });
  let samples: Samples | null = null;
  child.once("message", (message) => {
    samples = message as Samples;
  });
  await once(child, "close");
  return samples;
}

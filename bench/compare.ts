/**
 * Benchmarks Quorate, installed from its npm tarball, against etcd 3.7, BullMQ and redlock. bench/README.md describes
 * the options.
 */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, loadavg, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { REDIS } from "../test/backends/redis/server.ts";
import { missing } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { chart } from "./compare/chart.ts";
import { etcdWorkloads } from "./compare/etcd-workloads.ts";
import { buildGoPrograms } from "./compare/go-load.ts";
import { redisWorkloads } from "./compare/redis-workloads.ts";
import { comparisonRow, growths, markdown, type Result, ratios, scalingRow } from "./compare/results.ts";
import type { Build, Run, Setup, Workload } from "./compare/workload.ts";
import { isPrecise } from "./median.ts";
import { installPacked } from "./packed.ts";
import { formatNumber } from "./table.ts";

/**
 * Without --runs, at least MIN_RUNS pairs of runs are measured. More follow until the ratio is precise, up to MAX_RUNS
 * divided by the workload's `stretch`.
 */
const MIN_RUNS = 5;
const MAX_RUNS = 32;

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    runs: { type: "string" },
    seconds: { type: "string", default: "3" },
    "warm-up": { type: "string", default: "4" },
    package: { type: "string" },
    against: { type: "string", default: "peer" },
    scale: { type: "boolean", default: false },
    profile: { type: "string" },
    chart: { type: "string" },
    check: { type: "boolean", default: false },
  },
});
const runs = values.runs === undefined ? null : parseIntegerOption("runs", values.runs);
const seconds = parseIntegerOption("seconds", values.seconds);
const warmUp = parseIntegerOption("warm-up", values["warm-up"], 0);
const againstPeer = values.against === "peer" && !values.scale;
if (values.against !== "peer" && (values.scale || values.check))
  exitWithUsageError("--against excludes --scale and --check");
if (values.chart !== undefined && !againstPeer) exitWithUsageError("--chart excludes --scale and --against");
const available = [...redisWorkloads, ...etcdWorkloads].filter(({ scales }) => !values.scale || scales !== undefined);
const workloads = values.only?.split(",").map(findWorkload) ?? available;

if (workloads.some(({ peer }) => peer === "etcd")) await buildGoPrograms();
const missingProgram = againstPeer && workloads.some(({ peer }) => peer !== "etcd") && missing(REDIS);
if (missingProgram !== false) exitWithUsageError(missingProgram);
const project = mkdtempSync(join(tmpdir(), "quorate-compare-"));
process.once("exit", () => rmSync(project, { recursive: true, force: true }));

const build = { ...(await loadBuild(values.package ?? (await installPacked(project)))), profile: values.profile };
const sides: Pick<Setup, "build" | "scale">[] = [{ build, scale: values.scale ? 10 : 1 }];
if (values.scale) sides.push({ build, scale: 1 });
else if (values.against !== "none")
  sides.push({ build: againstPeer ? null : await loadBuild(values.against), scale: 1 });

console.log(
  `${availableParallelism()} cores, load ${formatNumber(loadavg()[0] ?? 0)}, Node ${process.version}, ${runs ?? `${MIN_RUNS} to ${MAX_RUNS}`} runs of ${seconds} s`,
);
const results: Result[] = [];
for (const workload of workloads) results.push(await measure(workload));
if (sides.length > 1) {
  const rows = results.map((result) =>
    values.scale ? scalingRow(result) : comparisonRow(result, againstPeer ? undefined : "other build"),
  );
  console.log(`\n${markdown(rows)}`);
  if (values.chart !== undefined) writeFileSync(values.chart, chart(results));
  if (values.check && rows.some(({ met }) => !met)) process.exitCode = 1;
}

function findWorkload(id: string): Workload {
  const found = available.find((workload) => workload.id === id);
  return (
    found ?? exitWithUsageError(`--only has "${id}": use some of ${available.map((workload) => workload.id).join()}`)
  );
}

async function loadBuild(directory: string): Promise<Build> {
  const entry = ["src/index.ts", "dist/index.js"]
    .map((file) => resolve(directory, file))
    .find((file) => existsSync(file));
  if (entry === undefined) exitWithUsageError(`${directory} is neither a checkout nor an installed package of Quorate`);
  return { directory: resolve(directory), library: (await import(pathToFileURL(entry).href)) as Build["library"] };
}

async function measure(workload: Workload): Promise<Result> {
  await using resources = new AsyncDisposableStack();
  const { stretch = 1, cold = false } = workload;
  const systems: { label: string; run: () => Promise<Run>; samples: Run[] }[] = [];
  for (const side of sides) {
    const label = systems.length === 0 ? "Quorate" : againstPeer ? workload.peer : "baseline";
    systems.push({ label, run: await workload.open({ ...side, seconds: seconds * stretch, resources }), samples: [] });
  }
  const result = { workload, ours: systems[0]?.samples ?? [], theirs: systems[1]?.samples ?? [] };
  const isEnough = (done: number): boolean => {
    if (done < (runs ?? MIN_RUNS)) return false;
    if (runs !== null || systems.length === 1 || done >= MAX_RUNS / stretch) return true;
    return isPrecise(values.scale ? growths(result) : ratios(result));
  };
  for (let round = cold ? 0 : -Math.ceil(warmUp / stretch); !isEnough(round); round++) {
    for (const { label, run, samples } of round % 2 === 0 ? systems : systems.toReversed()) {
      const sample = await run();
      if (round >= 0) samples.push(sample);
      const fields = Object.entries(sample).map(([field, value]) => `${field} ${formatNumber(value as number)}`);
      console.error(`${workload.id}, ${round < 0 ? "warm-up" : `run ${round + 1}`}, ${label}: ${fields.join(", ")}`);
    }
  }
  return result;
}

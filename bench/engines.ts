/**
 * Compares the consensus engines, each on a three-member cluster with default settings. Measures puts at 1x1 and 50x1
 * (connections x streams), and how long writes are unavailable after `kill -9` of the leader.
 *
 *   npm run bench -- --engines [--seconds 5] [--repeat 3] [--rounds 5] [--only raft,paxos] [--check]
 *
 * Runs alternate between the engines, so that background load affects all of them equally. `--check` exits with code 1
 * if a target is missed: each engine must reach 0.8 of Raft's put throughput at 50x1, and be unavailable for at most
 * twice as long as Raft.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { engines as known } from "../src/server/consensus/engines.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { h2load, type LoadLevel, levelName, type Measurement } from "./h2load.ts";
import { killLeaderOf } from "./kill-leader.ts";
import { measureLevel, medianRun } from "./kv-level.ts";
import { median } from "./median.ts";
import { writePayload } from "./payloads.ts";
import { formatNumber, table } from "./table.ts";

const BASELINE_ENGINE = "raft";
const ONE_CONNECTION: LoadLevel = { connections: 1, streams: 1 };
const MANY_CONNECTIONS: LoadLevel = { connections: 50, streams: 1 };
const MIN_RATE_RATIO = 0.8;
const MAX_GAP_RATIO = 2;

const { values } = parseArgs({
  options: {
    only: { type: "string", default: [...known.keys()].join(",") },
    seconds: { type: "string", default: "5" },
    repeat: { type: "string", default: "3" },
    rounds: { type: "string", default: "5" },
    check: { type: "boolean", default: false },
  },
});
const engines = values.only.split(",");
for (const engine of engines) {
  if (!known.has(engine)) exitWithUsageError(`--only names "${engine}": choose from ${[...known.keys()].join(", ")}`);
}
const seconds = parseIntegerOption("seconds", values.seconds);
const repeat = parseIntegerOption("repeat", values.repeat);
const rounds = parseIntegerOption("rounds", values.rounds);

console.log(describeEnvironment());
const folder = mkdtempSync(join(tmpdir(), "quorate-engines-"));
const clusters = new Map<string, ClusterUnderTest>();
try {
  for (const engine of engines) {
    const cluster = await ClusterUnderTest.start({ target: "quorate", engine });
    clusters.set(engine, cluster);
    await h2load(
      (await cluster.leader()).endpoint,
      { connections: 10, streams: 10 },
      writePayload(folder, "put"),
      seconds,
    );
  }
  report(await measureAll(ONE_CONNECTION), await measureAll(MANY_CONNECTIONS), await measureFailovers());
} finally {
  for (const cluster of clusters.values()) await cluster.stop();
  rmSync(folder, { recursive: true, force: true });
}

async function measureAll(level: LoadLevel): Promise<Map<string, Measurement>> {
  const runs = new Map<string, Measurement[]>(engines.map((engine) => [engine, []]));
  for (let repetition = 1; repetition <= repeat; repetition++) {
    for (const [engine, cluster] of clusters) {
      const run = await measureLevel(cluster, "put", level, { folder, seconds });
      runs.get(engine)?.push(run);
      console.error(`${levelName(level)}, turn ${repetition}, ${engine}: ${formatNumber(run.perSecond)} puts a second`);
    }
  }
  return new Map([...runs].map(([engine, all]) => [engine, medianRun(all)]));
}

async function measureFailovers(): Promise<Map<string, number>> {
  const gaps = new Map<string, number[]>(engines.map((engine) => [engine, []]));
  for (let round = 1; round <= rounds; round++) {
    for (const [engine, cluster] of clusters) {
      const gap = await killLeaderOf(cluster);
      gaps.get(engine)?.push(gap);
      console.error(`kill ${round}, ${engine}: ${gap.toFixed(0)} ms without writes`);
    }
  }
  return new Map([...gaps].map(([engine, all]) => [engine, median(all)]));
}

function report(
  single: Map<string, Measurement>,
  concurrent: Map<string, Measurement>,
  gaps: Map<string, number>,
): void {
  const rows = engines.map((engine) => [
    engine,
    formatNumber(single.get(engine)?.meanMs ?? 0),
    formatNumber(concurrent.get(engine)?.perSecond ?? 0),
    formatNumber(concurrent.get(engine)?.meanMs ?? 0),
    (gaps.get(engine) ?? 0).toFixed(0),
  ]);
  const head = ["", "put 1x1, mean ms", "put 50x1 /s", "mean ms", "without writes after kill -9, ms"];
  console.log(`\n${table([head, ...rows])}\n`);
  const baseline = { rate: concurrent.get(BASELINE_ENGINE)?.perSecond, gap: gaps.get(BASELINE_ENGINE) };
  if (baseline.rate === undefined || baseline.gap === undefined) return;
  for (const engine of engines.filter((each) => each !== BASELINE_ENGINE)) {
    const rate = (concurrent.get(engine)?.perSecond ?? 0) / baseline.rate;
    checkTarget(
      rate >= MIN_RATE_RATIO,
      `${engine}: puts a second, of ${BASELINE_ENGINE}'s: at least ${MIN_RATE_RATIO}; it is ${rate.toFixed(2)}`,
    );
    const gap = (gaps.get(engine) ?? 0) / baseline.gap;
    checkTarget(
      gap <= MAX_GAP_RATIO,
      `${engine}: time without writes, of ${BASELINE_ENGINE}'s: at most ${MAX_GAP_RATIO}; it is ${gap.toFixed(2)}`,
    );
  }
}

function checkTarget(met: boolean, description: string): void {
  console.log(`${met ? "kept  " : "BROKEN"}  ${description}`);
  if (!met && values.check) process.exitCode = 1;
}

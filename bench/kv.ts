/**
 * Runs the same key-value load on etcd and on Quorate. Each has three members on loopback with default settings, and
 * h2load sends requests to the leader. Each load level (`--rungs`, as connections x streams) runs on etcd and then on
 * Quorate. Only the ratios are meaningful.
 *
 *   node bench/kv.ts [--seconds 5] [--only put,range,serializable] [--rungs 1x1,50x1] [--warm-up 5] [--repeat 1]
 *     [--check]
 *
 * Both clusters first receive `--warm-up` seconds of puts, because a newly started process is not representative of
 * production. With `--repeat`, each level alternates between the clusters that many times, and the median run is
 * reported. `--check` exits with code 1 if a target is missed.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { h2load, type LoadLevel, levelName, type Measurement } from "./h2load.ts";
import { measureLevel, medianRun } from "./kv-level.ts";
import { type Method, writePayload } from "./payloads.ts";
import { formatNumber, table } from "./table.ts";

const METHODS: readonly Method[] = ["put", "range", "serializable"];
const LOAD_LEVELS: readonly LoadLevel[] = [
  { connections: 1, streams: 1 },
  { connections: 10, streams: 1 },
  { connections: 50, streams: 1 },
  { connections: 10, streams: 10 },
  { connections: 10, streams: 100 },
];

interface Row {
  readonly method: Method;
  readonly level: string;
  readonly etcd: Measurement;
  readonly quorate: Measurement;
}

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "5" },
    only: { type: "string", default: METHODS.join(",") },
    rungs: { type: "string", default: LOAD_LEVELS.map(levelName).join(",") },
    "warm-up": { type: "string", default: "5" },
    repeat: { type: "string", default: "1" },
    check: { type: "boolean", default: false },
  },
});
const seconds = Number(values.seconds);
if (!(seconds > 0)) exitWithUsageError(`--seconds is "${values.seconds}": use a number above 0`);
const warmUp = Number(values["warm-up"]);
if (!(warmUp >= 0)) exitWithUsageError(`--warm-up is "${values["warm-up"]}": use a number from 0 up`);
const repeat = parseIntegerOption("repeat", values.repeat);
const methods = choose("--only", values.only, METHODS, (method) => method);
const levels = choose("--rungs", values.rungs, LOAD_LEVELS, levelName);

console.log(describeEnvironment());
const folder = mkdtempSync(join(tmpdir(), "quorate-kv-"));
const clusters = new Map<"etcd" | "quorate", ClusterUnderTest>();
try {
  for (const target of ["etcd", "quorate"] as const) clusters.set(target, await ClusterUnderTest.start({ target }));
  if (warmUp > 0) {
    for (const cluster of clusters.values()) {
      const { endpoint } = await cluster.leader();
      await h2load(endpoint, { connections: 10, streams: 10 }, writePayload(folder, "put"), warmUp);
    }
  }
  const rows: Row[] = [];
  for (const method of methods) {
    for (const level of levels) {
      const runs: Record<"etcd" | "quorate", Measurement[]> = { etcd: [], quorate: [] };
      for (let repetition = 0; repetition < repeat; repetition++) {
        for (const target of ["etcd", "quorate"] as const) {
          runs[target].push(
            await measureLevel(clusters.get(target) as ClusterUnderTest, method, level, { folder, seconds }),
          );
        }
      }
      const [etcd, quorate] = [medianRun(runs.etcd), medianRun(runs.quorate)];
      rows.push({ method, level: levelName(level), etcd, quorate });
      console.error(
        `${method} ${levelName(level)}: ${formatNumber(etcd.perSecond)} and ${formatNumber(quorate.perSecond)} a second`,
      );
    }
  }
  report(rows);
} finally {
  for (const cluster of clusters.values()) await cluster.stop();
  rmSync(folder, { recursive: true, force: true });
}

function report(rows: readonly Row[]): void {
  const head = ["", "load", "etcd /s", "Quorate /s", "ratio", "etcd mean ms", "Quorate mean ms", "ratio"];
  const lines = rows.map(({ method, level, etcd, quorate }) => [
    method,
    level,
    formatNumber(etcd.perSecond),
    formatNumber(quorate.perSecond),
    (quorate.perSecond / etcd.perSecond).toFixed(2),
    formatNumber(etcd.meanMs),
    formatNumber(quorate.meanMs),
    (quorate.meanMs / etcd.meanMs).toFixed(2),
  ]);
  console.log(`\n${table([head, ...lines])}\n`);
  checkTarget(rows, "50x1", "puts a second, of etcd's, at 50x1: at least 0.8", (row) => {
    const ratio = row.quorate.perSecond / row.etcd.perSecond;
    return [ratio, ratio >= 0.8];
  });
  checkTarget(rows, "1x1", "a put's mean latency, of etcd's, at 1x1: at most 1", (row) => {
    const ratio = row.quorate.meanMs / row.etcd.meanMs;
    return [ratio, ratio <= 1];
  });
}

function checkTarget(
  rows: readonly Row[],
  level: string,
  description: string,
  evaluate: (row: Row) => [number, boolean],
): void {
  const row = rows.find((candidate) => candidate.method === "put" && candidate.level === level);
  if (row === undefined) return;
  const [ratio, met] = evaluate(row);
  console.log(`${met ? "kept  " : "BROKEN"}  ${description}; it is ${ratio.toFixed(2)}`);
  if (!met && values.check) process.exitCode = 1;
}

function choose<T>(option: string, text: string, all: readonly T[], name: (item: T) => string): T[] {
  return text.split(",").map((word) => {
    const found = all.find((item) => name(item) === word);
    if (found === undefined) exitWithUsageError(`${option} has "${word}": choose from ${all.map(name).join(", ")}`);
    return found;
  });
}

/**
 * Sends three members ten times the put rate that they can sustain, and checks that memory stays bounded and no
 * election occurs.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { eventually } from "../test/support/eventually.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { buildGoProgram, OVERLOAD_GENERATOR } from "./go-programs.ts";
import { goLoad, type LoadFlags } from "./overload/go-load.ts";
import { installPacked } from "./packed.ts";
import { formatNumber, table } from "./table.ts";

const FACTOR = 10;
/**
 * The limit on a member's RSS. It allows for the default history budget, the log and the queues, plus headroom for the
 * garbage collector.
 */
const MAX_RSS_MIB = 2_048;
const SAMPLE_MS = 500;

interface Load {
  readonly id: string;
  readonly keys: number;
  readonly valueBytes: number;
  /** If true, each put is sent in a transaction that compares all keys. */
  readonly guarded: boolean;
}

/**
 * The loads to run. If the load generator shares cores with the members, only `txn` reliably reaches ten times the
 * sustainable rate, because rejecting a plain put costs about as much as applying it.
 */
const loads: readonly Load[] = [
  { id: "put-256", keys: 1_000, valueBytes: 256, guarded: false },
  { id: "put-512k", keys: 100, valueBytes: 512 * 1024, guarded: false },
  { id: "txn", keys: 20_000, valueBytes: 256, guarded: true },
];

const { values } = parseArgs({
  options: {
    package: { type: "string" },
    seconds: { type: "string", default: "20" },
    connections: { type: "string", default: "150" },
    only: { type: "string" },
    check: { type: "boolean", default: false },
  },
});
const seconds = parseIntegerOption("seconds", values.seconds, 2);
const connections = parseIntegerOption("connections", values.connections);
const selected = loads.filter(({ id }) => id === (values.only ?? id));
if (selected.length === 0)
  exitWithUsageError(`--only is "${values.only}": use one of ${loads.map(({ id }) => id).join()}`);

await buildGoProgram(OVERLOAD_GENERATOR);
const project = mkdtempSync(join(tmpdir(), "quorate-overload-"));
process.once("exit", () => rmSync(project, { recursive: true, force: true }));
const bin = resolve(values.package ?? (await installPacked(project)), "bin", "quorate");
for (const load of selected) {
  const cluster = await ClusterUnderTest.start({ target: "quorate", bin });
  try {
    if (!(await survives(cluster, load)) && values.check) process.exitCode = 1;
  } finally {
    await cluster.stop();
  }
}

async function survives(cluster: ClusterUnderTest, { id, keys, valueBytes, guarded }: Load): Promise<boolean> {
  const termBefore = await highestTerm(cluster);
  const closedLoop = { items: keys, "value-bytes": valueBytes, clients: 50, connections: 10, seconds: 2 };
  const openLoop = { ...closedLoop, workload: "overload", guarded: String(guarded), clients: connections };
  const throughput = async (flags: LoadFlags): Promise<number> => {
    const { operations, elapsedMs } = await goLoad(cluster, flags);
    return (1_000 * operations) / elapsedMs;
  };
  await goLoad(cluster, { ...closedLoop, workload: "fill", clients: Math.ceil(keys / 20) });
  // Finds the sustainable rate. A closed-loop run underestimates it, because pipelined requests are cheaper, so the
  // loop raises the rate until the cluster falls behind.
  let sustained = await throughput({ ...closedLoop, workload: guarded ? "guarded" : "put" });
  for (let tried = 0; sustained >= 0.9 * tried;) {
    tried = 3 * sustained;
    sustained = Math.max(sustained, await throughput({ ...openLoop, rate: tried, seconds: 1 }));
  }
  const rss: number[] = [];
  const sample = (): number => rss.push(Math.max(...cluster.members.map((one) => one.residentBytes())) / 2 ** 20);
  const sampler = setInterval(sample, SAMPLE_MS);
  const flags = { ...openLoop, rate: FACTOR * sustained, seconds };
  const { operations, failed } = await goLoad(cluster, flags).finally(() => clearInterval(sampler));
  const endedAt = performance.now();
  for (const { name, client } of cluster.members)
    await eventually(`${name} accepts a put`, () => client.put("a", "1"), { withinMs: 60_000 });
  const elections = (await highestTerm(cluster)) - termBefore;
  const peaks = [0, 1, 2, 3].map((at) => Math.max(...rss.slice((at * rss.length) / 4, ((at + 1) * rss.length) / 4)));
  const met = elections === 0 && Math.max(...rss) <= MAX_RSS_MIB;
  const rate = (count: number): string =>
    `${formatNumber(count / seconds)} (${formatNumber(count / seconds / sustained)} times)`;
  const rows = [
    ["load", id],
    ["sustained, puts/s", formatNumber(sustained)],
    ["scheduled, puts/s", rate(flags.rate * seconds)],
    ["sent despite TCP backpressure, puts/s", rate(operations + failed)],
    ["applied, puts/s", rate(operations)],
    ["peak RSS in each quarter of the run, MiB", peaks.map((peak) => formatNumber(peak)).join("; ")],
    ["seconds until all members accept puts again", formatNumber((performance.now() - endedAt) / 1_000)],
    ["elections", String(elections)],
    [`no election and at most ${MAX_RSS_MIB} MiB`, met ? "met" : "MISSED"],
  ];
  console.log(`\n${table(rows)}`);
  return met;
}

async function highestTerm({ members }: ClusterUnderTest): Promise<number> {
  return Math.max(...(await Promise.all(members.map(async ({ client }) => Number((await client.status()).raftTerm)))));
}

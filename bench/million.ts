/**
 * Scale test with a million keys of 256 bytes on three members. Writes the keys, kills and restarts a member, and
 * replaces a member with an empty one that must catch up. A concurrent writer measures latency throughout. Finally
 * reports memory and disk usage.
 *
 *   node bench/million.ts [--keys 1000000] [--value-bytes 256] [--target quorate|etcd] [--check]
 *
 * `--check` exits with code 1 if a restart takes 10 s or more, the leader stalls for more than 50 ms while a member
 * catches up, or the members' hashes differ.
 */
import { parseArgs } from "node:util";
import { Cluster } from "../src/shared/wire/gen/etcdserverpb/cluster_pb.ts";
import { Maintenance } from "../src/shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { LatencyProbe, putMany } from "../test/support/bulk.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { eventually } from "../test/support/eventually.ts";
import type { MemberProcess } from "../test/support/member-process.ts";
import { metric } from "../test/support/metrics.ts";
import type { TargetName } from "../test/support/target.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { diskBytes } from "./disk-bytes.ts";
import { describeEnvironment } from "./environment.ts";
import { PauseReader } from "./pause-reader.ts";
import { formatNumber, table } from "./table.ts";

const RESTART_TARGET_MS = 10_000;
const MAX_STALL_MS = 50;
const TIMEOUT_MS = 300_000;
const PREFIX = "million/";

const { values } = parseArgs({
  options: {
    keys: { type: "string", default: "1000000" },
    "value-bytes": { type: "string", default: "256" },
    target: { type: "string", default: "quorate" },
    check: { type: "boolean", default: false },
  },
});
const keys = parseIntegerOption("keys", values.keys);
const valueBytes = parseIntegerOption("value-bytes", values["value-bytes"]);
const target: TargetName =
  values.target === "etcd" || values.target === "quorate"
    ? values.target
    : exitWithUsageError("--target is quorate or etcd");

console.log(`${describeEnvironment()}\n${target}, ${formatNumber(keys)} keys of ${valueBytes} bytes, three members\n`);
const meter = target === "quorate" ? new PauseReader() : null;
const cluster = await ClusterUnderTest.start({ target, env: meter?.env ?? {} });
try {
  await load();
  await snapshot();
  await restart();
  await wipe();
  await compareHashes();
  await footprint();
} finally {
  await cluster.stop();
  meter?.close();
}

async function load(): Promise<void> {
  const leader = await cluster.leader();
  const probe = await beginProbe(leader);
  const started = performance.now();
  await putMany({ prefix: PREFIX, count: keys, valueBytes, endpoints: cluster.endpoints });
  const elapsedMs = performance.now() - started;
  printResult(
    "put all keys",
    `${(elapsedMs / 1000).toFixed(1)} s, ${formatNumber((keys * 1000) / elapsedMs)} keys a second`,
  );
  await endProbe("a writer beside it", probe, leader);
}

/**
 * Measures latency during a snapshot. The load is light, so high latency means that the member paused or the machine
 * has too few cores.
 */
async function snapshot(): Promise<void> {
  const leader = await cluster.leader();
  const probe = await beginProbe(leader);
  // Write enough entries to trigger a snapshot on the leader (snapshot-count counts log entries).
  await putMany({
    prefix: "small/",
    count: 30_000,
    valueBytes: 16,
    endpoints: [leader.endpoint],
    inFlight: 2,
    keysPerTxn: 1,
  });
  await endProbe("a writer while 30,000 small puts bring a snapshot about", probe, leader);
}

async function restart(): Promise<void> {
  const leader = await cluster.leader();
  const [follower] = cluster.others(leader) as [MemberProcess];
  const probe = await beginProbe(leader);
  await follower.end("SIGKILL");
  const started = performance.now();
  follower.start();
  await cluster.ready([follower], TIMEOUT_MS);
  const elapsedMs = performance.now() - started;
  printResult("killed member serves again", `${(elapsedMs / 1000).toFixed(1)} s`);
  await endProbe("a writer meanwhile", probe, leader, MAX_STALL_MS);
  checkTarget(`a restart in under ${RESTART_TARGET_MS / 1000} s`, elapsedMs < RESTART_TARGET_MS);
}

async function wipe(): Promise<void> {
  const leader = await cluster.leader();
  const [wiped] = cluster.others(leader) as [MemberProcess];
  const probe = await beginProbe(leader);
  const id = (await wiped.client.status()).header?.memberId ?? 0n;
  const retryOptions = { withinMs: 30_000, everyMs: 250 };
  await eventually(
    "the member is removed",
    () => leader.client.call(Cluster.method.memberRemove, { ID: id }),
    retryOptions,
  );
  await cluster.forget(wiped);
  const plan = await cluster.planMember();
  const peerURLs = [plan.peerUrl];
  await eventually(
    "the new member is added",
    () => leader.client.call(Cluster.method.memberAdd, { peerURLs }),
    retryOptions,
  );
  const started = performance.now();
  const fresh = plan.start();
  await cluster.ready([fresh], TIMEOUT_MS);
  printResult("wiped member caught up", `${((performance.now() - started) / 1000).toFixed(1)} s`);
  await endProbe("a writer meanwhile", probe, leader, MAX_STALL_MS);
}

async function compareHashes(): Promise<void> {
  const revision = (await cluster.member(0).client.get("settled?")).header?.revision ?? 0n;
  await cluster.ready();
  const hashes = await Promise.all(
    cluster.members.map(async ({ client }) => {
      const started = performance.now();
      const { hash } = await client.call(Maintenance.method.hashKV, { revision }, { timeoutMs: TIMEOUT_MS });
      return { hash, elapsedMs: performance.now() - started };
    }),
  );
  const slowest = Math.max(...hashes.map(({ elapsedMs }) => elapsedMs));
  printResult(
    "HashKV on all members",
    `${hashes.map(({ hash }) => hash.toString(16)).join(" ")}, ${slowest.toFixed(0)} ms`,
  );
  checkTarget("the same hash on all members", new Set(hashes.map(({ hash }) => hash)).size === 1);
}

async function footprint(): Promise<void> {
  const rows = await Promise.all(
    cluster.members.map(async (member) => [
      member.name,
      mebibytes(member.residentBytes()),
      target === "quorate" ? mebibytes(await metric(member, "nodejs_heap_size_used_bytes")) : "-",
      mebibytes(diskBytes(member.settings.dataDir)),
    ]),
  );
  console.log(`\n${table([["MiB", "resident", "heap used", "disk"], ...rows])}`);
}

function mebibytes(bytes: number): string {
  return formatNumber(bytes / 2 ** 20);
}

async function beginProbe(leader: MemberProcess): Promise<LatencyProbe> {
  await meter?.take(leader);
  return new LatencyProbe(leader.endpoint, "probe");
}

async function endProbe(
  description: string,
  probe: LatencyProbe,
  leader: MemberProcess,
  maxStallMs?: number,
): Promise<void> {
  const { count, failed, medianMs, p99Ms, maxMs } = await probe.stop();
  const times = [medianMs, p99Ms, maxMs].map((time) => time.toFixed(1)).join(", ");
  printResult(description, `${formatNumber(count)} puts, ${failed} failed; median, 99 %, longest ${times} ms`);
  const pauses = await meter?.take(leader);
  if (pauses === undefined) return;
  const { eventLoopDelayMs, collectionMs } = pauses;
  printResult(
    "  the leader's longest turn; garbage collection",
    `${eventLoopDelayMs.toFixed(1)} ms; ${collectionMs.toFixed(1)} ms`,
  );
  if (maxStallMs !== undefined)
    checkTarget(`the leader stalls for at most ${maxStallMs} ms`, eventLoopDelayMs <= maxStallMs);
}

function printResult(description: string, result: string): void {
  console.log(`${`${description}:`.padEnd(58)} ${result}`);
}

function checkTarget(description: string, met: boolean): void {
  console.log(`${met ? "met   " : "MISSED"}  ${description}`);
  if (!met && values.check) process.exitCode = 1;
}

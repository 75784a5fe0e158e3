/** The memory workloads. Each reports the RSS of the largest of three members. */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterUnderTest } from "../../test/support/cluster.ts";
import { eventually } from "../../test/support/eventually.ts";
import { ETCD_BENCHMARK } from "../go-programs.ts";
import { median } from "../median.ts";
import { formatNumber } from "../table.ts";
import { queueSubject } from "../work/quorate-subjects.ts";
import { etcdBenchmark } from "./etcd-benchmark.ts";
import { startQuorate, startQuorateOrEtcd } from "./servers.ts";
import type { Run, Setup, Workload } from "./workload.ts";

/** The delay between the last request and reading the RSS. */
const SETTLE_MS = 5_000;
const MESSAGES_PER_SECOND = 200;
/** Makes a message about 1 KB as JSON, in base64. */
const RANDOM_BYTES = 750;

function largestRssMiB({ members }: ClusterUnderTest): number {
  return Math.max(...members.map((member) => member.residentBytes())) / 2 ** 20;
}

function afterWriting(keys: number) {
  const open: Workload["open"] = async (setup) => async () => {
    await using resources = new AsyncDisposableStack();
    const cluster = await startQuorateOrEtcd({ ...setup, resources });
    const keySpace = `--sequential-keys --key-size 19 --key-space-size ${keys} --total ${keys}`;
    if (keys > 0) await etcdBenchmark(cluster, `put --clients 200 --conns 4 --val-size 256 ${keySpace}`);
    await delay(SETTLE_MS);
    return { value: largestRssMiB(cluster) };
  };
  return { peer: "etcd", unit: "MiB", tool: ETCD_BENCHMARK, repeat: "once", open } as const;
}

/**
 * Sends single messages at a fixed rate to one worker, and reads the RSS every second. The result is the last reading.
 * Its growth compares the median of the last quarter with that of the third, which hides garbage collection cycles.
 */
async function underSteadyLoad(setup: Setup): Promise<Run> {
  await using resources = new AsyncDisposableStack();
  const cluster = await startQuorate({ ...setup, resources }, { flags: ["--auto-compaction-retention=90s"] });
  const subject = queueSubject(cluster.endpoints, setup.build.library);
  let [sent, handled] = [0, 0];
  const sender = resources.adopt(await subject.sender("steady"), (opened) => opened.close());
  resources.adopt(
    await subject.worker("steady", 32, async () => {
      handled++;
    }),
    (worker) => worker.close(),
  );
  const failures: unknown[] = [];
  const rss: number[] = [];
  const startedAt = performance.now();
  while (rss.length < 60 * setup.minutes && failures.length === 0) {
    const earlyMs = startedAt + (1_000 * sent) / MESSAGES_PER_SECOND - performance.now();
    if (earlyMs > 0) await delay(earlyMs);
    const text = randomBytes(RANDOM_BYTES).toString("base64");
    sender.send({ n: sent, text }).catch((error: unknown) => failures.push(error));
    if (++sent % MESSAGES_PER_SECOND !== 0) continue;
    const mib = largestRssMiB(cluster);
    if (rss.push(mib) % 60 === 0) console.error(`minute ${rss.length / 60}: ${formatNumber(mib)} MiB`);
  }
  if (failures.length > 0) throw new Error("a message could not be sent", { cause: failures[0] });
  await eventually(
    "every message is handled",
    () => {
      if (handled < sent) throw new Error(`only ${handled} of ${sent} messages were handled`);
    },
    { withinMs: SETTLE_MS },
  );
  const quarter = (index: number): number =>
    median(rss.slice((index * rss.length) / 4, ((index + 1) * rss.length) / 4));
  return { value: rss.at(-1) ?? 0, growthPercent: 100 * (quarter(3) / quarter(2) - 1) };
}

export const memoryWorkloads: readonly Workload[] = [
  { id: "rss-idle", name: "RSS of an idle member", target: 80, ...afterWriting(0) },
  { id: "rss-keys", name: "RSS with 100,000 keys", target: 140, ...afterWriting(100_000) },
  {
    id: "rss-steady",
    name: "RSS under 200 messages/s of 1 KB, with 90 s of history",
    unit: "MiB",
    target: 200,
    repeat: "once",
    optional: true,
    open: async (setup) => () => underSteadyLoad(setup),
  },
];

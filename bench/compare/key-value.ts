/** The key-value workloads. etcd's `benchmark` tool generates their load, with its defaults for every flag not given. */
import { KV } from "../../src/shared/wire/gen/etcdserverpb/kv_pb.ts";
import { Lease } from "../../src/shared/wire/gen/etcdserverpb/lease_pb.ts";
import type { ClusterUnderTest } from "../../test/support/cluster.ts";
import { ETCD_BENCHMARK } from "../go-programs.ts";
import { etcdBenchmark, type Report } from "./etcd-benchmark.ts";
import { startEngineOrRaft, startQuorate, startQuorateOrEtcd } from "./servers.ts";
import type { Setup, Workload } from "./workload.ts";

const PUT = "put --clients 50 --conns 50 --val-size 256";
const STM = "stm --clients 20 --conns 20 --keys 1000";
/** The rate that is assumed before the first run. */
const INITIAL_PER_SECOND = 50;
/** A run that lasts less than this share of its intended length is repeated with more requests. */
const MIN_LENGTH = 0.5;
const SLOW_CALL = { timeoutMs: 60_000 };

interface Load {
  /** Returns the tool's command line for `total` requests. */
  readonly command: (total: number, scale: number) => string;
  /** If true, each request must create exactly one revision. */
  readonly writes: boolean;
  readonly start?: (setup: Setup) => Promise<ClusterUnderTest>;
  readonly prepare?: (cluster: ClusterUnderTest, scale: number) => Promise<unknown>;
}

async function startCluster(load: Load, setup: Setup): Promise<ClusterUnderTest> {
  const cluster = await (load.start ?? startQuorateOrEtcd)(setup);
  await load.prepare?.(cluster, setup.scale);
  return cluster;
}

/** Measures the first `total` requests of a new cluster, and stops it. */
async function firstRequests(load: Load, total: number, setup: Setup): Promise<Report> {
  await using resources = new AsyncDisposableStack();
  const cluster = await startCluster(load, { ...setup, resources });
  return await runAndVerify(cluster, load.command(total, setup.scale), load.writes ? total : 0);
}

/**
 * Measures the rate of a load. The tool takes a number of requests, not a duration, so the last run's rate sets it.
 * @param freshTotal the requests of a run with `--fresh`. It is fixed, because a new member gets faster as it serves them.
 */
function rateOf(freshTotal: number, load: Load) {
  const fresh = (setup: Setup): Promise<Report> => firstRequests(load, freshTotal, setup);
  const open: Workload["open"] = async (setup) => {
    const cluster = await startCluster(load, setup);
    let perSecond = INITIAL_PER_SECOND;
    return async (seconds) => {
      for (;;) {
        const total = Math.ceil(perSecond * seconds);
        const report = await runAndVerify(cluster, load.command(total, setup.scale), load.writes ? total : 0);
        perSecond = total / report.seconds;
        if (report.seconds >= MIN_LENGTH * seconds) return report;
      }
    };
  };
  return { peer: "etcd", unit: "/s", tool: ETCD_BENCHMARK, open, fresh } as const;
}

async function runAndVerify(cluster: ClusterUnderTest, command: string, writes: number): Promise<Report> {
  const before = await revisionOf(cluster);
  const report = await etcdBenchmark(cluster, command);
  const revision = await revisionOf(cluster);
  if (Number(revision - before) !== writes) {
    throw new Error(`benchmark ${command} created ${revision - before} revisions on ${cluster.target}, not ${writes}`);
  }
  // Discards the history, so that a long series of runs stays within the default quota.
  if (writes > 0) await cluster.member(0).client.call(KV.method.compact, { revision, physical: true }, SLOW_CALL);
  return report;
}

async function revisionOf(cluster: ClusterUnderTest): Promise<bigint> {
  return (await cluster.member(0).client.get("revision", {}, SLOW_CALL)).header?.revision ?? 0n;
}

function writing(command: string): Load {
  return { command: (total) => `${command} --total ${total}`, writes: true };
}

function reading(command: string): Load {
  return { ...writing(command), writes: false };
}

/** The tool opens ten watch streams on one key. Each of its clients is also a writer. */
function watching(clients: number): Load {
  return {
    command: (total, scale) =>
      `watch --clients ${clients} --conns ${clients} --watch-per-stream ${100 * scale} --put-total ${total}`,
    writes: true,
  };
}

async function grantLeases(cluster: ClusterUnderTest, scale: number): Promise<void> {
  const grant = (): Promise<unknown> => cluster.member(0).client.call(Lease.method.leaseGrant, { TTL: 3_600n });
  for (let granted = 0; granted < 1_000 * scale; granted += 100) await Promise.all(Array.from({ length: 100 }, grant));
}

async function writeList(cluster: ClusterUnderTest): Promise<void> {
  const put = (n: number): Promise<unknown> => cluster.member(0).client.put(`list/${n}`, "v".repeat(256));
  for (let first = 0; first < 10_000; first += 100)
    await Promise.all(Array.from({ length: 100 }, (_, n) => put(first + n)));
}

const firstPuts: Workload = {
  id: "first",
  name: "First 2,000 puts of one client",
  peer: "etcd",
  unit: "/s",
  tool: ETCD_BENCHMARK,
  repeat: "cold",
  open: async (setup) => () => firstRequests(writing("put --val-size 256 --key-space-size 100000"), 2_000, setup),
};

/**
 * A snapshot is due every 100,000 puts, and its cost grows with the keys. Each counted run therefore has a multiple of
 * 100,000 puts, on both sides: the median of short runs would leave the snapshots out.
 */
const millionKeys: Workload = {
  id: "million",
  name: "Server CPU per put with a million keys",
  peer: "100,000 keys",
  unit: "µs",
  target: 1.25,
  tool: ETCD_BENCHMARK,
  stretch: 10,
  optional: true,
  async open(setup) {
    const cluster = await startQuorate(setup);
    const keys = setup.isPeer ? 100_000 : 1_000_000;
    const keySpace = `--key-space-size ${keys}`;
    console.error(`writing ${keys} keys`);
    await etcdBenchmark(cluster, `txn-put --clients 4 --txn-ops 100 --val-size 256 ${keySpace} --total ${keys / 100}`);
    return async (seconds) => {
      const run = await etcdBenchmark(cluster, `${PUT} ${keySpace} --total ${10_000 * seconds}`);
      return { ...run, value: run.serverUs };
    };
  },
};

export const keyValueWorkloads: readonly Workload[] = [
  { id: "put", name: "Puts of 256 B, 50 connections", target: 1.3, ...rateOf(20_000, writing(PUT)) },
  { id: "put-1", name: "Puts of 256 B, one client", target: 0.7, ...rateOf(2_000, writing("put --val-size 256")) },
  {
    id: "put-8k",
    name: "Puts of 8 KiB, 50 clients",
    target: 1,
    ...rateOf(5_000, writing("put --clients 50 --conns 10 --val-size 8192 --key-space-size 1000")),
  },
  {
    id: "put-512k",
    name: "Puts of 512 KiB, 4 clients",
    target: 1,
    ...rateOf(300, writing("put --clients 4 --conns 4 --val-size 524288 --key-space-size 64")),
  },
  firstPuts,
  {
    id: "range",
    name: "Linearizable reads, 50 connections",
    ...rateOf(20_000, {
      ...reading("range key --clients 50 --conns 50"),
      prepare: (cluster) => cluster.member(0).client.put("key", "v".repeat(256)),
    }),
  },
  {
    id: "list",
    name: "Lists of 10,000 keys, 4 clients",
    ...rateOf(100, { ...reading("range list/ list0 --clients 4 --conns 4"), prepare: writeList }),
  },
  {
    id: "stm",
    name: "STM read-modify-write, 20 clients, 1,000 keys",
    target: 0.9,
    ...rateOf(5_000, writing(`${STM} --txn-wr-percent 100`)),
  },
  // By default the tool writes half of a transaction's one key, which it rounds down to none.
  { id: "stm-read", name: "STM without writes, 20 clients, 1,000 keys", ...rateOf(20_000, reading(STM)) },
  {
    id: "watch",
    name: "Watch events, 1,000 watchers of one key, 10 writers",
    target: 1.1,
    scales: "watchers",
    ...rateOf(500, watching(10)),
  },
  {
    id: "watch-1",
    name: "Watch events, 1,000 watchers of one key, one writer",
    target: 1.2,
    ...rateOf(300, watching(1)),
  },
  {
    id: "keepalive",
    name: "Lease keep-alives, 100 clients",
    target: 1.2,
    scales: "leases",
    ...rateOf(20_000, { ...reading("lease-keepalive --clients 100 --conns 10"), prepare: grantLeases }),
  },
  millionKeys,
  ...["paxos", "zab"].map(
    (engine): Workload => ({
      ...rateOf(20_000, { ...writing(PUT), start: startEngineOrRaft(engine) }),
      id: `put-${engine}`,
      name: `Puts of 256 B, 50 connections, engine ${engine}`,
      peer: "Raft",
      target: 0.8,
      optional: true,
    }),
  ),
];

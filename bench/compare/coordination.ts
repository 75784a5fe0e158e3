/** The lock and election workloads. All clients run in this process, each with its own connection. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Quorate } from "../../src/index.ts";
import type { ClusterUnderTest } from "../../test/support/cluster.ts";
import { connectRedlock, LOCK_TTL_MS } from "../redlock.ts";
import { sample } from "../sample.ts";
import { closedLoop, type Processes, startQuorate, startQuorateOrEtcd, startRedis } from "./servers.ts";
import type { Setup, Workload } from "./workload.ts";

const NAME = "bench";
/** The time allowed for a waiting candidate to start its watch. */
const SETTLE_MS = 20;

type Operation = () => Promise<unknown>;

/** The servers of one system, and one operation for each of its concurrent callers. */
interface Callers {
  readonly servers: Processes;
  readonly operations: readonly Operation[];
}

function rateOf(ours: (setup: Setup) => Promise<Callers>, theirs: (setup: Setup) => Promise<Callers>) {
  const open: Workload["open"] = async (setup) => {
    const { servers, operations } = await (setup.isPeer ? theirs : ours)(setup);
    return (seconds) => closedLoop(servers, operations, seconds);
  };
  return { unit: "/s", open } as const;
}

function times<T>(count: number, create: () => T): T[] {
  return Array.from({ length: count }, create);
}

async function connectTo({ endpoints }: ClusterUnderTest, { build, resources }: Setup): Promise<Quorate> {
  return resources.adopt(await build.library.connect(endpoints, { sessionTtlMs: LOCK_TTL_MS }), (q) => q.close());
}

function onMembers(size: number, clients: number, operationsOf: (q: Quorate) => Operation[]) {
  return async (setup: Setup): Promise<Callers> => {
    const cluster = await startQuorate(setup, { size });
    const connected = await Promise.all(times(clients, () => connectTo(cluster, setup)));
    return { servers: cluster.members, operations: connected.flatMap(operationsOf) };
  };
}

function acquireAndRelease(q: Quorate): Operation[] {
  return [async () => await (await q.lock(NAME).acquire()).release()];
}

/** The embedded member runs in this process, so its CPU time counts as the client's, and the servers' is 0. */
async function embeddedLock({ build, resources }: Setup): Promise<Callers> {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-embedded-"));
  resources.defer(() => rmSync(dataDir, { recursive: true }));
  const q = resources.adopt(await build.library.start({ dataDir }), (started) => started.close());
  return { servers: [], operations: acquireAndRelease(q) };
}

function redlocks(clients: number) {
  return async (setup: Setup): Promise<Callers> => {
    const redis = await startRedis(setup);
    const connected = await Promise.all(times(clients, () => connectRedlock(redis.url)));
    for (const client of connected)
      setup.resources.defer(async () => {
        await client.close();
      });
    return { servers: [redis.process], operations: connected.map(({ cycle }) => cycle) };
  };
}

/** Measures the time from a leader's `resign()` until the waiting candidate is elected. Our client runs on both. */
const leaderChange: Workload = {
  id: "election",
  name: "Leader change in an election, p50",
  peer: "etcd",
  unit: "ms",
  async open(setup) {
    const cluster = await startQuorateOrEtcd(setup);
    let leading = (await connectTo(cluster, setup)).election(NAME);
    let waiting = (await connectTo(cluster, setup)).election(NAME);
    let leadership = await leading.campaign("");
    return async (seconds) => {
      const latencies: number[] = [];
      for (const end = performance.now() + 1_000 * seconds; performance.now() < end;) {
        const elected = waiting.campaign("");
        while ((await waiting.status()).length < 2) await delay(1);
        await delay(SETTLE_MS);
        const startedAt = performance.now();
        const resigned = leadership.resign();
        leadership = await elected;
        latencies.push(performance.now() - startedAt);
        await resigned;
        [leading, waiting] = [waiting, leading];
      }
      const { p50Ms, p99Ms } = sample(latencies, 0);
      return { value: p50Ms, p99Ms };
    };
  },
};

export const coordinationWorkloads: readonly Workload[] = [
  {
    id: "lock-embedded",
    name: "Uncontended lock, embedded",
    peer: "redlock",
    target: 0.4,
    ...rateOf(embeddedLock, redlocks(1)),
  },
  {
    id: "lock-1",
    name: "Uncontended lock, one member",
    peer: "redlock",
    target: 0.3,
    ...rateOf(onMembers(1, 1, acquireAndRelease), redlocks(1)),
  },
  {
    id: "lock-3",
    name: "Uncontended lock, three members",
    peer: "redlock",
    target: 0.1,
    ...rateOf(onMembers(3, 1, acquireAndRelease), redlocks(1)),
  },
  {
    id: "lock-contended",
    name: "Contended lock, 8 clients",
    peer: "redlock",
    ...rateOf(onMembers(3, 8, acquireAndRelease), redlocks(8)),
  },
  leaderChange,
];

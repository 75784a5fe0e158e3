/** Defines the workloads that compare Quorate with etcd. They use etcd's Go client, connected to all three members. */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterUnderTest } from "../../test/support/cluster.ts";
import { goLoad, type LoadFlags } from "./go-load.ts";
import { type Run, startCluster, type Workload } from "./workload.ts";

/** The delay between the last request and reading the RSS. */
const SETTLE_MS = 5_000;
const MANY_KEYS = 100_000;

type Kind = Omit<Workload, "id" | "name" | "target">;

async function timed(cluster: ClusterUnderTest, flags: LoadFlags): Promise<Run> {
  const { operations, elapsedMs, p99Ms, serverCpuMs, clientCpuMs } = await goLoad(cluster, flags);
  const [serverUs, clientUs] = [(1_000 * serverCpuMs) / operations, (1_000 * clientCpuMs) / operations];
  return { value: (1_000 * operations) / elapsedMs, p99Ms, serverUs, clientUs };
}

async function fill(cluster: ClusterUnderTest, items: number): Promise<void> {
  await goLoad(cluster, { workload: "fill", items, clients: 200, connections: 4 });
}

function steady(flags: LoadFlags & { readonly items: number }, { filled = false } = {}): Kind {
  return {
    peer: "etcd",
    unit: "/s",
    async open({ build, resources, seconds, scale }) {
      const cluster = await startCluster(build, resources);
      const items = flags.items * scale;
      if (filled) await fill(cluster, items);
      return async () => {
        const run = await timed(cluster, { ...flags, items, seconds });
        await goLoad(cluster, { workload: "compact" });
        return run;
      };
    },
  };
}

function cold(unit: Workload["unit"], measure: (cluster: ClusterUnderTest) => Promise<Run>): Kind {
  return {
    peer: "etcd",
    unit,
    cold: true,
    open:
      async ({ build }) =>
      async () => {
        await using resources = new AsyncDisposableStack();
        return await measure(await startCluster(build, resources));
      },
  };
}

/** Creates a workload that measures the highest RSS of any member, after writing `keys` keys. */
function memory(keys: number): Kind {
  return cold("MiB", async (cluster) => {
    if (keys > 0) await fill(cluster, keys);
    await delay(SETTLE_MS);
    return { value: Math.max(...cluster.members.map((member) => member.residentBytes())) / 2 ** 20 };
  });
}

export const etcdWorkloads: readonly Workload[] = [
  {
    id: "watch",
    name: "Watch events, 1,000 watchers of one key",
    target: 2,
    scales: "watchers",
    ...steady({ workload: "watch", items: 1_000, connections: 10 }),
  },
  {
    id: "first",
    name: "First 2,000 puts of one client",
    target: 1,
    ...cold("/s", (cluster) => timed(cluster, { items: MANY_KEYS, operations: 2_000 })),
  },
  {
    id: "rmw",
    name: "Read-modify-write, 20 clients",
    target: 1.8,
    ...steady({ workload: "rmw", clients: 20, items: 1_000 }),
  },
  {
    id: "keepalive",
    name: "Lease keep-alives, 100 clients",
    target: 1.8,
    scales: "leases",
    ...steady({ workload: "keepalive", clients: 100, connections: 10, items: 1_000 }),
  },
  {
    id: "put-8k",
    name: "Puts of 8 KiB, 50 clients",
    target: 2,
    ...steady({ clients: 50, connections: 10, items: 1_000, "value-bytes": 8 * 1024 }),
  },
  {
    id: "put-512k",
    name: "Puts of 512 KiB, 4 clients",
    target: 2,
    ...steady({ clients: 4, items: 100, "value-bytes": 512 * 1024 }),
  },
  {
    id: "put-256",
    name: "Puts of 256 B on 100,000 keys, 50 clients",
    target: 2.5,
    scales: "keys",
    ...steady({ clients: 50, connections: 10, items: MANY_KEYS }, { filled: true }),
  },
  { id: "rss-idle", name: "RSS of an idle member", target: 80, ...memory(0) },
  { id: "rss-keys", name: "RSS with 100,000 keys", target: 140, ...memory(MANY_KEYS) },
];

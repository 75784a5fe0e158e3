/** What the comparison needs from a workload, and the systems that it runs on. */
import { join } from "node:path";
import type * as library from "../../src/index.ts";
import { ClusterUnderTest } from "../../test/support/cluster.ts";

export interface Build {
  /** An installed package or a checkout. */
  readonly directory: string;
  readonly library: typeof library;
  /** Where the members write CPU profiles. */
  readonly profile?: string | undefined;
}

export interface Setup {
  /** Null: the workload's peer. */
  readonly build: Build | null;
  /** The length of a run. Workloads with a backlog derive its size from this. */
  readonly seconds: number;
  /** Multiplies the number of keys, watchers, leases or workers. */
  readonly scale: number;
  /** Owns the servers and clients until the last run has ended. */
  readonly resources: AsyncDisposableStack;
}

export interface Run {
  /** In the workload's unit. */
  readonly value: number;
  readonly p99Ms?: number;
  /** CPU time per operation, of all server processes together and of the clients. */
  readonly serverUs?: number;
  readonly clientUs?: number;
}

export interface Workload {
  readonly id: string;
  readonly name: string;
  readonly peer: "etcd" | "BullMQ" | "redlock";
  readonly unit: "/s" | "ms" | "MiB";
  /** For rates the lowest ratio to the peer, for times the highest ratio, and for memory the highest value. */
  readonly target: number;
  /** What `Setup.scale` multiplies, if anything. */
  readonly scales?: string;
  /** Each run starts its own servers, so there is no warm-up. */
  readonly cold?: boolean;
  /** Runs are this many times longer, and fewer, so that each includes the servers' periodic work. */
  readonly stretch?: number;
  /** Prepares one system, and returns the function that measures one run. */
  open(setup: Setup): Promise<() => Promise<Run>>;
}

/** Three members with default settings, of Quorate or of etcd 3.7. */
export async function startCluster(build: Build | null, resources: AsyncDisposableStack): Promise<ClusterUnderTest> {
  const profile = build?.profile;
  const env = profile === undefined ? {} : { NODE_OPTIONS: `--cpu-prof --cpu-prof-dir=${JSON.stringify(profile)}` };
  const cluster = await ClusterUnderTest.start(
    build === null
      ? { target: "etcd-current" }
      : { target: "quorate", bin: join(build.directory, "bin", "quorate"), env },
  );
  resources.defer(() => cluster.stop());
  if (profile !== undefined) {
    resources.defer(async () => {
      console.error(`the leader is process ${(await cluster.leader()).pid}`);
      await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
    });
  }
  return cluster;
}

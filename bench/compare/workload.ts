/** The workload interface of the comparison benchmark, and the systems that workloads run on. */
import { join } from "node:path";
import type * as library from "../../src/index.ts";
import { ClusterUnderTest } from "../../test/support/cluster.ts";

export interface Build {
  /** The directory of an installed Quorate package or of a source checkout. */
  readonly directory: string;
  readonly library: typeof library;
  /** Where the members write CPU profiles. */
  readonly profile?: string | undefined;
}

export interface Setup {
  /** The Quorate build to measure, or null to measure the system that it is compared with (`Workload.peer`). */
  readonly build: Build | null;
  /** The length of a run. Workloads with a backlog derive its size from this. */
  readonly seconds: number;
  /** Multiplies the number of keys, watchers, leases or workers. */
  readonly scale: number;
  /** Owns the servers and clients until the last run has ended. */
  readonly resources: AsyncDisposableStack;
}

export interface Run {
  /** The measured result, in the workload's unit. */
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
  /** The minimum ratio to the peer for rates, the maximum ratio for latencies, and the maximum value for memory. */
  readonly target: number;
  /** The quantity that `Setup.scale` multiplies, such as "keys". Absent if the workload does not scale. */
  readonly scales?: string;
  /** If true, each run starts its own servers, so there is no warm-up. */
  readonly cold?: boolean;
  /**
   * The factor by which runs are lengthened, so that each includes the servers' periodic work. The number of warm-up
   * runs and the maximum number of runs are divided by it.
   */
  readonly stretch?: number;
  /** Prepares one system, and returns the function that measures one run. */
  open(setup: Setup): Promise<() => Promise<Run>>;
}

/** Starts three Quorate members with default settings, or three etcd 3.7 members if `build` is null. */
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

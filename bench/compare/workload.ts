/** A workload is one row of the comparison. It is measured on two systems: Quorate, and a peer or another build. */
import type * as library from "../../src/index.ts";
import type { GoProgram } from "../go-programs.ts";

export interface Workload {
  /** The name for `--only`. */
  readonly id: string;
  readonly name: string;
  /** The system that Quorate is compared with, if any. */
  readonly peer?: "etcd" | "BullMQ" | "redlock" | "ioredis" | "puts" | "UPDATE" | "Raft" | "100,000 keys";
  /** More is better for `/s`, and less is better for the others. */
  readonly unit: "/s" | "ms" | "µs" | "MiB";
  /** The bound on the ratio to the peer. For `MiB`, the bound on the value itself. */
  readonly target?: number;
  /** The load generator, unless the clients run in the measuring process. */
  readonly tool?: GoProgram;
  /** The quantity that `Setup.scale` multiplies, such as "watchers". Absent if the workload does not scale. */
  readonly scales?: string;
  /** `cold` has no warm-up runs. `once` also has only one run, for a result that is slow to get and varies little. */
  readonly repeat?: "cold" | "once";
  /** The factor by which counted runs are longer and fewer, so that each includes the servers' periodic work. */
  readonly stretch?: number;
  /** If true, the workload runs only when `--only` names it. */
  readonly optional?: boolean;
  /** Prepares one system, and returns the function that measures one run of about `seconds`. */
  open(setup: Setup): Promise<(seconds: number) => Promise<Run>>;
  /** Measures one run on a new cluster, for `--fresh`. Absent if the workload does not support that option. */
  readonly fresh?: (setup: Setup) => Promise<Run>;
}

/** Returns the variant of a workload for `--fresh`. It has no target, because targets are set for warm clusters. */
export function onFreshClusters({ target: _target, fresh, ...workload }: Workload): Workload[] {
  return fresh === undefined ? [] : [{ ...workload, repeat: "cold", open: async (setup) => () => fresh(setup) }];
}

export interface Setup {
  /** If true, the workload must set up its peer instead of Quorate. */
  readonly isPeer: boolean;
  readonly build: Build;
  /** Multiplies the quantity that `Workload.scales` names. */
  readonly scale: number;
  /** The duration of the steady-load workload. */
  readonly minutes: number;
  /** Owns the servers and clients until the last run has ended. */
  readonly resources: AsyncDisposableStack;
}

export interface Build {
  /** The directory of an installed Quorate package or of a source checkout. */
  readonly directory: string;
  readonly library: typeof library;
  /** Where the members write CPU profiles. */
  readonly profile?: string | undefined;
}

export interface Run {
  /** The measured result, in the workload's unit. */
  readonly value: number;
  readonly p99Ms?: number;
  /** CPU time per operation, of all server processes together and of the clients. */
  readonly serverUs?: number;
  readonly clientUs?: number;
  /** The requests per operation, if the workload counts them. */
  readonly requests?: number;
  /** How much the value grew towards the end of the run, for a value that must level off. */
  readonly growthPercent?: number;
}

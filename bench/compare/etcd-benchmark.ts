/** Runs etcd's own `benchmark` tool against all members of a cluster, and reads its report. */
import type { ClusterUnderTest } from "../../test/support/cluster.ts";
import { output } from "../../test/support/programs.ts";
import { cpuMsOfExitedChildren } from "../cpu-time.ts";
import { ETCD_BENCHMARK } from "../go-programs.ts";
import { cpuMeter } from "./servers.ts";
import type { Run } from "./workload.ts";

const TIMEOUT_MS = 1_800_000;

export interface Report extends Run {
  /** The length of the timed part, which excludes the tool's start-up. */
  readonly seconds: number;
  readonly serverUs: number;
}

/**
 * Returns the tool's rate and p99, and the CPU time per operation. The CPU time includes connecting and reporting.
 * @param command a subcommand with its flags, such as `put --total 100`
 * @throws Error if a request failed.
 */
export async function etcdBenchmark(cluster: ClusterUnderTest, command: string): Promise<Report> {
  const args = [...command.split(" "), "--precise", "--endpoints", cluster.endpoints.join()];
  const cpuPer = cpuMeter(cluster.members, cpuMsOfExitedChildren);
  const text = await output(ETCD_BENCHMARK.path, args, { timeoutMs: TIMEOUT_MS });
  // The tool exits with 0 even if requests failed.
  const errors = text.indexOf("Error distribution:");
  if (errors >= 0) throw new Error(`benchmark ${command} failed on ${cluster.target}:\n${text.slice(errors)}`);
  // `watch` prints two summaries: one for creating the watchers, and then one for the events.
  const summary = text.slice(text.lastIndexOf("Summary:"));
  const read = (pattern: RegExp): number => Number(pattern.exec(summary)?.[1]);
  const [value, seconds] = [read(/Requests\/sec:\s+(\S+)/), read(/Total:\s+(\S+) secs/)];
  if (!(value > 0 && seconds > 0)) throw new Error(`benchmark ${command} printed no rate:\n${text}`);
  // The tool omits the p99 of fewer than 100 requests. For `watch`, it times only its own bookkeeping.
  const p99Ms = command.startsWith("watch") ? Number.NaN : 1_000 * read(/ 99% in (\S+) secs/);
  return { value, seconds, ...(Number.isNaN(p99Ms) ? {} : { p99Ms }), ...cpuPer(value * seconds) };
}

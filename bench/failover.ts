/**
 * Measures how long writes are unavailable after the leader fails, for etcd and for Quorate with default settings.
 *
 * A put is sent every millisecond, alternating between the two followers, without waiting for earlier responses: a client
 * that waited would measure its own timeout. The result is the longest gap between two acknowledgements.
 *
 *   node bench/failover.ts [--fault kill|freeze] [--rounds 10] [--check]
 *
 * `kill` closes the leader's sockets. `freeze` leaves them open and silent, as the loss of its machine does.
 * `--check` exits with code 1 if the target for `kill` (0.3 of etcd's median) is missed. `freeze` has no target.
 */
import { parseArgs } from "node:util";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { killLeaderOf } from "./kill-leader.ts";
import { median } from "./median.ts";
import { table } from "./table.ts";

const TARGET_RATIO = 0.3;

const { values } = parseArgs({
  options: {
    fault: { type: "string", default: "kill" },
    rounds: { type: "string", default: "10" },
    check: { type: "boolean", default: false },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const { fault } = values;
if (fault !== "kill" && fault !== "freeze") exitWithUsageError(`--fault is "${fault}": use kill or freeze`);
if (fault === "freeze" && values.check) exitWithUsageError("--fault freeze has no target: omit --check");

console.log(describeEnvironment());
const clusters = new Map<"etcd" | "quorate", ClusterUnderTest>();
const gaps: Record<"etcd" | "quorate", number[]> = { etcd: [], quorate: [] };
try {
  for (const target of ["etcd", "quorate"] as const) clusters.set(target, await ClusterUnderTest.start({ target }));
  for (let round = 1; round <= rounds; round++) {
    for (const [target, cluster] of clusters) {
      const gap = await killLeaderOf(cluster, fault);
      gaps[target].push(gap);
      console.error(`round ${round}, ${target}: ${gap.toFixed(0)} ms without writes`);
    }
  }
} finally {
  for (const cluster of clusters.values()) await cluster.stop();
}
report();

function report(): void {
  const row = (name: string, times: readonly number[]): string[] => [
    name,
    median(times).toFixed(0),
    Math.min(...times).toFixed(0),
    Math.max(...times).toFixed(0),
  ];
  const signal = fault === "kill" ? "kill -9" : "SIGSTOP";
  console.log(`\nMilliseconds without writes after ${signal} of the leader, ${rounds} rounds`);
  console.log(table([["", "median", "shortest", "longest"], row("etcd", gaps.etcd), row("Quorate", gaps.quorate)]));
  if (fault === "freeze") return;
  const ratio = median(gaps.quorate) / median(gaps.etcd);
  const met = ratio <= TARGET_RATIO;
  console.log(`\n${met ? "kept  " : "BROKEN"}  of etcd's median at most ${TARGET_RATIO}; it is ${ratio.toFixed(2)}`);
  if (!met && values.check) process.exitCode = 1;
}

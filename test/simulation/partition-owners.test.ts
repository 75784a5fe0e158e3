/** `q.partitions()` under kills, pauses, outages, lost responses and restarts. `QUORATE_SEEDS=start:count` runs other seeds. */
import { test } from "node:test";
import { inMemory, onCluster, simulateOwners } from "./partition-owners.ts";

process.removeAllListeners("warning");

for (const [where, createWorld, seeds] of [
  ["in memory", inMemory, "1:8"],
  ["on a cluster", onCluster, "1:1"],
] as const) {
  const [start, count] = (process.env["QUORATE_SEEDS"] ?? seeds).split(":").map(Number);
  for (let seed = start; seed < start + count; seed++)
    test(`former owners are fenced, and partitions settle ${where}, seed ${seed}`, () =>
      simulateOwners(createWorld, seed));
}

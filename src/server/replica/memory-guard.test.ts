import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOf, Driver, loadSnapshot } from "../state-machine/testing/driver.ts";
import { MemoryGuard, type MemoryGuardOptions } from "./memory-guard.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const LIMITS: MemoryGuardOptions = { heapBytes: 2e6, totalBytes: 9e6, minHistoryBytes: 5_000, mayCompact: true };

for (const [name, size, count, options, compacts, warning] of [
  ["history that fits stays", 50_000, 38, {}, false, /^$/],
  ["a full heap is compacted, with one warning", 50_000, 100, {}, true, /^.*early compaction.*$/],
  ["unused parts of heap pages count", 90_000, 17, {}, true, /early/],
  ["values outside the heap do not fill it", 1_200_000, 7, {}, false, /^$/],
  ["values outside the heap fill the memory", 1_200_000, 8, {}, true, /early/],
  ["configured history stays, with a warning", 50_000, 50, { mayCompact: false }, false, /configured/],
  ["a little history stays when live data fills the heap", 1_000, 4, { heapBytes: 500 }, false, /^$/],
] as const) {
  test(name, () => {
    const driver = new Driver();
    const warnings: string[] = [];
    const logger = {
      debug() {},
      info() {},
      error() {},
      warn: (_fields: unknown, message: string): void => void warnings.push(message),
    };
    const guard = new MemoryGuard({ ...LIMITS, ...options }, (revision) => driver.compact(revision), logger);
    for (let now = 0; now < count; now++) {
      driver.put("k", "x".repeat(size));
      guard.tick(now, driver.keyspace);
    }
    assert.equal(driver.keyspace.compactRevision > 0, compacts);
    assert.match(warnings.join("\n"), warning);
    driver.keyspace.sweep(count);
    assert.equal(loadSnapshot(bytesOf(driver.keyspace.freeze())).heapBytes, driver.keyspace.heapBytes);
  });
}

for (const mayCompact of [true, false]) {
  test(`a leader ${mayCompact ? "compacts" : "with a configured budget does not compact"} for a smaller follower`, async () => {
    const cluster = await TestCluster.bootstrap([1n, 2n, 3n], {
      memoryGuard: (id) => (id === 3n ? { ...LIMITS, heapBytes: 20_000 } : { ...LIMITS, mayCompact }),
    });
    await cluster.settle(cluster.replica(await cluster.leader()).transferLeadership(1n));
    for (let n = 0; n < 50; n++) await cluster.run(1n, put("k", "x".repeat(1_000)));
    await cluster.timeline.run(1_000, () => false);
    for (const { id } of cluster.up) assert.equal(cluster.replica(id).keyspace.historyBytes <= 20_000, mayCompact);
  });
}

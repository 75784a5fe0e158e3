import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { OperationContext } from "../context/operation-context.ts";
import { MAX_WRITES_PER_LEASE, TtlLeases } from "./ttl-leases.ts";

for (const keepMs of [1_000, 86_400_000]) {
  test(`a burst of writes with keepMs ${keepMs} gets leases of bounded size that expire at different times`, async () => {
    const world = new MemoryWorld();
    const { store } = world.client();
    const leases = new TtlLeases(store, keepMs, 60_000);
    using ctx = new OperationContext(store.clock);
    const ids = await world.runUntil(Promise.all(Array.from({ length: 9_500 }, () => leases.lease(ctx))));
    for (let id = leases.tryLease(); id !== null; id = leases.tryLease()) ids.push(id);
    const byLease = Map.groupBy(ids, (id) => id);
    assert.deepEqual(
      [...byLease.values()].map(({ length }) => length),
      Array.from({ length: 10 }, () => MAX_WRITES_PER_LEASE),
    );
    const states = await world.runUntil(Promise.all([...byLease.keys()].map((id) => store.leaseState(id, false))));
    const ttls = states.map(({ ttlSeconds }) => ttlSeconds * 1_000);
    assert.ok(new Set(ttls).size >= 9, String(ttls));
    for (const ttl of ttls) assert.ok(ttl >= keepMs + 59_000 && ttl <= keepMs * 1.25 + 91_000, String(ttl));
  });
}

test("a steady flow of writes waits only for its first lease", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const leases = new TtlLeases(store, 86_400_000, 60_000);
  using ctx = new OperationContext(store.clock);
  const ids = new Set<bigint | null>([await world.runUntil(leases.lease(ctx))]);
  for (let writes = 1; writes < 3 * MAX_WRITES_PER_LEASE; writes++) {
    ids.add(leases.tryLease());
    if (writes % 100 === 0) await world.advance(10);
  }
  assert.equal(ids.has(null), false);
  assert.equal(ids.size, 3);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Lessor } from "./lessor.ts";
import { type DeadlineEntry, DeadlineHeap } from "./lessor-heap.ts";

test("the heap returns the earliest deadline first after any reschedules and removals", async () => {
  const step = fc.oneof(
    fc.record({ op: fc.constant("set" as const), which: fc.nat(20), at: fc.nat(50) }),
    fc.record({ op: fc.constant("remove" as const), which: fc.nat(20), at: fc.constant(0) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const heap = new DeadlineHeap<DeadlineEntry>();
      const entries = Array.from({ length: 21 }, (): DeadlineEntry => ({ at: 0, slot: -1 }));
      const model = new Map<DeadlineEntry, number>();
      for (const { op, which, at } of steps) {
        const entry = entries[which];
        assert.ok(entry !== undefined);
        if (op === "set") {
          heap.set(entry, at);
          model.set(entry, at);
        } else {
          heap.remove(entry);
          model.delete(entry);
        }
        assert.equal(heap.size, model.size);
        assert.equal(heap.first?.at ?? null, model.size === 0 ? null : Math.min(...model.values()));
      }
      const drained: number[] = [];
      for (let first = heap.first; first !== null; first = heap.first) {
        drained.push(first.at);
        heap.remove(first);
      }
      assert.deepEqual(
        drained,
        [...model.values()].sort((a, b) => a - b),
      );
    }),
  );
});

test("a lease expires after its TTL, and a renewal restarts the TTL", () => {
  const lessor = new Lessor();
  lessor.promote(0, []);
  lessor.granted(7n, 5, 1_000);
  assert.equal(lessor.nextDeadline, 6_000);
  assert.equal(lessor.remaining(7n, 1_000), 5);
  assert.equal(lessor.remaining(7n, 2_001), 3);
  assert.equal(lessor.renew(7n, 4_000), 5);
  assert.deepEqual(lessor.expired(8_999, 10), []);
  assert.deepEqual(lessor.expired(9_000, 10), [7n]);
});

test("an expired lease cannot be renewed, and is reported repeatedly until it is revoked", () => {
  const lessor = new Lessor({ retryMs: 3_000 });
  lessor.promote(0, []);
  lessor.granted(7n, 5, 0);
  assert.equal(lessor.renew(7n, 5_000), null);
  assert.equal(lessor.remaining(7n, 5_000), null);
  assert.deepEqual(lessor.expired(5_000, 10), [7n]);
  assert.deepEqual(lessor.expired(7_999, 10), []);
  assert.equal(lessor.nextDeadline, 8_000);
  assert.equal(lessor.renew(7n, 7_000), null);
  assert.deepEqual(lessor.expired(8_000, 10), [7n]);
  lessor.revoked(7n);
  assert.deepEqual(lessor.expired(20_000, 10), []);
  assert.equal(lessor.nextDeadline, null);
  assert.equal(lessor.renew(7n, 20_000), null);
});

test("only the leader tracks leases", () => {
  const lessor = new Lessor();
  lessor.granted(7n, 1, 0);
  assert.equal(lessor.renew(7n, 0), null);
  lessor.promote(0, [{ id: 8n, ttl: 2, remainingTtl: 0 }]);
  assert.equal(lessor.size, 1);
  assert.equal(lessor.renew(8n, 100), 2);
  lessor.demote();
  assert.equal(lessor.renew(8n, 200), null);
  assert.deepEqual(lessor.expired(1_000_000, 10), []);
});

test("a new leader restarts a lease with its full or checkpointed TTL, capped at the granted TTL, plus the grace period", () => {
  const lessor = new Lessor({ graceMs: 1_000 });
  lessor.promote(50_000, [
    { id: 1n, ttl: 10, remainingTtl: 0 },
    { id: 2n, ttl: 1_000, remainingTtl: 20 },
    { id: 3n, ttl: 30, remainingTtl: 900 },
  ]);
  assert.deepEqual(lessor.expired(60_999, 10), []);
  assert.deepEqual(lessor.expired(61_000, 10), [1n]);
  assert.equal(lessor.remaining(2n, 51_000), 20);
  assert.equal(lessor.remaining(3n, 51_000), 30);
});

test("expiries are rate limited", () => {
  const lessor = new Lessor({ expiriesPerSecond: 100 });
  lessor.promote(0, []);
  for (let id = 1n; id <= 200n; id++) lessor.granted(id, 1, 0);
  assert.equal(lessor.expired(1_000, 30).length, 30);
  assert.equal(lessor.expired(1_000, 30).length, 20);
  assert.equal(lessor.expired(1_400, 30).length, 0);
  assert.equal(lessor.nextDeadline, 1_500);
  assert.equal(lessor.expired(1_500, 1_000).length, 50);
});

test("a new leader spreads out clustered deadlines, and no lease expires early", () => {
  const lessor = new Lessor({ expiriesPerSecond: 100, graceMs: 0 });
  const leases = Array.from({ length: 400 }, (_, index) => ({
    id: BigInt(index + 1),
    ttl: 10 + (index % 2),
    remainingTtl: 0,
  }));
  lessor.promote(0, leases);
  const times: number[] = [];
  for (let now = 0; now <= 30_000; now += 500) {
    for (const id of lessor.expired(now, 1_000)) {
      lessor.revoked(id);
      times.push(now);
      assert.ok(now >= 1_000 * (leases[Number(id) - 1]?.ttl ?? 0), `lease ${id} expired early`);
    }
  }
  assert.equal(times.length, 400);
  for (let second = 10_000; second < 20_000; second += 1_000) {
    const inSecond = times.filter((time) => time > second && time <= second + 1_000).length;
    assert.ok(inSecond <= 75, `${inSecond} expiries in the second after ${second}`);
  }
});

test("the remaining TTL of a long lease is checkpointed, and a renewal resets the checkpoint", () => {
  const lessor = new Lessor({ checkpointIntervalMs: 300_000 });
  lessor.promote(0, []);
  lessor.granted(1n, 300, 0);
  lessor.granted(2n, 3_600, 0);
  assert.deepEqual(lessor.checkpoints(299_999), []);
  assert.deepEqual(lessor.checkpoints(300_000), [{ id: 2n, remainingTtl: 3_300 }]);
  assert.deepEqual(lessor.checkpoints(300_000), []);
  assert.equal(lessor.isCheckpointStale(2n), false);
  assert.equal(lessor.renew(2n, 400_000), 3_600);
  assert.equal(lessor.isCheckpointStale(2n), true);
  assert.deepEqual(lessor.checkpoints(400_000), [{ id: 2n, remainingTtl: 0 }]);
  // The reset has been returned but not applied, so the renewal must not be acknowledged yet.
  assert.equal(lessor.isCheckpointStale(2n), true);
  lessor.checkpointed(2n, 0, 400_000);
  assert.equal(lessor.isCheckpointStale(2n), false);
  assert.deepEqual(lessor.checkpoints(699_999), []);
  assert.deepEqual(lessor.checkpoints(700_000), [{ id: 2n, remainingTtl: 3_300 }]);
});

test("a checkpoint reset stays pending until it is applied, and is repeated only after the retry delay", () => {
  const lessor = new Lessor({ checkpointIntervalMs: 300_000, retryMs: 3_000 });
  lessor.promote(0, [{ id: 2n, ttl: 3_600, remainingTtl: 600 }]);
  const reset = [{ id: 2n, remainingTtl: 0 }];
  lessor.renew(2n, 1_000);
  assert.deepEqual(lessor.checkpoints(1_000), reset);
  assert.equal(lessor.renew(2n, 1_010), 3_600);
  assert.equal(lessor.isCheckpointStale(2n), true, "the checkpoint is still stale after a second renewal");
  assert.deepEqual(
    lessor.checkpoints(1_010),
    [],
    "a second renewal does not propose the reset again before the retry delay",
  );
  assert.equal(lessor.nextDeadline, 4_000);
  assert.deepEqual(lessor.checkpoints(3_999), []);
  assert.deepEqual(lessor.checkpoints(4_000), reset);
  lessor.checkpointed(2n, 0, 4_100);
  assert.equal(lessor.isCheckpointStale(2n), false);
  assert.deepEqual(lessor.checkpoints(304_099), [], "the next checkpoint is a regular one, one interval later");
  assert.deepEqual(lessor.checkpoints(304_100), [{ id: 2n, remainingTtl: 3_297 }]);
});

test("a checkpoint that is applied after its lease was renewed is marked as stale and reset to the full TTL", () => {
  const lessor = new Lessor({ checkpointIntervalMs: 300_000 });
  lessor.promote(0, []);
  lessor.granted(2n, 3_600, 0);
  assert.deepEqual(lessor.checkpoints(300_000), [{ id: 2n, remainingTtl: 3_300 }]);
  lessor.renew(2n, 300_100);
  lessor.checkpointed(2n, 3_300, 300_200);
  assert.equal(lessor.isCheckpointStale(2n), true);
  lessor.checkpointed(2n, 0, 300_300);
  assert.equal(lessor.isCheckpointStale(2n), false);
  lessor.checkpointed(2n, 3_300, 300_400);
  assert.equal(lessor.isCheckpointStale(2n), true);
  assert.deepEqual(lessor.checkpoints(300_400), [{ id: 2n, remainingTtl: 0 }]);
  lessor.checkpointed(9n, 0, 300_500);
});

test("the first renewal resets a checkpoint written by the previous leader", () => {
  const lessor = new Lessor();
  lessor.promote(0, [{ id: 2n, ttl: 3_600, remainingTtl: 100 }]);
  assert.equal(lessor.renew(2n, 99_000), 3_600);
  assert.deepEqual(lessor.checkpoints(99_000), [{ id: 2n, remainingTtl: 0 }]);
});

test("random grants, renewals, revocations and promotions match a reference model", async () => {
  const step = fc.record({
    op: fc.constantFrom("grant", "renew", "revoke", "wait", "expire", "promote"),
    id: fc.bigInt({ min: 1n, max: 6n }),
    ttl: fc.integer({ min: 1, max: 5 }),
    wait: fc.integer({ min: 1, max: 4_000 }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 150 }), (steps) => {
      const lessor = new Lessor({ retryMs: 3_000 });
      const model = new Map<bigint, { ttl: number; deadline: number; reportAt: number }>();
      let now = 0;
      lessor.promote(now, []);
      for (const { op, id, ttl, wait } of steps) {
        const lease = model.get(id);
        switch (op) {
          case "grant":
            lessor.granted(id, ttl, now);
            model.set(id, { ttl, deadline: now + ttl * 1_000, reportAt: now + ttl * 1_000 });
            break;
          case "renew": {
            const alive = lease !== undefined && lease.deadline > now;
            assert.equal(lessor.renew(id, now), alive ? lease.ttl : null);
            if (alive) lease.deadline = lease.reportAt = now + lease.ttl * 1_000;
            break;
          }
          case "revoke":
            lessor.revoked(id);
            model.delete(id);
            break;
          case "wait":
            now += wait;
            break;
          case "expire": {
            const due = [...model].filter(([, { reportAt }]) => reportAt <= now);
            due.sort(([, a], [, b]) => a.reportAt - b.reportAt);
            const expired = lessor.expired(now, 100);
            assert.deepEqual(
              expired.map((expiredId) => model.get(expiredId)?.reportAt),
              due.map(([, { reportAt }]) => reportAt),
            );
            assert.equal(new Set(expired).size, expired.length);
            for (const [, entry] of due) entry.reportAt = now + 3_000;
            break;
          }
          case "promote":
            lessor.promote(
              now,
              [...model].map(([leaseId, { ttl: granted }]) => ({ id: leaseId, ttl: granted, remainingTtl: 0 })),
            );
            for (const entry of model.values()) entry.deadline = entry.reportAt = now + entry.ttl * 1_000;
            break;
        }
        assert.equal(lessor.size, model.size);
        const next = model.size === 0 ? null : Math.min(...[...model.values()].map(({ reportAt }) => reportAt));
        assert.equal(lessor.nextDeadline, next);
      }
    }),
  );
});

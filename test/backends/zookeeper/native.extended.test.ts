/**
 * Tests that Quorate's recipes interoperate with the real Curator and kazoo, including mutual exclusion in both
 * directions.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import {
  type CallOptions,
  connect,
  type HeldLock,
  type ZooKeeperClient,
} from "../../../src/backends/zookeeper/index.ts";
import { missing } from "../../support/programs.ts";
import type { Client } from "../conformance/fixture.ts";
import { LIMIT, roundTrips } from "../conformance/steps.ts";
import { KAZOO, type NativeClient, type Recipe, startNativeClient } from "./native/client.ts";
import { LONG_TIMEOUTS, ZOOKEEPER, ZooKeeperServer } from "./server.ts";

const CONFLICTS: readonly (readonly [ours: Recipe, theirs: Recipe])[] = [
  ["lock", "lock"],
  ["elect", "elect"],
  ["semaphore", "semaphore"],
  ["write", "write"],
  ["write", "read"],
  ["read", "write"],
];

function acquire(q: ZooKeeperClient, recipe: Recipe, name: string, options: CallOptions = LIMIT): Promise<HeldLock> {
  if (recipe === "lock") return q.lock(name).acquire(options);
  if (recipe === "elect") return q.election(name).campaign("quorate", options);
  if (recipe === "semaphore") return q.semaphore(name, { permits: 2 }).acquire(options);
  return q.readWriteLock(name)[recipe].acquire(options);
}

describe("native ZooKeeper clients", { skip: missing(ZOOKEEPER) || missing(KAZOO) }, () => {
  let server: ZooKeeperServer;
  before(async () => {
    server = await ZooKeeperServer.standalone();
  });
  after(() => server.remove());

  for (const dialect of ["curator", "kazoo"] as const) {
    describe(dialect, () => {
      let q: ZooKeeperClient;
      let native: NativeClient;
      const acquireNatively = async (recipe: Recipe, name: string): Promise<void> =>
        assert.equal(await native.call(recipe, name, LIMIT.timeoutMs), "true");

      before(async () => {
        q = await connect(`${server.url}/${dialect}?dialect=${dialect}`, LONG_TIMEOUTS);
        native = startNativeClient(dialect, `${server.address}/${dialect}`);
      });
      after(() => Promise.all([q.close(), native.stop()]));

      for (const [ours, theirs] of CONFLICTS) {
        test(`Quorate's ${ours} and the native client's ${theirs} exclude each other`, async () => {
          const name = `Café ${ours}/${theirs}`;
          await acquireNatively(theirs, name);
          await using _otherPermit = ours === "semaphore" ? await acquire(q, ours, name) : null;
          await assert.rejects(acquire(q, ours, name, { timeoutMs: 0 }), { code: "TIMEOUT" });
          const waiting = acquire(q, ours, name);
          await roundTrips(q as Client);
          await native.call("release", name);
          const held = await waiting;

          assert.equal(await native.call(theirs, name, 300), "false");
          const waitingNatively = acquireNatively(theirs, name);
          await roundTrips(q as Client);
          await held.release(LIMIT);
          await waitingNatively;
        });
      }

      test("Quorate and the native client can hold the same read lock at the same time", async () => {
        await using first = await acquire(q, "read", "shared");
        await acquireNatively("read", "shared");
        await using second = await acquire(q, "read", "shared");
        assert.ok(first.held && second.held);
      });

      test("status() lists the native client's holders", async () => {
        for (const recipe of ["lock", "read", "semaphore"] as const) await acquireNatively(recipe, `status/${recipe}`);
        const lock = await q.lock("status/lock").status(LIMIT);
        const readWrite = await q.readWriteLock("status/read").status(LIMIT);
        const semaphore = await q.semaphore("status/semaphore", { permits: 2 }).status(LIMIT);
        assert.ok(lock.holder !== null && lock.holder.fence > 0n);
        // Curator stores its host's address, and kazoo stores nothing unless it is given an identifier.
        assert.equal(lock.holder.label === "", dialect === "kazoo");
        assert.deepEqual(
          [...readWrite, ...semaphore].map(({ holds, side, permits }) => [holds, side ?? permits]),
          [
            [true, "read"],
            [true, 1],
          ],
        );
      });

      test("each side reads the other's leader value", async () => {
        await acquireNatively("elect", "leader");
        assert.equal((await q.election("leader").leader(LIMIT))?.value, "native");
        await native.call("release", "leader");
        await using leadership = await q.election("leader").campaign("first", LIMIT);
        assert.equal(await native.call("leader", "leader"), "first");
        await leadership.proclaim("second", LIMIT);
        assert.equal(await native.call("leader", "leader"), "second");
      });

      test("no addition is lost when Quorate and the native client add to a counter concurrently", async () => {
        const counter = q.counter("counters/hits");
        for (let round = 0; round < 20; round++) {
          await Promise.all([counter.add(1, LIMIT), native.call("add", counter.name, -100), counter.add(2, LIMIT)]);
        }
        assert.equal(await counter.get(LIMIT), -1_940n);
        await counter.set(2n ** 60n, LIMIT);
        assert.equal(await native.call("add", counter.name, 1), String(2n ** 60n + 1n));
      });

      test("a Quorate client set to the other dialect respects the native lock, and fails with MISMATCH on the native semaphore and counter", async () => {
        const options = { ...LONG_TIMEOUTS, dialect: dialect === "kazoo" ? "curator" : "kazoo" } as const;
        await using other = await connect(`${server.url}/${dialect}`, options);
        await acquireNatively("lock", "mixed/lock");
        assert.equal(await other.lock("mixed/lock").tryAcquire(LIMIT), null);
        await acquireNatively("semaphore", "mixed/semaphore");
        await assert.rejects(acquire(other, "semaphore", "mixed/semaphore"), { code: "MISMATCH" });
        await native.call("add", "mixed/counter", 5);
        await assert.rejects(other.counter("mixed/counter").add(1, LIMIT), { code: "MISMATCH" });
        assert.equal(await native.call("add", "mixed/counter", 1), "6");
      });

      if (dialect === "kazoo") {
        test("a permit count that differs from the kazoo semaphore's fails with MISMATCH", async () => {
          await acquireNatively("semaphore", "sized");
          const acquiring = q.semaphore("sized", { permits: 3 }).acquire(LIMIT);
          await assert.rejects(acquiring, { code: "MISMATCH", message: /2 permits, not 3/ });
        });
      }
    });
  }
});

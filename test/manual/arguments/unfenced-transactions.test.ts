/** A write or transaction refuses a lock that would not protect it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { put } from "../../../src/client/kv/conditions.ts";
import { storeBarrier } from "../../../src/transactions/tcc/store-barrier.ts";
import { addClient } from "../../jobs/program.ts";

const CALLS = {
  transaction: (q, options) => q.transaction((tx) => tx.on(q.kv).put("a", "1"), options),
  "barrier.once": (q, options) => storeBarrier(q.kv, "b").once("a/run", (tx) => tx.put("a", "1"), options),
};

for (const [call, commit] of Object.entries(CALLS)) {
  for (const option of ["guard", "lock", "fence"]) {
    test(`${call} refuses ${option}`, async () => {
      const world = new MemoryWorld(1);
      const { q } = addClient(world);
      const lock = await world.runUntil(q.lock("ledger").acquire());
      await assert.rejects(world.runUntil(commit(q, { [option]: lock })), {
        code: "INVALID_ARGUMENT",
        message: new RegExp(`^${call}: .*"${option}".*even if the lock is lost.*lock.fence`),
      });
      assert.equal((await world.runUntil(q.kv.get("a")))?.value, undefined);
    });
  }

  test(`${call} refuses the null of a failed tryAcquire()`, async () => {
    const world = new MemoryWorld(1);
    await assert.rejects(world.runUntil(commit(addClient(world).q, { lock: null })), {
      code: "INVALID_ARGUMENT",
      message: /"lock".*even if the lock is lost/,
    });
  });
}

const WRITES = {
  "kv.put": (q, options) => q.kv.put("a", "new", options),
  "kv.delete": (q, options) => q.kv.delete("a", options),
  "txn.commit": (q, options) => q.kv.if().then(put("a", "new")).commit(options),
  "kv.transaction": (q, options) => q.kv.transaction((tx) => Promise.resolve(tx.put("a", "new")), options),
};

for (const [call, write] of Object.entries(WRITES)) {
  for (const option of ["guard", "hold", "fence"]) {
    test(`${call} refuses ${option}, and recommends the lock option`, async () => {
      const world = new MemoryWorld(1);
      const { q } = addClient(world);
      await world.runUntil(q.kv.put("a", "old"));
      const lock = await world.runUntil(q.lock("ledger").acquire());
      await assert.rejects(world.runUntil(write(q, { [option]: lock })), {
        code: "INVALID_ARGUMENT",
        message: new RegExp(`^${call}: .*"${option}".*even if the lock is lost; pass { lock }`),
      });
      assert.equal((await world.runUntil(q.kv.get("a")))?.value, "old");
    });
  }
}

/** A write or transaction that is given a lock as an option still commits, and warns that the lock does not protect it. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { put } from "../../src/client/kv/conditions.ts";
import { addClient } from "../work/program.ts";

const CALLS = {
  transaction: (q, options) => q.transaction((tx) => tx.on(q.kv).put("a", "1"), options),
  "kv.transaction": (q, options) => q.kv.transaction((tx) => Promise.resolve(tx.put("a", "1")), options),
};

for (const [call, commit] of Object.entries(CALLS)) {
  for (const option of ["guard", "lock", "fence"]) {
    test(`${call} explains that it ignores ${option}`, async () => {
      const world = new MemoryWorld(1);
      const { q } = addClient(world);
      const lock = await world.runUntil(q.lock("ledger").acquire());
      const warned = once(process, "warning");
      await world.runUntil(commit(q, { [option]: lock }));
      const [{ message }] = await warned;
      assert.match(message, new RegExp(`^${call}: .*"${option}" is ignored.*even if the lock is lost.*lock.fence`));
      assert.equal((await world.runUntil(q.kv.get("a")))?.value, "1");
    });
  }
}

const WRITES = {
  "kv.put": [(q, options) => q.kv.put("a", "new", options), "new"],
  "kv.delete": [(q, options) => q.kv.delete("a", options), undefined],
  "txn.commit": [(q, options) => q.kv.if().then(put("a", "new")).commit(options), "new"],
};

for (const [call, [write, expected]] of Object.entries(WRITES)) {
  for (const option of ["guard", "lock", "fence"]) {
    test(`${call} ignores ${option}, and recommends a guard`, async () => {
      const world = new MemoryWorld(1);
      const { q } = addClient(world);
      await world.runUntil(q.kv.put("a", "old"));
      const lock = await world.runUntil(q.lock("ledger").acquire());
      const warned = once(process, "warning");
      await world.runUntil(write(q, { [option]: lock }));
      const [{ message }] = await warned;
      assert.match(message, new RegExp(`^${call}: .*"${option}" is ignored.*even if the lock is lost.*q.guard`));
      assert.equal((await world.runUntil(q.kv.get("a")))?.value, expected);
    });
  }
}

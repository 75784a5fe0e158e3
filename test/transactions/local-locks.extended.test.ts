/** Local transactions beside distributed ones on the same keys, on each real store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect as connectPostgres } from "../../src/backends/postgres/index.ts";
import { connect, json, kvParticipant, put } from "../../src/index.ts";
import { MemoryDatabase, MemoryParticipant } from "../../src/transactions/testing/memory-participant.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { ETCD_TARGETS, missingTarget } from "../support/target.ts";

const CLIENT = { timeoutMs: 120_000, sessionTtlMs: 600_000 };
const ROUNDS = 25;

for (const target of ["quorate", ...ETCD_TARGETS, "postgres"] as const) {
  const skip = target === "postgres" ? missing(POSTGRES) : missingTarget(target);
  test(`${target}: no increment is lost, and only a locked key is refused`, { skip, timeout: 600_000 }, async () => {
    await using cleanup = new AsyncDisposableStack();
    const server = await (target === "postgres" ? PostgresServer.start() : ClusterUnderTest.start({ target, size: 1 }));
    cleanup.defer(() => server.stop());
    const q = cleanup.use(
      await ("endpoints" in server
        ? connect(server.endpoints, CLIENT)
        : connectPostgres(server.connectionString, CLIENT)),
    );
    const kv = q.kv.of(json<number>());
    const log = new MemoryParticipant(new MemoryDatabase("log"), q.store.clock);
    const increment = async (keys, key = "n") => await keys.put(key, ((await keys.get(key))?.value ?? 0) + 1);
    const options = { attempts: 10_000, timeoutMs: 300_000 };
    const loops = [
      () => kv.transaction((tx) => increment(tx), options),
      () => q.transaction((tx) => Promise.all([increment(tx.on(kv)), tx.on(log).set("last", tx.name)]), options),
    ].map(async (once) => {
      for (let round = 0; round < ROUNDS; round++) await once();
    });
    await Promise.all(loops);
    assert.equal((await kv.get("n"))?.value, 2 * ROUNDS);

    const branch = await kvParticipant("other", kv).begin("quorate-1", {});
    await increment(branch.handle, "k50-locked");
    await branch.prepare({});
    for (const count of [1, 60, 127]) {
      const keys = Array.from({ length: count }, (_, at) => `k${at}`);
      await kv.transaction((tx) => Promise.all(keys.map((key) => increment(tx, key))), { attempts: 1 });
    }
    const stale = await kv.if({ key: "k0", exists: false }).then(put("k0", 0), put("k99", 0)).commit();
    assert.deepEqual([stale.succeeded, stale.results], [false, []]);
    const swap = kv.if({ key: "k50-locked", exists: false }).then(put("k50-locked", 1)).else(put("n", 0));
    await assert.rejects(swap.commit(), { code: "CONFLICT", message: /quorate-1/ });
    assert.deepEqual([(await kv.get("k0"))?.value, (await kv.get("n"))?.value], [3, 2 * ROUNDS]);

    const reader = kvParticipant("other", kv);
    for (const count of [1, 127]) {
      const read = await reader.begin("quorate-2", {});
      const keys = Array.from({ length: count }, (_, at) => `r/${at}`);
      await read.handle.range({ prefix: `r/${count === 1 ? "0" : "12"}` });
      await read.prepare({});
      const written = kv.transaction((tx) => Promise.all(keys.map((key) => increment(tx, key))), options);
      while ((await Promise.race([written, q.kv.count({ prefix: "txn/write/r/" })])) === 0) await sleep(10);
      await reader.commit("quorate-2", {});
      await written;
      assert.equal(await q.kv.count({ prefix: "txn/write/r/" }), 0);
    }
    assert.equal((await kv.get("r/0"))?.value, 2);
  });
}

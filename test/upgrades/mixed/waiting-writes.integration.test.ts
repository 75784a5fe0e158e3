/** Clients of the latest release meet the lock of a current client's waiting write. */
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { never } from "../../transactions/coordinator/three-phase-world.ts";
import { TransactionWorld } from "../../transactions/coordinator/world.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const append = (q, options) =>
  q.kv.transaction(async (tx) => tx.put("a", `${(await tx.get("a"))?.value ?? ""}+`), options);

describe(`beside clients of ${LATEST}`, { skip: missingHistory(LATEST) }, () => {
  let old;
  before(async () => {
    old = await importLatest("./core");
  });
  function startReleased(world) {
    const client = world.startProcess();
    return { ...client, q: new old.Quorate(client.store, { sessionTtlMs: 4_000 }) };
  }

  for (const locking of ["optimistic", "pessimistic"]) {
    test(`the release's ${locking} readers let a waiting write go first`, async () => {
      const world = new TransactionWorld();
      let isOpen = true;
      const loops = [];
      for (let n = 0; n < 8; n++) {
        const { q, orders } = startReleased(world);
        orders.latencyMs = 60 + 7 * n;
        const work = async (tx) => {
          await tx.on(orders).set(`${n}`, "placed");
          const keys = tx.on(q.kv, { locking });
          await (n % 2 === 0 ? keys.get("a") : keys.range({ prefix: "a" }));
        };
        const loop = async () => {
          while (isOpen) await q.transaction(work, { attempts: 100 });
        };
        loops.push(loop());
        await world.advance(37);
      }
      await world.advance(1_000);
      await world.runUntil(append(world.startProcess().q, { timeoutMs: 2_000 }));
      isOpen = false;
      await world.runUntil(Promise.all(loops));
      await world.advance(1_000);
      assert.equal(world.value("a"), "+");
      world.assertClean();
    });
  }

  test("the release lists and recovers a current reader, and its local writes ignore a crashed write's lock", async () => {
    const world = new TransactionWorld();
    const [reader, writer, released] = [world.startProcess(), world.startProcess(), startReleased(world)];
    const txn = reader.store.txn.bind(reader.store);
    const isCommit = ({ success }) =>
      success.some(({ type, request }) => type === "deleteRange" && request.key.startsWith("txn/branch/"));
    reader.store.txn = (request, call) => (isCommit(request) ? never() : txn(request, call));
    void reader.q.transaction(async (tx) => {
      await tx.on(reader.orders).set("1", "placed");
      await tx.on(reader.q.kv).range({ prefix: "a" });
      await tx.on(reader.q.kv).put("order/1", "placed");
    });
    await world.advance(500);
    reader.die();
    await world.advance(2_000);
    void append(writer.q);
    await world.advance(100);
    writer.die();
    assert.deepEqual(world.keys("txn/write/a"), ["txn/write/a"]);

    assert.equal((await world.runUntil(released.q.transactions.list())).length, 1);
    await assert.rejects(world.runUntil(append(released.q, { attempts: 1 })), { code: "CONFLICT" });
    released.q.transactions.use(released.orders);
    await world.runUntil(append(released.q));
    assert.deepEqual([world.value("a"), world.value("order/1")], ["+", "placed"]);
    assert.deepEqual(world.keys("txn/write/"), ["txn/write/a"]);
    await world.advance(5_000);
    world.assertClean();
  });
});

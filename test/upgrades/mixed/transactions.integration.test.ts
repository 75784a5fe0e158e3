/** Clients of the latest release recover transactions, and run sagas, beside current clients. */
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { setCoordinatorLogAside } from "../../../src/server/member/coordinator-log.ts";
import { saga } from "../../../src/transactions/saga/plan.ts";
import { never } from "../../transactions/coordinator/three-phase-world.ts";
import { placeOrder, TransactionWorld } from "../../transactions/coordinator/world.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

describe(`beside clients of ${LATEST}`, { skip: missingHistory(LATEST) }, () => {
  let old;
  before(async () => {
    old = await importLatest("./core");
  });

  for (const protocol of ["2pc", "3pc"]) {
    test(`submissions survive recovery by the release (${protocol})`, async () => {
      const world = new TransactionWorld();
      const [app, host] = [world.startProcess(), world.startProcess()];
      // The coordinator stops before any participant has committed.
      const txn = app.store.txn.bind(app.store);
      const isCommit = ({ success }) => success.some((op) => op.request?.key?.startsWith("txn/outbox/"));
      app.store.txn = (request, call) => (isCommit(request) ? never() : txn(request, call));
      app.orders.commit = never;
      const work = async (tx) => {
        await tx.on(app.orders).set("1", "placed");
        await tx.on(app.q.tasks.type("mail")).submit("é".repeat(50_000), { id: "1" });
      };
      void app.q.transaction(work, { protocol });
      await world.advance(1_000);
      app.die();
      assert.equal(world.keys("txn/branch/").length, 1);

      const released = new old.Quorate(host.store);
      released.transactions.use(host.orders);
      const mail = released.tasks.define("mail", (text) => text.length);
      mail.start();
      await world.advance(30_000);
      world.assertClean();
      assert.equal(world.orders.values.size, 1);

      const { q, orders } = world.startProcess();
      q.transactions.use(...(protocol === "3pc" ? [orders] : []));
      await world.advance(1_000);
      assert.equal(await world.runUntil(mail.handle("1").result()), 50_000);
    });
  }

  test("the release finishes a decision that a current version has restored", async () => {
    const world = new TransactionWorld();
    const [app, host] = [world.startProcess(), world.startProcess()];
    app.orders.commit = never;
    void placeOrder(app, 1);
    await world.advance(1_000);
    app.die();
    setCoordinatorLogAside(world.server.keyspace);

    await world.runUntil(placeOrder({ ...host, q: new old.Quorate(host.store) }, 2));
    await world.advance(30_000);
    assert.equal(world.orders.inDoubt.length, 0);
    assert.deepEqual([world.assertAtomic(1), world.assertAtomic(2)], [true, true]);
  });

  test("the release resumes a saga that was reported as stuck", async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const world = new TransactionWorld();
    const [first, second, host] = [world.startProcess(), world.startProcess(), world.startProcess()];
    await world.runUntil(first.q.sagas.define("order", saga().step("a", { run: never })).start(null, { id: "1" }));
    first.die();
    const order = second.q.sagas.define("order", saga().step("b", { run: never })).handle("1");
    await world.advance(20_000);
    assert.equal((await world.runUntil(order.status())).state, "stuck");
    new old.Quorate(host.store).sagas.define("order", old.saga().step("a", { run: () => 1 }));
    assert.deepEqual(await world.runUntil(order.result()), { a: 1 });
  });
});

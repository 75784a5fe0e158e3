/** Tests transactions and sagas as a user who has permissions only for some of their keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, kvParticipant, put } from "../../src/index.ts";
import { MemoryDatabase, MemoryParticipant } from "../../src/transactions/testing/memory-participant.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { ETCDCTL, missing, output } from "../support/programs.ts";

const PREFIXES = ["session/", "txn/", "task/allowed//", "saga/order//r/", "saga/order//l/"];

test("narrow permissions", { skip: missing(ETCDCTL), timeout: 120_000 }, async (t) => {
  await using cleanup = new AsyncDisposableStack();
  const { endpoints } = cleanup.adopt(await ClusterUnderTest.start({ size: 1, target: "quorate" }), (cluster) =>
    cluster.stop(),
  );
  const etcdctl = (command) => output("etcdctl", ["--endpoints", endpoints.join(), ...command.split(" ")]);
  for (const command of [
    "user add root:top",
    "user grant-role root root",
    "user add ann:secret",
    "role add app",
    ...PREFIXES.map((prefix) => `role grant-permission app readwrite ${prefix} --prefix`),
    "role grant-permission app read task/readable// --prefix",
    "user grant-role ann app",
    "user add bob:secret",
    "role add own",
    "role grant-permission own readwrite bob/ --prefix",
    "user grant-role bob own",
    "user add cy:secret",
    "role add branches",
    "role grant-permission branches read txn/branch/ --prefix",
    "user grant-role cy own",
    "user grant-role cy branches",
    "auth enable",
  ]) {
    await etcdctl(command);
  }
  const root = cleanup.use(await connect(endpoints, { user: { name: "root", password: "top" } }));
  const q = cleanup.use(await connect(endpoints, { user: { name: "ann", password: "secret" } }));

  await t.test("a transaction aborts if its user may not write a task that it submits", async () => {
    const orders = new MemoryParticipant(new MemoryDatabase("orders"), q.store.clock);
    const place = (type) =>
      q.transaction(async (tx) => {
        await tx.on(orders).set(type, "placed");
        return await tx.on(q.tasks.type(type)).submit(1);
      });
    for (const type of ["readable", "forbidden"]) {
      await assert.rejects(place(type), (error) => error.cause.code === "PERMISSION_DENIED");
    }
    assert.equal((await (await place("allowed")).status()).state, "waiting");
    assert.deepEqual([...orders.database.values.keys()], ["allowed"]);
  });

  await t.test("local transactions work without permission to read the locks", async () => {
    await using bob = await connect(endpoints, { user: { name: "bob", password: "secret" } });
    const write = (key) => bob.kv.transaction(async (tx) => tx.put(key, "1"));
    await assert.rejects(write("other"), { code: "PERMISSION_DENIED" });
    await write("bob/a");
    assert.ok((await bob.kv.if({ key: "bob/a", exists: true }).then(put("bob/b", "2")).commit()).succeeded);
  });

  await t.test("a role that may read only the branches respects their locks", async () => {
    await using cy = await connect(endpoints, { user: { name: "cy", password: "secret" } });
    const write = (key) => cy.kv.transaction(async (tx) => tx.put(key, "1"), { attempts: 3 });
    const participant = kvParticipant("other", root.kv);
    const branch = await participant.begin("quorate-1", {});
    const { handle } = branch;
    await Promise.all([handle.put("bob/written", "0"), handle.get("bob/read"), handle.range({ prefix: "bob/range/" })]);
    await branch.prepare({});
    for (const key of ["bob/written", "bob/read", "bob/range/new"])
      await assert.rejects(write(key), { code: "CONFLICT", message: /quorate-1/ });
    await write("bob/free");
    await participant.abort("quorate-1", {});
    await write("bob/written");
  });

  await t.test("a saga can be read and cancelled without permission to read the running definitions", async () => {
    const { id } = await root.sagas.type("order").start(null);
    // Longer than the time after which a saga without an owner is checked for a definition.
    await sleep(3_100);
    const type = q.sagas.type("order");
    assert.equal((await type.handle(id).status()).state, "running");
    assert.equal((await Array.fromAsync(type.operations.list())).length, 1);
    assert.equal(await type.handle(id).cancel(), true);
  });
});

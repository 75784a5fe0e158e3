/** Repeated calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { mockStep, mockTask, testCluster } from "../../src/testkit/index.ts";
import { DAY, defineWallets, HOUR, scripted, setUp } from "./world.ts";

test("a repetition gets the first result from any client, also if the method would now throw", async () => {
  const { run, connect } = setUp();
  const [a, b] = [defineWallets(connect().q), defineWallets(connect().q)];
  await run(a.get("ada").set(10));
  const withdraw = (wallets) => wallets.get("ada", { callId: "w/1" }).withdraw(8);
  assert.deepEqual(await run(Promise.all([withdraw(a), withdraw(a), withdraw(b)])), [2, 2, 2]);
  await run(a.get("ada").set(3));
  await run(a.get("ada").set(4));
  // The other call writes, so only the comparison of the ID can show that the cached record's throw is wrong.
  assert.deepEqual(await run(Promise.all([withdraw(a), a.get("ada").deposit(1)])), [2, 5]);
  assert.equal(await run(withdraw(a)), 2);
  assert.equal(await run(a.get("bob", { callId: "w/1" }).deposit(1)), 1);
});

test("an ID names one call, whatever the order of its fields", async () => {
  const { run, connect, refusal } = setUp();
  const type = connect().q.entities.define("t", {
    initial: () => 0,
    methods: { add: (entity) => ++entity.state, other: (entity) => ++entity.state },
  });
  const entity = type.get("k", { callId: "1" });
  assert.equal(await run(entity.add({ a: 1, b: [new Map([[1, { c: 1, d: 2 }]])] })), 1);
  assert.equal(await run(entity.add({ b: [new Map([[1, { d: 2, c: 1 }]])], a: 1 }, undefined)), 1);
  await refusal(entity.add({ a: 2 }), "MISMATCH", /"k" of "t": add\(\): its callId belongs to a call with another/);
  await refusal(entity.other({ a: 1, b: [new Map([[1, { c: 1, d: 2 }]])] }), "MISMATCH");
});

test("a throw stores no ID, delete() keeps the IDs, and erase() and keepCallIdsMs end them", async () => {
  const { world, run, connect, keys } = setUp();
  const { q } = connect();
  const wallets = defineWallets(q, { keepCallIdsMs: 10_000 });
  const withdraw = () => wallets.get("ada", { callId: "1" }).withdraw(5);
  await assert.rejects(run(withdraw()), RangeError);
  await run(wallets.get("ada").set(7));
  assert.equal(await run(withdraw()), 2);
  await run(wallets.get("ada").close());
  await world.advance(9_000);
  assert.equal(await run(withdraw()), 2);
  await world.advance(20_000);
  assert.deepEqual(await keys(q, "entity/wallet//call/"), []);
  for (const key of ["ada", "ada/2"]) await run(wallets.get(key, { callId: "2" }).set(7));
  await run(wallets.erase("ada"));
  assert.deepEqual(await keys(q, "entity/wallet//call/"), ["entity/wallet//call/ada%2F2/2"]);
});

test("a task's ID is kept for as long as the task can be retried, and is then deleted", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const wallets = defineWallets(q);
  let isDown = true;
  const order = q.tasks.define(
    "order",
    async (key, task) => {
      await wallets.get(key, { callId: task }).deposit(1);
      await task.step("charge", async (step) => {
        await wallets.get(key, { callId: step }).deposit(10);
        if (isDown && key === "ada") throw new Error("the mail server is down");
      });
      await task.step("charge", (step) => wallets.get(key, { callId: step }).deposit(100));
    },
    { attempts: 1, keepMsByState: { failed: 60 * DAY } },
  );
  order.start().on("failed", () => undefined);
  const idsOf = async (key) =>
    (await Array.fromAsync(q.kv.range({ prefix: `entity/wallet//task-call/${key}/` }))).length;
  const keepBusy = async (days) => {
    for (let day = 0; day < days; day++) {
      await cluster.advance(DAY + HOUR);
      await order.run("other");
    }
  };
  const failed = await order.submit("ada");
  await order.run("bob");
  await keepBusy(3);
  assert.deepEqual([await idsOf("ada"), await idsOf("bob")], [2, 0]);
  await cluster.advance(40 * DAY);
  await keepBusy(1);
  isDown = false;
  await failed.retry();
  await failed.result();
  assert.deepEqual(await wallets.read("ada"), { cents: 111 });
  await order.run("ada");
  assert.deepEqual(await wallets.read("ada"), { cents: 222 });
});

test("the ID of a task in another store outlasts its failures, and no sweep deletes it", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const { run, connect, world } = setUp();
  const elsewhere = connect().q;
  const wallets = defineWallets(q);
  const contexts = [];
  const order = elsewhere.tasks.define("order", (_, task) => void contexts.push(task), { keepMs: 5 * DAY });
  order.start();
  await run(order.run(1));
  await world.advance(0);
  wallets.start();
  for (let round = 0; round < 3; round++) {
    assert.equal(await wallets.get("ada", { callId: contexts[0] }).deposit(1), 1);
    await cluster.advance(5 * DAY);
  }
  await cluster.advance(5 * DAY);
  assert.equal(await wallets.get("ada", { callId: contexts[0] }).deposit(1), 2);
});

test("each continuation and each task of a batch has its own ID", async () => {
  const { run, connect } = setUp();
  const { q } = connect();
  const ada = (callId) => defineWallets(q).get("ada", { callId });
  const loop = q.tasks.define("loop", async (left, task) => {
    await ada(task).deposit(1);
    await ada(task).deposit(1);
    if (left > 0) return await task.continueWith(left - 1);
  });
  loop.start();
  await run(loop.run(2));
  const items = q.tasks.type("item");
  items.workBatch(
    async (tasks) => {
      await Promise.all([...tasks, ...tasks].map((task) => ada(task).deposit(10)));
    },
    { size: 2 },
  );
  await run(Promise.all([items.run(1), items.run(2)]));
  assert.equal(await run(ada().balance()), 23);
});

test("a mock serves as an ID, and anything else is refused", async () => {
  const { run, connect } = setUp();
  const { q } = connect();
  const wallets = defineWallets(q);
  for (const callId of [mockTask(), mockTask(), mockStep(), mockStep({ key: "other" })])
    await run(wallets.get("ada", { callId }).deposit(1));
  assert.deepEqual(await run(wallets.read("ada")), { cents: 3 });
  for (const callId of ["", 7, { id: "1" }]) assert.throws(() => scripted(q).type.get("k", { callId }), /callId/);
});

for (const place of ["the same", "another"]) {
  test(`a call whose ID is a task of ${place} client keeps its place among the calls of its key`, async () => {
    const { run, connect } = setUp();
    const { q } = connect();
    const wallets = defineWallets(place === "another" ? connect().q : q);
    const order = q.tasks.define("order", (_, task) =>
      Promise.all([wallets.get("ada", { callId: task }).deposit(10), wallets.get("ada").balance()]),
    );
    order.start();
    assert.deepEqual(await run(order.run(null)), [10, 10]);
  });
}

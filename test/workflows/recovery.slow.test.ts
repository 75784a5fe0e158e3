import assert from "node:assert/strict";
import { test } from "node:test";
import { putRequest } from "../../src/client/kv/requests.ts";
import { NonRetryableError } from "../../src/core.ts";
import { addClient } from "../jobs/program.ts";
import { setUp } from "./fixture.ts";
import { killAtWrite, onWrite, puts, setFull, storedUnder } from "./store-faults.ts";

/** Loses the response to write number `at` of a store. Returns a function that tells whether there was such a write. */
function loseResponse(store, at, outcome) {
  onWrite(store, () => {
    if (at-- === 0) store.faults.nextWrites(outcome);
  });
  return () => at < 0;
}

const OUTCOMES = ["lost", "applied", { lateMs: 30 }];

/** A task that has failed after more steps than one transaction can restore. */
async function setUpFailed(options = {}, count = 110) {
  const f = setUp();
  const state = { isBroken: true, runs: 0, finishes: 0 };
  const handler = async (_, { step, receive }) => {
    await Promise.all(Array.from({ length: count }, (_, n) => step(`s${n}`, () => ++state.runs)));
    await step("last", () => null);
    if (state.isBroken) throw new NonRetryableError("broken");
    return await receive("m");
  };
  const type = f.q.tasks.define("job", handler, options);
  const task = await f.run(type.submit(null, { id: "a" }));
  await f.run(task.send("m", "kept"));
  const worker = type.start();
  await assert.rejects(f.run(task.result()), /broken/);
  state.isBroken = false;
  const handleOf = (client) => client.q.tasks.type("job").handle("a");
  return { ...f, state, type, task, worker, handleOf };
}

/** A suspended task with two suspended children. */
async function setUpTree() {
  const f = setUp();
  const tree = f.q.tasks.define("tree", (isLeaf, { call, receive }) =>
    isLeaf ? receive("m") : Promise.all([0, 1].map(() => call("leaf", tree, true))),
  );
  tree.start();
  const task = await f.run(tree.submit(false, { id: "a" }));
  await f.world.advance(500);
  const client = addClient(f.world);
  return { ...f, tree, task, client, handle: client.q.tasks.type("tree").handle("a") };
}

test("a lost response at any write of a worker neither repeats a step nor loses or doubles a message or child", async () => {
  for (const outcome of OUTCOMES) {
    for (let at = 0, hasLost = () => true; hasLost(); at++) {
      const { world, q, run, assertClean } = setUp();
      const task = await run(q.tasks.type("job").submit(false));
      await run(task.send("m", "message"));
      const worker = addClient(world);
      hasLost = loseResponse(worker.store, at, outcome);
      let runs = 0;
      const type = worker.q.tasks.define("job", async (isChild, { step, sleep, receive, call }) => {
        if (isChild) return "child";
        await step("s", () => ++runs);
        await sleep("pause", 100);
        return [await receive("m"), await call("c", type, true)];
      });
      type.start();
      assert.deepEqual([await run(task.result()), runs], [["message", "child"], 1]);
      await assertClean("job");
      assert.equal((await run(type.counts())).done, 2);
    }
  }
});

test("retry() resolves a lost response at any of its writes", async () => {
  for (const outcome of OUTCOMES) {
    for (let at = 0, hasLost = () => true; hasLost(); at++) {
      const { world, run, assertClean, state, task, handleOf } = await setUpFailed({}, 3);
      const client = addClient(world);
      hasLost = loseResponse(client.store, at, outcome);
      assert.equal(await run(handleOf(client).retry()), true);
      assert.deepEqual([await run(task.result()), state.runs], ["kept", 3]);
      await assertClean("job");
    }
  }
});

test("a retry that stops at any write leaves the task failed, with its steps for the next retry", async () => {
  for (let at = 0; at < 4; at++) {
    const { world, run, assertClean, state, task, handleOf } = await setUpFailed();
    const client = addClient(world);
    assert.equal(await run(Promise.race([killAtWrite(client, at), handleOf(client).retry({ from: "s0" })])), "killed");
    assert.equal((await run(task.status())).state, "failed");
    assert.equal(await run(task.retry()), true);
    assert.deepEqual([await run(task.result()), state.runs], ["kept", 110]);
    await assertClean("job");
  }
});

test("a worker deletes what an abandoned retry has written", async () => {
  const { world, run, assertClean, task, handleOf } = await setUpFailed();
  const client = addClient(world);
  await run(Promise.race([killAtWrite(client, 2), handleOf(client).retry()]));
  await world.advance(10_000);
  assert.equal(storedUnder(world, "task/job//steps/").length, 100);
  await world.advance(300_000);
  await assertClean("job");
  assert.equal((await run(task.status({ details: true }))).steps.length, 111);
});

for (const froms of [Array(4).fill(undefined), [undefined, "s1", "s2", "s3"]]) {
  test(`one of concurrent retries succeeds, and the others return after it: ${JSON.stringify(froms)}`, async () => {
    const { world, run, assertClean, state, task, handleOf } = await setUpFailed();
    const retry = async (from, at) => {
      const client = addClient(world);
      await client.sleep(at);
      const isRetried = await handleOf(client).retry({ from });
      assert.notEqual((await task.status()).state, "failed");
      return isRetried;
    };
    const retried = await run(Promise.all(froms.map(retry)));
    assert.equal(retried.filter(Boolean).length, 1);
    assert.equal(await run(task.result()), "kept");
    assert.equal(state.runs, froms[retried.indexOf(true)] === undefined ? 110 : 111);
    await assertClean("job");
  });
}

test("a retry that finds the queue or the store full can be repeated", async () => {
  const { world, run, assertClean, state, type, task } = await setUpFailed({ maxLength: 1 }, 3);
  const other = await run(type.submit(null, { delayMs: 60_000 }));
  await assert.rejects(run(task.retry()), { code: "QUEUE_FULL" });
  await run(other.cancel());
  setFull(world, true);
  await assert.rejects(run(task.retry()), { code: "NO_SPACE" });
  setFull(world, false);
  assert.equal(await run(type.retryFailed()), 1);
  assert.deepEqual([await run(task.result()), state.runs], ["kept", 3]);
  await assertClean("job");
});

test("a worker completes a cancellation whose client stops after its first write", async () => {
  for (let at = 1; at < 4; at++) {
    const { run, assertClean, tree, task, client, handle } = await setUpTree();
    assert.equal(await run(Promise.race([killAtWrite(client, at), handle.cancel()])), "killed");
    await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
    assert.equal((await run(tree.counts())).cancelled, 3);
    await assertClean("tree");
  }
});

test("a cancellation with a lost response at any write can be repeated", async () => {
  for (const outcome of OUTCOMES) {
    for (let at = 0; at < 4; at++) {
      const { run, assertClean, tree, client, handle } = await setUpTree();
      loseResponse(client.store, at, outcome);
      await assert.rejects(run(handle.cancel()), { code: "OUTCOME_UNKNOWN" });
      await run(handle.cancel());
      assert.equal((await run(tree.counts())).cancelled, 3);
      await assertClean("tree");
    }
  }
});

test("a cancellation that times out after its request is stored reports an unknown outcome", async () => {
  const { run, task, client, handle } = await setUpTree();
  onWrite(client.store, () => void client.store.clock.after(0.1, () => client.store.faults.refuse(60_000)));
  await assert.rejects(run(handle.cancel({ timeoutMs: 1_000 })), { code: "OUTCOME_UNKNOWN" });
  await assert.rejects(run(task.result()), { code: "TASK_CANCELLED" });
});

test("two clients that cancel a task while a message arrives leave a readable timeline", async () => {
  const { world, q, run } = setUp();
  const type = q.tasks.define("job", async (_, { step, receive }) => {
    await Promise.all(Array.from({ length: 12 }, () => step("s", () => "x".repeat(4_000))));
    await receive("never");
  });
  const worker = type.start();
  const task = await run(type.submit(null));
  await world.advance(500);
  await run(worker.drain());
  const [first, second] = [addClient(world), addClient(world)];
  const cancel = (client) => client.q.tasks.type("job").handle(task.id).cancel();
  const isFinal = (writes) => puts(writes, /\/\/n\/cancelled\//);
  const { promise: hasArchived, resolve } = Promise.withResolvers();
  onWrite(second.store, (writes) => (isFinal(writes) ? (resolve(), second.sleep(100)) : undefined));
  onWrite(first.store, (writes) =>
    isFinal(writes)
      ? task.send("m", undefined, { id: "€".repeat(512) }).then(() => Promise.race([cancel(second), hasArchived]))
      : undefined,
  );
  await run(cancel(first));
  const { steps } = await run(task.status({ details: true }));
  assert.deepEqual(
    steps.map(({ state }) => state),
    [...Array(12).fill("done"), "abandoned"],
  );
});

for (const damage of ["garbage", "{}\n1"]) {
  test(`a step stored as ${JSON.stringify(damage)} fails only its task, which can be inspected or cancelled`, async () => {
    const { world, q, run, assertClean } = setUp();
    let runs = 0;
    const type = q.tasks.define("job", async (_, { step, receive }) => [
      await step("s", () => ++runs),
      await receive("m"),
    ]);
    type.start();
    const [resumed, cancelled, intact] = await run(type.submitAll(["a1", "a2", "b"].map((id) => ({ id, input: 0 }))));
    await world.advance(500);
    for (const { key } of storedUnder(world, "task/job//steps/a")) {
      if (key.includes(":step:")) await run(q.kv.put(key, damage));
    }
    assert.equal(await run(cancelled.cancel()), true);
    for (const task of [resumed, intact]) await run(task.send("m", 1));
    await assert.rejects(run(resumed.result()), /could not be started.*:step:s:1/);
    await run(intact.result());
    assert.equal(runs, 3);
    for (const task of [resumed, cancelled]) assert.equal((await run(task.status({ details: true }))).steps.length, 1);
    await assert.rejects(run(resumed.retry()), { code: "MALFORMED" });
    assert.equal(await run(resumed.remove()), true);
    await assertClean("job");
  });
}

test("a damaged outcome of a child fails its parent, and the worker continues", async () => {
  const { q, run, tree, task } = await setUpTree();
  const [{ child }] = (await run(task.status())).waitingFor;
  const encoded = encodeURIComponent(child.id);
  await run(q.kv.put(`task/tree//steps/a/in/c/${encoded}`, "garbage\n"));
  await run(q.kv.put(`task/tree//g/w/a/c/${encoded}`, ""));
  await assert.rejects(run(task.result()), { code: "TASK_FAILED", message: /in\/c\// });
  await run(tree.handle(child.id).send("m", 1));
  assert.equal(await run(tree.handle(child.id).result()), 1);
});

test("tasks continue from a copy of their keys that has other revisions", async () => {
  const original = await setUpTree();
  const [leaf] = (await original.run(original.task.status())).waitingFor;
  original.world.server.compact();
  await original.run(original.tree.pause());
  await original.run(original.tree.handle(leaf.child.id).send("m", "before"));
  const { world, q, run, assertClean } = setUp();
  for (const { key, value, lease } of storedUnder(original.world, "task/").toReversed()) {
    if (lease === 0n) world.server.execute({ type: "put", request: putRequest(key, value) });
  }
  const tree = q.tasks.define("tree", (isLeaf, { call, receive }) =>
    isLeaf ? receive("m") : Promise.all([0, 1].map(() => call("leaf", tree, true))),
  );
  tree.start();
  await run(tree.resume());
  await world.advance(2_000);
  const [other] = (await run(tree.handle("a").status())).waitingFor;
  await run(tree.handle(other.child.id).send("m", "after"));
  assert.deepEqual(await run(tree.handle("a").result()), ["before", "after"]);
  await assertClean("tree");
});

test("a sleep that a worker with a fast clock has ended is not suspended again by one with a slow clock", async () => {
  const { world, q, run, assertClean } = setUp();
  let runs = 0;
  const handler = (_, task) => (runs++, task.sleep("s", 10_000));
  const [slow, fast] = [addClient(world), addClient(world)];
  fast.rate.wallShiftMs = 60_000;
  slow.q.tasks.type("job").work(handler);
  const tasks = await run(q.tasks.type("job").submitAll(Array.from({ length: 20 }, () => ({ input: null }))));
  await world.advance(1_000);
  fast.q.tasks.type("job").work(handler);
  await run(Promise.all(tasks.map((task) => task.result())));
  assert.equal(runs, 40);
  await assertClean("job");
});

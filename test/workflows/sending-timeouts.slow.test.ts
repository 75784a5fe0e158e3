/** The messages of `tx.send` against timeouts and failed workflows, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { NonRetryableError } from "../../src/work/handlers/non-retryable.ts";
import { MAX_MAILBOX_BYTES } from "../../src/work/tasks/format/steps/step-format.ts";
import { MINUTE, setUp, warningsIn } from "./sending-fixture.ts";

const HOUR = 60 * MINUTE;
const textOf = (request) => JSON.stringify(request, (_, value) => (typeof value === "bigint" ? 0 : value));

/** Each returns the message, or null if its minute is over. */
const WAITS = {
  "a timeout": (_, task) => task.receive("m", { timeoutMs: MINUTE }),
  "Promise.race": (_, task) => Promise.race([task.sleep("limit", MINUTE).then(() => null), task.receive("m")]),
  "a race of two names": async (_, task) => {
    const members = [task.receive("other"), task.receive("m"), task.sleep("limit", MINUTE)];
    return (await task.race(members)) ?? null;
  },
};
const timeout = WAITS["a timeout"];

/** Leaves the workflow "o" suspended, without a worker. */
async function suspended(handler, seed = 1) {
  const fixture = setUp(seed);
  const { world, run, orders, startWorker } = fixture;
  const worker = startWorker(undefined, handler);
  const order = await run(orders.submit(null, { id: "o" }));
  await world.advance(1_000);
  await run(worker.drain());
  const stateOf = async (handle = order) => (await run(handle.status())).state;
  return { ...fixture, order, stateOf, start: () => startWorker(undefined, handler) };
}

for (const [name, handler] of Object.entries(WAITS)) {
  test(`${name}: a message in time wins without a worker, also behind others and after late direct ones`, async (t) => {
    warningsIn(t);
    for (const seed of [1, 2, 3]) {
      const { world, run, order, send, start } = await suspended(handler, seed);
      for (let at = 0; at < 20 * (seed - 1); at++) await send("o", at, { name: "filler" });
      await send("o", "in time");
      await world.advance(2 * HOUR);
      if (seed > 1) for (const each of ["other", "m"]) await run(order.send(each, "late"));
      start();
      assert.equal(await run(order.result()), "in time");
    }
  });

  test(`${name}: a late message loses, and nothing waits for its delivery`, async (t) => {
    warningsIn(t);
    for (const isPaused of [false, true]) {
      const { world, run, order, sendings, send, start, stateOf } = await suspended(handler);
      if (isPaused) await run(sendings.pause());
      await world.advance(MINUTE);
      await send("o", "late");
      start();
      await world.advance(5_000);
      assert.equal(await stateOf(), "done");
      assert.equal(await run(order.result()), null);
    }
  });
}

test("a large message is in time too", async () => {
  const { world, run, order, sendings, send, start } = await suspended(timeout);
  const large = '"'.repeat(131_000);
  await run(sendings.pause());
  await send("o", large);
  start();
  await world.advance(MINUTE + 10_000);
  await run(sendings.resume());
  assert.equal(await run(order.result()), large);
});

test("a timeout does not wait for another name, another workflow or a cancelled delivery", async () => {
  const { world, run, sendings, send, start, stateOf } = await suspended(timeout);
  await run(sendings.pause());
  await send("o", 1, { name: "other" });
  await send("another", 1);
  await run((await send("o", 1)).cancel());
  start();
  await world.advance(MINUTE + 1_000);
  assert.equal(await stateOf(), "done");
});

test("a timeout does not wait for a delivery that meets a full mailbox, or is behind one", async (t) => {
  warningsIn(t);
  const { world, run, order, send, start, stateOf } = await suspended(timeout);
  const large = "x".repeat(250_000);
  for (let at = 0; at < Math.floor(MAX_MAILBOX_BYTES / (large.length + 2)); at++)
    await run(order.send("filler", large));
  await send("o", large, { name: "filler" });
  await send("o", "small");
  start();
  await world.advance(MINUTE + 1_000);
  assert.equal(await stateOf(), "done");
});

test("a stuck delivery holds a timeout for an hour of workers' time, with warnings", async (t) => {
  const warnings = warningsIn(t);
  const { world, run, order, sendings, send, start, stateOf } = await suspended(timeout);
  await run(sendings.pause());
  const sending = await send("o", 1);
  const worker = start();
  await world.advance(MINUTE + 30_000);
  assert.deepEqual(warnings(), []);
  await world.advance(2 * MINUTE);
  assert.match(warnings().join(), new RegExp(`task o is due, but waits .* "m" of tx.send .*${sending.id}`));
  await run(worker.drain());
  await world.advance(5 * HOUR);
  start();
  await world.advance(55 * MINUTE);
  assert.notEqual(await stateOf(), "done");
  await world.advance(5 * MINUTE);
  assert.equal(await stateOf(), "done");
  assert.equal(await run(order.result()), null);
  assert.match(warnings().at(-1), /has waited an hour, and now ends without the message "m"/);
});

test("a plain sleep neither waits for a delivery nor looks for one, and nor does a type without tx.send", async () => {
  for (const isSleep of [true, false]) {
    const { world, run, orders, sendings, send, newClient } = setUp();
    const { store } = newClient();
    const order = await run(orders.submit(null, { id: "o" }));
    if (isSleep) await run(sendings.pause()).then(() => send("o", 1));
    new Quorate(store).tasks.type("order").work(isSleep ? (_, task) => task.sleep("nap", MINUTE) : timeout);
    await world.advance(MINUTE - 1_000);
    const [txn, requests] = [store.txn.bind(store), []];
    store.txn = (request, options) => {
      requests.push(textOf(request));
      return txn(request, options);
    };
    await world.advance(2_000);
    assert.equal((await run(order.status())).state, "done");
    assert.notDeepEqual(requests, []);
    assert.doesNotMatch(requests.join(), /tx\.send\/\/(g\/l|v)\/|via-sql/);
  }
});

/** Leaves the workflow "o" failed. After a retry, it takes the messages that `options` lets it wait for. */
async function failed(options, typeOptions) {
  const fixture = setUp(1, typeOptions);
  const { world, run, orders, newClient } = fixture;
  const { store } = newClient();
  let isDown = true;
  const worker = new Quorate(store).tasks.type("order", typeOptions).work(async (_, task) => {
    await task.step("mail", () => {
      if (isDown) throw new NonRetryableError("down");
    });
    return [await task.receive("m", options), await task.receive("m", options)];
  });
  worker.on("failed", () => undefined);
  const order = await run(orders.submit(null, { id: "o" }));
  await world.advance(1_000);
  assert.equal((await run(order.status())).state, "failed");
  // On PostgreSQL, every client looks for waiting deliveries.
  order.typeContext.state.hasSendingMarker = true;
  isDown = false;
  return { ...fixture, order, store };
}

test("messages wait for a failed workflow at growing intervals, and its retry makes them due", async (t) => {
  const warnings = warningsIn(t);
  const { world, run, order, send } = await failed();
  const [first] = [await send("o", 1), await send("o", 2)];
  await world.advance(6 * HOUR);
  const dueAt = async () => (await run(first.status({ details: true }))).dueAt;
  const earlier = await dueAt();
  await world.advance(HOUR);
  assert.equal(Math.round(((await dueAt()) - earlier) / MINUTE), 60);
  assert.equal(warnings().length, 1);
  assert.match(warnings()[0], /"m" waits for the task "o" of type "order", which has failed: retry or remove/);
  await run(order.retry());
  await world.advance(2_000);
  assert.deepEqual((await run(order.status())).result, [1, 2]);
});

test("a retry between the delivery's check and its snooze still makes it due", async (t) => {
  warningsIn(t);
  const { world, run, order, send, store } = await failed();
  await send("o", 1);
  await send("o", 2);
  await world.advance(10 * MINUTE);
  const [txn, snoozing] = [store.txn.bind(store), Promise.withResolvers()];
  store.txn = async (request, options) => {
    if (/"put","request":\{"key":"task\/order\/tx\.send\/\/d\//.test(textOf(request))) {
      snoozing.resolve();
      await new Promise((resolve) => store.clock.after(500, resolve));
    }
    return await txn(request, options);
  };
  await run(snoozing.promise);
  await run(order.retry());
  await world.advance(5_000);
  assert.deepEqual((await run(order.status())).result, [1, 2]);
});

test("the retried workflow cannot time out, even if the retry has not made the delivery due", async (t) => {
  warningsIn(t);
  const { world, run, orders, order, send, newClient } = await failed({ timeoutMs: 0 });
  await send("o", 1);
  await send("o", 2);
  await world.advance(HOUR);
  // This client has no inbox and no worker, so it retries as release 0.11 does.
  await run(new Quorate(newClient().store).tasks.type(orders.name).handle("o").retry());
  await world.advance(2_000);
  assert.deepEqual((await run(order.status())).result, [1, 2]);
});

test("a waiting message is deleted with its failed workflow", async (t) => {
  warningsIn(t);
  const { world, run, order, send } = await failed();
  const sending = await send("o", 1);
  await world.advance(5 * HOUR);
  await run(order.remove());
  await assert.rejects(run(sending.status()), { code: "TASK_UNKNOWN" });
});

const ENDINGS = {
  "is removed after a minute": [MINUTE, ({ run, order }) => run(order.remove())],
  "is removed after hours": [5 * HOUR, ({ run, order }) => run(order.remove())],
  "has expired": [MINUTE, ({ world }) => world.advance(HOUR / 2), { keepMs: 20 * MINUTE }],
};

for (const [name, [waitMs, end, typeOptions]] of Object.entries(ENDINGS)) {
  test(`the messages for a failed workflow that ${name} do not reach a new one with its ID`, async (t) => {
    warningsIn(t);
    t.mock.method(console, "error", () => undefined);
    const fixture = await failed(undefined, typeOptions);
    const { world, run, orders, send } = fixture;
    const stale = [];
    for (let n = 0; n < 20; n++) stale.push(await send("o", `stale ${n}`));
    await world.advance(waitMs);
    await end(fixture);
    const next = await run(orders.submit(null, { id: "o" }));
    assert.equal(next.duplicate, false);
    await send("o", "new");
    const isKept = name === "has expired";
    const error = isKept ? /failed task "o" .* was removed or has expired/ : { code: "TASK_UNKNOWN" };
    for (const each of stale) await assert.rejects(run(each.result()), error);
    await (isKept ? run(stale[7].retry()) : send("o", "second"));
    assert.deepEqual(await run(next.result()), ["new", isKept ? "stale 7" : "second"]);
  });
}

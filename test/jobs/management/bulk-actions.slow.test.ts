/** What bulk retries and cancellations select, in which order, and at what cost. On the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError } from "../../../src/core.ts";
import { addClient, countKeysRead, type TestClient } from "../program.ts";
import { fromDashboard } from "./shown-selection.ts";

const labels = { tenant: "acme" };
const HOUR = 3_600_000;
const never = ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject));
const many = (length, optionsOf) => Array.from({ length }, (_, input) => ({ input, ...optionsOf(input) }));
const statesOf = (handles) => Promise.all(handles.map(async (handle) => (await handle.status()).state));

function scenario(name: string, body: (client: TestClient, operator: TestClient) => Promise<void>): void {
  test(name, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world), addClient(world)));
  });
}

/** Starts types whose tasks fail until `repair`, and then log their inputs. */
function broken({ q }: TestClient, names, options = {}, hasSteps = (_input) => false) {
  const state = { ran: [], isBroken: true, repair: () => void (state.isBroken = false) };
  const handler = async (input, task) => {
    if (hasSteps(input)) await task.step("first", () => null);
    if (state.isBroken) throw new NonRetryableError("broken");
    state.ran.push(input);
  };
  const types = names.map((name) => q.tasks.define(name, handler, options));
  for (const type of types) type.start({ concurrency: 50 }).on("failed", () => undefined);
  return { types, ran: state.ran, repair: state.repair };
}

/** Starts an order, and returns 60 ms after it has submitted its child. */
async function startOrder({ q, sleep }: TestClient, body) {
  const [refunds, shipment] = [[], q.tasks.type("shipment")];
  const order = q.tasks.define("order", async (_, task) => {
    task.onCancel("refund", () => void refunds.push(task.id));
    await task.step("charge", () => null);
    await body(task, shipment);
  });
  order.start();
  const handle = await order.submit(null, { labels });
  while ((await shipment.count()) === 0) await sleep(5);
  await sleep(60);
  assert.equal((await handle.status()).state, "running");
  return { order, handle, refunds };
}

scenario("cancelAll() takes a workflow in its short wait for one child", async (client) => {
  const { order, handle, refunds } = await startOrder(client, (task, shipment) => task.call("ship", shipment, 1));
  assert.equal(await order.cancelAll(), 1);
  await assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
  assert.equal(refunds.length, 1);
});

for (const [name, beside] of Object.entries({
  "another call": (task, shipment) => task.call("wrap", shipment, 2),
  "a running step": (task) => task.step("pack", never),
})) {
  scenario(`cancelAll() takes the running parent of a selected child, beside ${name}`, async (client) => {
    const { order, handle, refunds } = await startOrder(client, (task, shipment) =>
      Promise.all([task.call("ship", shipment, 1), beside(task, shipment)]),
    );
    assert.equal(await order.cancelAll(), 0);
    assert.equal(await client.q.tasks.cancelAll({ labels }), 1);
    await assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
    assert.equal(refunds.length, 1);
  });
}

scenario("cancelAll() leaves a working parent whose spawned child it cancels", async (client) => {
  const { handle } = await startOrder(client, async (task, shipment) => {
    await task.spawn("remind", shipment, 1);
    await task.step("pack", () => client.sleep(2_000));
  });
  assert.equal(await client.q.tasks.cancelAll({ labels }), 1);
  await handle.result();
});

scenario("cancelAll() leaves a parent whose spawn has a child, but no result yet", async (client, operator) => {
  const [txn, cancelled] = [client.store.txn.bind(client.store), Promise.withResolvers<void>()];
  client.store.txn = async (request, options) => {
    if (inspect(request, { depth: null }).includes('"name":"spawn: remind"')) await cancelled.promise;
    return await txn(request, options);
  };
  const { handle } = await startOrder(client, (task, shipment) => task.spawn("remind", shipment, 1));
  assert.equal(await operator.q.tasks.cancelAll({ labels }), 1);
  cancelled.resolve();
  await handle.result();
});

scenario("cancelAll() takes a working parent whose open call has the name of a spawn", async (client) => {
  const { handle, refunds } = await startOrder(client, async (task, shipment) => {
    await task.spawn("ship", shipment, 1);
    await Promise.all([task.call("ship", shipment, 2), task.step("pack", never)]);
  });
  await client.q.tasks.cancelAll({ labels });
  await assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
  assert.equal(refunds.length, 1);
});

for (const [raceName, race] of Object.entries({
  "task.race": (task, members) => task.race(members),
  "Promise.race": (_, members) => Promise.race(members),
})) {
  for (const [where, work] of Object.entries({
    "in a step": (task, sleep) => task.step("pack", () => sleep(5_000)),
    "outside steps": (_, sleep) => sleep(5_000),
  })) {
    // The longer sleep suspends the task.
    for (const ms of [10, 1_000]) {
      scenario(
        `cancelAll() leaves a parent that works ${where} after a sleep of ${ms} ms won ${raceName}`,
        async (client) => {
          const { handle } = await startOrder(client, async (task, shipment) => {
            await task.spawn("remind", shipment, 0);
            const calls = Array.from({ length: 40 }, (_, input) => task.call("ship", shipment, input));
            await race(task, [...calls, task.sleep("limit", ms)]);
            await work(task, client.sleep);
          });
          await client.sleep(2_000);
          assert.equal(await client.q.tasks.cancelAll({ labels }), 41);
          await handle.result();
        },
      );
    }
  }
}

for (const [name, wait] of Object.entries({
  "a later call": (task, shipment) => task.call("wrap", shipment, 2),
  "the loser": (_task, _, loser) => loser,
  "the loser, after a step": (task, _, loser) => task.step("apologize", () => null).then(() => loser),
  "the loser, in another race": (task, _, loser) => task.race([loser, task.sleep("second limit", HOUR)]),
})) {
  scenario(`cancelAll() takes a parent whose call has lost a race, if it waits for ${name}`, async (client) => {
    const { handle, refunds } = await startOrder(client, async (task, shipment) => {
      const loser = task.call("ship", shipment, 1);
      await task.race([loser, task.sleep("limit", 10)]);
      await wait(task, shipment, loser);
    });
    assert.equal(await client.q.tasks.cancelAll({ labels }), 1);
    await assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
    assert.equal(refunds.length, 1);
  });
}

scenario("cancelAll() leaves a workflow that works outside steps after its child has ended", async (client) => {
  const { order, handle } = await startOrder(client, async (task, shipment) => {
    await task.call("ship", shipment, 1);
    await client.sleep(5_000);
  });
  client.q.tasks.type("shipment").work(() => null);
  await client.sleep(2_000);
  assert.equal(await order.cancelAll(), 0);
  await handle.result();
});

for (const filter of [{}, { labels }]) {
  scenario(`cancelAll(${JSON.stringify(filter)}) with a limit examines the newest dependants`, async ({ q }) => {
    const [mail, first] = [q.tasks.type("mail"), await q.tasks.type("prepare").submit(null)];
    const handles = await mail.submitAll(many(600, () => ({ after: [first], labels })));
    let examined = 0;
    assert.equal(
      await mail.cancelAll({ ...filter, limit: 5, onProgress: (totals) => (examined = totals.examined) }),
      5,
    );
    assert.ok(examined <= 200, `examined ${examined}`);
    assert.deepEqual(new Set(await statesOf(handles.slice(0, 400))), new Set(["blocked"]));
  });
}

for (const [name, retry] of Object.entries({
  "retryFailed()": (q) => q.tasks.type("hook").retryFailed(),
  "the dashboard": (q) => fromDashboard(q, ["hook"], "retry"),
})) {
  scenario(`${name} keeps the order of a key's tasks, with and without steps`, async (client, { q }) => {
    const { types, ran, repair } = broken(client, ["hook"], { perKey: { concurrency: 1 } }, (n) => n % 3 === 0);
    const tasks = many(80, (n) => ({ id: `event-${(n * 37) % 80}`, key: "endpoint" }));
    const handles = await types[0].submitAll(tasks);
    await assert.rejects(handles.at(-1).result());
    repair();
    assert.equal(await retry(q), 80);
    await Promise.all(handles.map((handle) => handle.result()));
    assert.deepEqual(
      ran,
      tasks.map(({ input }) => input),
    );
  });
}

scenario("the retries of one key share commits", async (client) => {
  const [type] = broken(client, ["hook"]).types;
  await type.submitAll(many(200, () => ({ key: "endpoint" })));
  while ((await type.count({ state: "failed" })) < 200) await client.sleep(500);
  await type.pause();
  const revision = async () => (await client.q.kv.put("probe", "")).revision;
  const before = await revision();
  assert.equal(await type.retryFailed(), 200);
  assert.ok((await revision()) - before < 40);
});

/** A chain of six failed tasks in two types, whose IDs sort against its order. */
async function failedChain(client: TestClient) {
  const { types, ran, repair } = broken(client, ["b", "a"]);
  const handles = [];
  for (let n = 0; n < 6; n++) handles.push(await types[n % 2].submit(n, { id: `${9 - n}`, after: handles.slice(-1) }));
  await assert.rejects(handles.at(-1).result());
  repair();
  return { types, handles, ran };
}

scenario("the dashboard retries dependencies first, across types and batches", async (client, { q }) => {
  const { handles, ran } = await failedChain(client);
  assert.equal(await fromDashboard(q, ["a", "b"], "retry"), 6);
  await handles.at(-1).result();
  assert.deepEqual(ran, [0, 1, 2, 3, 4, 5]);
});

scenario(
  "a retry is refused while a dependency is still failed, and a bulk retry does not count it",
  async (client) => {
    const { types, handles } = await failedChain(client);
    const message = /the task 8 was not retried: its dependency 9 of type "b" is still failed/;
    await assert.rejects(handles[1].retry(), { code: "FAILED_PRECONDITION", message });
    assert.deepEqual([await types[1].retryFailed(), await types[0].retryFailed()], [0, 1]);
  },
);

scenario("the retries of a chain can be called at once, in any order", async (client) => {
  const { handles } = await failedChain(client);
  assert.deepEqual(await Promise.all(handles.toReversed().map((handle) => handle.retry())), Array(6).fill(true));
  await handles.at(-1).result();
});

scenario("retryFailed() takes a dependency first that has reused its ID", async (client) => {
  const { types, repair } = broken(client, ["t"]);
  const first = await types[0].submit(0, { id: "z" });
  const dependants = await types[0].submitAll(many(70, () => ({ after: [first] })));
  await Promise.allSettled(dependants.map((handle) => handle.result()));
  await first.remove();
  await assert.rejects((await types[0].submit(0, { id: "z" })).result());
  repair();
  assert.equal(await types[0].retryFailed(), 71);
  await Promise.all(dependants.map((handle) => handle.result()));
});

scenario("a search by label and state reads the smaller index, and finds only matches", async (client, operator) => {
  const type = client.q.tasks.define("t", (n) => (n < 0 ? Promise.reject(new NonRetryableError("no")) : null));
  type.start({ concurrency: 100 }).on("failed", () => undefined);
  const handles = await type.submitAll([
    ...many(300, () => ({ labels })),
    { input: -1, id: "mine", labels },
    { input: -1, id: "other" },
  ]);
  await Promise.allSettled(handles.map((handle) => handle.result()));
  const [reader, filter] = [operator.q.tasks.type("t"), { labels, state: "failed" } as const];
  const cost = countKeysRead(operator.store);
  const pages = [await reader.page(filter), await reader.page({ ...filter, order: "newest" })];
  for (const tasks of [await Array.fromAsync(reader.list(filter)), ...pages.map((page) => page.tasks)])
    assert.deepEqual(
      tasks.map(({ id }) => id),
      ["mine"],
    );
  assert.ok(cost.keys < 50, `read ${cost.keys} keys`);
  assert.equal(await reader.purge(filter), 1);
  assert.deepEqual([await reader.count({ labels }), await reader.count({ state: "failed" })], [300, 1]);
});

scenario("a listing refuses an unset key or prefix, which would show every tenant", async ({ q }) => {
  const type = q.tasks.type("t");
  await type.submit(null, { key: "acme", delayMs: HOUR });
  const calls = [type, q.tasks].flatMap((tasks) => [(f) => Array.fromAsync(tasks.list(f)), (f) => tasks.count(f)]);
  for (const call of [...calls, (filter) => type.page(filter)]) {
    for (const field of ["key", "prefix"])
      for (const value of [undefined, null])
        await assert.rejects(call({ [field]: value }), new RegExp(`${field} is ${value}`));
    await call({ prefix: "" });
  }
});

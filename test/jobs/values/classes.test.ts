/** The client option `classes`: what a client without a class does, and what happens to getters that are lost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { Quorate, saga } from "../../../src/core.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { readable } from "../../../src/work/tasks/readable.ts";
import { assertInvalid, captureWarnings } from "../../manual/arguments/support.ts";
import { Box, classes, Money, Payment, Wrapper } from "./classes.ts";

let types = 0;

function setUp(t) {
  const world = new MemoryWorld();
  return {
    world,
    warnings: captureWarnings(t),
    name: `type${++types}`,
    run: (promise) => world.runUntil(promise),
    q: new Quorate(world.client().store, { classes }),
    lacking: new Quorate(world.client().store),
  };
}

const FEE = new Money(5);
const failure = () => Promise.reject(Object.assign(new Error("no"), { fee: FEE }));
const CODECS = {
  default: {},
  structured: { codec: structured() },
  encrypted: { codec: encrypted({ keys: [{ id: "a", secret: Buffer.alloc(32, 1) }] }) },
};

/** Each stores an instance before the first wait, and gives it afterwards. */
const PLACES = {
  input: { input: FEE, read: (input) => input },
  step: { read: (_, task) => task.step("fee", () => FEE) },
  error: { read: (_, task) => task.step("fee", failure).catch((error) => error.fee) },
  child: { read: (_, task, child) => task.call("fee", child, true) },
  "child's error": { read: (_, task, child) => task.call("fee", child, false).catch((error) => error.cause.fee) },
  checkpoint: { read: async (_, task) => task.state ?? (await task.checkpoint(FEE), FEE) },
  message: { read: (_, task) => task.receive("fee"), isLate: true },
  dependency: { read: async (_, task) => (await task.dependencies())[0].result },
};

for (const [title, options] of Object.entries(CODECS)) {
  for (const [place, { input = null, read, isLate = false }] of Object.entries(PLACES)) {
    test(`${title}: a worker that lacks the class of a ${place} postpones the task, without an attempt`, async (t) => {
      const { world, run, q, lacking, name, warnings } = setUp(t);
      const once = { ...options, attempts: 1 };
      let compensations = 0;
      const define = (client) => {
        const child = client.tasks.define(`${name}-child`, (succeeds) => (succeeds ? FEE : failure()), once);
        const handler = async (given, task) => {
          try {
            if (isLate) await task.receive("go");
            const fee = await read(given, task, child);
            if (!isLate) await task.receive("go");
            return fee.cents;
          } catch {
            return await task.step("compensate", () => ++compensations);
          }
        };
        return { child, type: client.tasks.define(name, handler, once) };
      };
      const { child, type } = define(q);
      child.start().on("failed", () => undefined);
      const first = type.start();
      const task = await run(type.submit(input, { after: [await run(child.submit(true))] }));
      await world.advance(5_000);
      await run(first.drain());
      const second = define(lacking).type.start();
      await run(task.send("fee", FEE).then(() => task.send("go")));
      await world.advance(30_000);
      await run(second.drain());
      const { postponed } = await run(task.status());
      assert.deepEqual([postponed.code, /"Money".*classes/.test(postponed.message)], ["CLASS_NOT_REGISTERED", true]);
      assert.match(warnings.join(), /waits for another worker.*"Money"/);
      type.start();
      assert.deepEqual([await run(task.result()), compensations], [5n, 0]);
    });
  }

  test(`${title}: without the class, result() rejects, and listings and HTTP show the JSON`, async (t) => {
    const { run, q, lacking, name } = setUp(t);
    const type = q.tasks.define(name, (input) => input, options);
    type.start();
    const value = { fee: FEE, wrapped: new Wrapper(7), at: new Date(0) };
    const listed = { fee: "5", wrapped: 7, at: new Date(0) };
    const shown = JSON.parse(JSON.stringify(listed));
    const task = await run(type.submit(value));
    assert.deepEqual(readable(await run(task.result())), shown);
    const other = lacking.tasks.type(name, options);
    await assert.rejects(run(other.handle(task.id).result()), { code: "CLASS_NOT_REGISTERED", message: /"Money"/ });
    assert.deepEqual((await run(other.handle(task.id).status())).result, listed);
    for (const served of [type, other]) {
      const api = taskApi({ types: [served], authorize: () => true });
      const response = await run(api.fetch(new Request(`http://localhost/tasks/${name}/${task.id}`)));
      assert.deepEqual((await response.json()).result, shown);
    }
  });

  test(`${title}: a client without the class can put a listed schedule back, or change its input`, async (t) => {
    const { run, q, lacking, name } = setUp(t);
    const inputOf = async (client) => (await run(client.schedules.list()))[0].input;
    const put = (client, input) =>
      run(client.schedules.put("s", { everyMs: 60_000, task: client.tasks.type(name, options), input }));
    await put(q, { fee: FEE });
    lacking.tasks.type(name, options);
    assert.deepEqual(await inputOf(lacking), { fee: "5" });
    await put(lacking, await inputOf(lacking));
    assert.equal((await inputOf(q)).fee.cents, 5n);
    await put(lacking, { fee: "6" });
    assert.deepEqual(await inputOf(q), { fee: "6" });
  });
}

test("a saga waits for a process that has its classes", async (t) => {
  const { world, run, q, lacking, name, warnings } = setUp(t);
  const inputs = [];
  const plan = saga().step("echo", { run: (input) => (inputs.push(input), input) });
  lacking.sagas.define(name, plan);
  const handle = await run(q.sagas.type(name).start(FEE));
  await world.advance(30_000);
  assert.deepEqual(inputs, []);
  assert.match(warnings.join(), /waits for another process.*"Money"/);
  q.sagas.define(name, plan);
  assert.equal((await run(handle.result())).echo.cents, 5n);
  const other = lacking.sagas.type(name).handle(handle.id);
  await assert.rejects(run(other.result()), { code: "CLASS_NOT_REGISTERED" });
  assert.deepEqual((await run(other.status())).outputs, { echo: "5" });
});

const PAYMENTS = {
  step: (_, task) => task.step("charge", () => new Payment("no funds")),
  input: (input) => input,
  child: async (input, task, child) => await task.call("charge", child, input),
  message: (_, task) => task.receive("payment"),
  dependency: async (_, task) => (await task.dependencies())[0].result,
};

for (const [place, get] of Object.entries(PAYMENTS)) {
  test(`reading a lost getter of a ${place} fails the task, and no catch block starts a step`, async (t) => {
    const { run, q, name } = setUp(t);
    const done = [];
    const child = q.tasks.define(`${name}-child`, (input) => input);
    const type = q.tasks.define(name, async (input, task) => {
      const payment = await get(input, task, child);
      if (task.id === "fields") return payment.status;
      try {
        if (!payment.declined) await task.step("ship", () => done.push("ship"));
      } catch {
        await task.step("refund", () => done.push("refund"));
      }
    });
    child.start();
    type.start().on("failed", () => undefined);
    const resultOf = async (id) => {
      const payment = new Payment("no funds");
      const task = await type.submit(payment, { id, after: [await child.submit(payment)] });
      await task.send("payment", payment);
      return await task.result();
    };
    assert.equal(await run(resultOf("fields")), "no funds");
    await assert.rejects(run(resultOf("getter")), /the property "declined" in .* option classes/);
    assert.deepEqual(done, []);
  });
}

test("a class can be renamed, and a fromJSON that fails is reported", async (t) => {
  const { world, run, q, name } = setUp(t);
  const type = q.tasks.define(name, (input) => input);
  type.start();
  const { id } = await run(type.submit(FEE));
  const readWith = (given) =>
    run(new Quorate(world.client().store, { classes: given }).tasks.type(name).handle(id).result());
  assert.equal((await readWith({ Cents: classes.Money, Money: classes.Money })).cents, 5n);
  for (const fromJSON of [() => assert.fail("no"), () => undefined, () => Promise.reject(new Error("late"))]) {
    const message = /fromJSON of the class "Money" has failed/;
    await assert.rejects(readWith({ Money: { class: Money, fromJSON } }), { code: "INVALID_VALUE", message });
  }
});

test("a thrown error loses a registered instance that holds a credential", async (t) => {
  const { run, q, name } = setUp(t);
  const thrown = Object.assign(new Error("no"), { user: new Box({ password: "secret" }) });
  const type = q.tasks.define(name, (_, task) =>
    task.step("a", () => Promise.reject(thrown)).catch(({ user }) => user),
  );
  type.start().on("failed", () => undefined);
  await assert.rejects(run(type.run(null)), /has read error\.user/);
});

test("invalid classes are refused", async () => {
  const { store } = new MemoryWorld().client();
  const { fromJSON } = classes.Money;
  for (const [given, text] of [
    [[Money], "give a plain object"],
    [{ Money }, "give an object { class, fromJSON }"],
    [{ Money: { class: Money } }, "fromJSON"],
    [{ Money: { class: Money, fromJSON, toJson: String } }, "toJson"],
    [{ Money: { class: () => FEE, fromJSON } }, "give a class"],
    [{ Money: { class: Object, fromJSON } }, "other than Object and Array"],
    [{ "": classes.Money }, "1 to 128 characters"],
  ])
    await assertInvalid(() => new Quorate(store, { classes: given }), text);
});

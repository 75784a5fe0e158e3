/** Processes of the latest release and current ones read the types of each other's values. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { Box, classes, Money, Payment } from "../../jobs/values/classes.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const TYPED = { at: new Date(0), n: 1 };
const PLAIN = { at: "1970-01-01T00:00:00.000Z", n: 1 };
const keys = [{ id: "a", secret: Buffer.alloc(32, 1) }];

async function setUp(t, isEncrypted = false) {
  captureWarnings(t);
  const [released, encryption] = [await importLatest("./core"), await importLatest("./encryption")];
  const world = new MemoryWorld();
  return {
    world,
    released,
    run: (promise) => world.runUntil(promise),
    q: new current.Quorate(world.client().store, { classes }),
    old: new released.Quorate(world.client().store, { classes }),
    options: isEncrypted ? { codec: encrypted({ keys }) } : {},
    oldOptions: isEncrypted ? { codec: encryption.encrypted({ keys }) } : {},
  };
}

describe(`beside ${LATEST}`, { skip: missingHistory(LATEST) }, () => {
  for (const isEncrypted of [false, true]) {
    test(`its worker and its client get a date${isEncrypted ? ", with encryption" : ""}`, async (t) => {
      const { world, run, q, old, options, oldOptions } = await setUp(t, isEncrypted);
      const handler = async (input, task) => {
        const step = await task.step("step", () => TYPED);
        await task.step("unread", () => new Response());
        const { state } = task;
        await task.checkpoint(TYPED);
        return { input, step, state, message: await task.receive("m") };
      };
      const [type, oldType] = [q.tasks.define("t", handler, options), old.tasks.define("t", handler, oldOptions)];
      const worker = type.start();
      const [first, second] = [await run(type.submit(TYPED)), await run(type.submit(TYPED))];
      await world.advance(60_000);
      await run(first.send("m", TYPED));
      const typed = { input: TYPED, step: TYPED, state: TYPED, message: TYPED };
      assert.deepEqual(await run(first.result()), typed);
      assert.deepEqual(await run(oldType.handle(first.id).result()), typed);
      await run(worker.drain());
      oldType.start();
      await run(second.send("m", TYPED));
      assert.deepEqual(await run(second.result()), typed);
    });
  }

  test("a string that its worker continues with stays a string", async (t) => {
    const { world, run, q, old } = await setUp(t);
    const worker = old.tasks
      .type("t")
      .work((input, task) => (input.n === 1 ? task.continueWith({ ...PLAIN, n: 2 }) : task.receive("m")));
    const task = await run(q.tasks.type("t").submit(TYPED));
    await world.advance(60_000);
    await run(worker.drain());
    assert.deepEqual((await run(task.status({ details: true }))).input, { ...PLAIN, n: 2 });
  });

  test("its scheduler keeps the types of a schedule's input, but not for another input", async (t) => {
    const { world, run, q, old } = await setUp(t);
    const inputs = [];
    old.tasks.type("t").work((input) => void inputs.push(input));
    await run(q.schedules.put("s", { everyMs: 10_000, task: "t", input: TYPED }));
    const stop = new AbortController();
    const scheduling = old.schedules.run({ signal: stop.signal }).catch(() => undefined);
    await world.advance(15_000);
    stop.abort();
    await run(scheduling);
    assert.deepEqual(inputs[0], TYPED);
    assert.deepEqual((await run(q.schedules.list()))[0].input, TYPED);
    const [listed] = await run(old.schedules.list());
    await run(old.schedules.put("s", { ...listed, input: { at: "noon" } }));
    assert.deepEqual((await run(q.schedules.list()))[0].input, { at: "noon" });
  });

  /** Runs a handler to its `receive` in this release, and returns the outcome of its replay in the latest one. */
  async function replayed(t, handler) {
    const { world, run, q, old } = await setUp(t);
    const type = q.tasks.define("t", handler);
    const worker = type.start();
    const task = await run(type.submit(null));
    await world.advance(60_000);
    await run(worker.drain());
    old.tasks
      .define("t", handler)
      .start()
      .on("failed", () => undefined);
    await run(task.send("m"));
    return await run(task.result());
  }

  const after = (step, read) => async (_, task) => {
    const value = await task.step("step", step).catch((error) => error);
    await task.receive("m");
    return read(value);
  };

  test("it reads a value with lost getters, and a returned error with its cause", async (t) => {
    const payments = () => [new Date(0), new Payment({ a: [1] })];
    assert.deepEqual(await replayed(t, after(payments, JSON.stringify)), JSON.stringify(payments()));
    const step = () => new Error("outer", { cause: new Error("inner") });
    assert.equal(
      await replayed(
        t,
        after(step, (error) => error.cause.message),
      ),
      "inner",
    );
  });

  test("it reads an instance of an unregistered subclass, and fails on a member that the subclass adds", async (t) => {
    class Gift extends Box {
      readonly wrapping = "red";
    }
    const read = (name) =>
      replayed(
        t,
        after(
          () => new Gift(1),
          (gift) => gift[name],
        ),
      );
    assert.equal(await read("content"), 1);
    await assert.rejects(read("wrapping"), /"wrapping" .* was not stored/);
  });

  test("it reads a registered instance in a step, an input and a result", async (t) => {
    const fee = new Money(5);
    assert.deepEqual(
      await replayed(
        t,
        after(
          () => ({ fee }),
          (value) => value.fee,
        ),
      ),
      fee,
    );
    const { run, q, old } = await setUp(t);
    old.tasks.define("echo", (input) => [input instanceof Money, input]).start();
    assert.deepEqual(await run(q.tasks.type("echo").run(fee)), [true, fee]);
    q.tasks.define("fee", () => fee).start();
    assert.deepEqual(await run(old.tasks.type("fee").run(null)), fee);
  });

  test("it reads the instances in a thrown error", async (t) => {
    const fee = new Money(5);
    const step = () =>
      Promise.reject(Object.assign(new Error("no"), { fees: [fee], meta: { inner: new Error("inner"), fee } }));
    const read = ({ fees, meta }) => [fees, meta.fee, meta.inner.message];
    assert.deepEqual(await replayed(t, after(step, read)), [[fee], fee, "inner"]);
  });

  test("it runs a saga with a date", async (t) => {
    const { run, q, old, released } = await setUp(t);
    old.sagas.define("s", released.saga().step("echo", { run: (input) => input }));
    assert.deepEqual(await run((await run(q.sagas.type("s").start(TYPED))).result()), { echo: TYPED });
  });
});

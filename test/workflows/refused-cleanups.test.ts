/** Neither a refusal nor an interrupted call keeps a cancellation from its work. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { onWrite, puts } from "./store-faults.ts";

const CANCELLED = { code: "TASK_CANCELLED" };
const circular = () => ((value) => Object.assign(value, { value, id: "ch_1" }))({});

class Declined extends Error {
  #code = "card";
  describe() {
    return this.#code;
  }
}

for (const [form, refuse] of Object.entries({
  "a result that was not stored": async (task) => (await task.step("charge", circular)).id,
  "an error's private field": (task) =>
    task.step("charge", () => Promise.reject(new Declined()), { attempts: 1 }).catch((error) => error.describe()),
  "a wait under a lock": (task, q) => q.lock("l").run(() => task.sleep("wait", 1_000)),
})) {
  test(`cancel() cleans up after a task that has failed on ${form}`, async () => {
    const { start, run, q } = setUpHandler();
    const events = [];
    const handler = async (_, task) => {
      task.onCancel("refund", () => void events.push("refund"));
      await task.step("reserve", () => undefined);
      await refuse(task, q).catch(() => undefined);
      if (!form.includes("lock")) task.onCancel("unreached", () => void events.push("unreached"));
      await task.step("ship", () => void events.push("ship"));
    };
    const { task } = await start(handler, { errors: [Declined] });
    await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
    assert.equal(await run(task.cancel()), true);
    await assert.rejects(run(task.result()), CANCELLED);
    assert.deepEqual(events, ["refund"]);
  });
}

async function cancelled(handler, { start, run, world }) {
  const { task } = await start(handler);
  await world.advance(1_000);
  await run(task.cancel());
  return task;
}

test("a refusal before a stored cleanup is registered fails the task, which a corrected handler cleans up", async () => {
  const f = setUpHandler();
  const events = [];
  let reads = false;
  const { task } = await f.start(async (_, { step, onCancel, receive }) => {
    const quote = await step("quote", circular);
    if (reads) Reflect.get(quote, "id");
    onCancel("refund", () => void events.push("refund"));
    await receive("m");
  });
  await f.world.advance(1_000);
  reads = true;
  await f.run(task.cancel());
  await assert.rejects(f.run(task.result()), /it was cancelled, but/);
  reads = false;
  await f.run(task.retry());
  await assert.rejects(f.run(task.result()), CANCELLED);
  assert.deepEqual(events, ["refund"]);
});

for (const [form, refuse] of Object.entries({
  "reads a result that was not stored": (charge) => charge.id,
  "calls task.publish": (_, task) => task.publish("state", "undone").catch(() => undefined),
})) {
  test(`a cleanup that ${form} fails alone, and is repeated`, async () => {
    const f = setUpHandler();
    const events = [];
    let isFixed = false;
    const task = await cancelled(async (_, task) => {
      task.onCancel("release", () => void events.push("release"));
      const charge = await task.step("charge", circular);
      task.onCancel("refund", () => (isFixed ? void events.push("refund") : refuse(charge, task)));
      await task.receive("m");
    }, f);
    await assert.rejects(f.run(task.result()), /it was cancelled, but "onCancel: refund" failed/);
    assert.deepEqual(events, ["release"]);
    isFixed = true;
    await f.run(task.retry());
    await assert.rejects(f.run(task.result()), CANCELLED);
    assert.deepEqual(events, ["release", "refund"]);
  });
}

test("a finally block that writes beside a cleanup does not fail it", async () => {
  const f = setUpHandler();
  const events = [];
  const task = await cancelled(async (_, task) => {
    task.onCancel("release", () => void events.push("release"));
    task.onCancel("refund", () => f.pause(200).then(() => void events.push("refund")));
    try {
      await task.receive("m");
    } finally {
      await f.pause(100);
      task.effect("out/closed", "");
      await task.publish("state", "closed");
    }
  }, f);
  await assert.rejects(f.run(task.result()), CANCELLED);
  assert.deepEqual(events, ["refund", "release"]);
});

test("a cleanup sees the result of a step that finished after another branch had failed", async () => {
  const f = setUpHandler();
  const refunded = [];
  const task = await cancelled(async (_, { step, onCancel }) => {
    let charge;
    onCancel("refund", () => void refunded.push(charge));
    await Promise.all([
      step("reserve", () => Promise.reject(new NonRetryableError("sold out"))),
      step("charge", () => f.pause(100, "ch_1")).then((id) => (charge = id)),
    ]);
  }, f);
  await assert.rejects(f.run(task.result()), CANCELLED);
  assert.deepEqual(refunded, ["ch_1"]);
});

test("an interrupted cancelAll() names the tasks whose descendants it may have left", async () => {
  const { q, start, run, world, name } = setUpHandler();
  const child = q.tasks.type("left");
  const { task } = await start(async (isSecond, { spawn, continueWith, receive }) => {
    await (isSecond ? receive("m") : spawn("c", child, null).then(() => continueWith(true)));
  });
  await world.advance(1_000);
  const client = addClient(world);
  onWrite(client.store, (writes) => {
    if (puts(writes, /^task\/left\/\//)) throw new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, "timed out");
  });
  await assert.rejects(run(client.q.tasks.type(name).cancelAll()), {
    code: "OUTCOME_UNKNOWN",
    message: new RegExp(`Call cancel\\(\\) for each of these.*: ${task.id}$`),
  });
  assert.equal((await run(child.counts())).waiting, 1);
  await run(task.cancel());
  assert.equal((await run(child.counts())).waiting, 0);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { setUpHandler } from "./handler-fixture.ts";
import { onWrite } from "./store-faults.ts";

class Declined extends Error {}

/** Suspends a task at `receive("m")`, and resumes it on a worker with another handler or options. */
async function deploy(before, after, options = {}) {
  const f = setUpHandler();
  const { task, worker } = await f.start(before);
  await f.world.advance(1_000);
  await f.run(worker.drain());
  const type = f.define(after, options);
  await f.run(task.send("m", true));
  return { ...f, task, type, worker: type.start() };
}

const branching =
  (ran) =>
  async (_, { step, receive }) => {
    const error = await step("charge", () => Promise.reject(new Declined())).catch((thrown) => thrown);
    const action = error instanceof Declined ? "ask" : "close";
    await step(action, () => ran.push(action));
    return await receive("m", { timeoutMs: 5_000 }).then(() => action);
  };

test("a replay tests a stored error for a listed class", async () => {
  assert.equal(await setUpHandler().resultOf(branching([]), { errors: [Declined] }), "ask");
});

test("a class that is listed later gives a replay the first run's answer", async () => {
  const ran = [];
  const { task, run } = await deploy(branching(ran), branching(ran), { errors: [Declined] });
  assert.deepEqual([await run(task.result()), ran], ["ask", ["ask"]]);
});

const original = (_, { step, receive }) => step("a", () => "a").then(() => receive("m"));

test("a patch applies only where a task has not been, in every later run", async () => {
  const { task, type, run, warnings } = await deploy(original, async (_, { step, receive, sleep, patched }) => {
    const first = await (patched("early") ? step("b", () => "b") : step("a", () => "a"));
    await receive("m", { timeoutMs: 100 });
    const isLate = patched("late");
    await sleep("s", 100);
    return [first, isLate, patched("early")];
  });
  assert.deepEqual(await run(task.result()), ["a", true, false]);
  assert.deepEqual(await run((await run(type.submit(null))).result()), ["b", true, true]);
  assert.deepEqual(warnings(), []);
});

test("progress does not go backwards in a replay", async () => {
  const { resultOf, store } = setUpHandler();
  const reported = [];
  onWrite(
    store,
    (writes) =>
      void reported.push(
        ...writes.filter(({ type, key }) => type === "put" && key.includes("//p/")).map(({ value }) => value),
      ),
  );
  await resultOf(async (_, { progress, sleep }) => {
    for (const n of [1, 2, 3]) await progress(n).then(() => sleep("s", 100));
    await progress(4);
  });
  assert.deepEqual(reported, ["1", "2", "3", "4"]);
});

async function inputsWith(validate) {
  const { define, run } = setUpHandler();
  const inputs = [];
  const type = define(
    async (input, { sleep }) => {
      inputs.push({ ...input, list: [...input.list] });
      input.list.push("modified");
      await sleep("s", 1_000);
    },
    { schema: { "~standard": { version: 1, validate: (value) => validate(value, inputs.length) } } },
  );
  type.start();
  await run((await run(type.submit({ list: [1, { a: null }] }))).result());
  return inputs;
}

test("the output of a schema stays the same when the input has become invalid", async () => {
  for (const added of [{}, { at: new Date(5), big: 1n, none: undefined, nan: Number.NaN }]) {
    const inputs = await inputsWith((value, runs) =>
      runs > 0 ? { issues: [{ message: "late" }] } : { value: { ...value, ...added } },
    );
    assert.deepEqual(inputs, Array(2).fill({ list: [1, { a: null }], ...added }));
  }
});

test("a replay takes only instances and new fields from the schema", async () => {
  const [first, second] = await inputsWith((value, runs) => ({
    value: { ...value, generated: runs, url: new URL("a:b"), ...(runs > 0 && { added: true }) },
  }));
  assert.deepEqual(second, { ...first, added: true });
});

test("a handler cannot catch the error for a limit", async () => {
  const handler = (_, { step }) =>
    step("a", () => "x".repeat(15_000_000))
      .then((text) => text.length)
      .catch(() => "caught");
  await assert.rejects(setUpHandler().resultOf(handler), { code: "TASK_FAILED", message: /15000002 bytes/ });
});

/** Replays that leave their history, because of a deploy or the output of a schema. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { attemptOf } from "../../../src/work/tasks/worker/attempt/handler-context.ts";
import { setUpHandler } from "../handler-fixture.ts";

/** Runs a task until it waits for the message "m", and sends that. `deploy` replaces the worker. */
async function begin(handler, options, input = null) {
  const f = setUpHandler();
  const type = f.define(handler, options);
  const task = await f.run(type.submit(input));
  let worker = type.start();
  await f.world.advance(500);
  await f.run(worker.drain());
  await f.run(task.send("m", "done"));
  const deploy = async (next, changes = {}) => {
    await f.run(worker.drain());
    worker = f.define(next, { ...options, ...changes }).start();
  };
  return { ...f, task, deploy, outcome: () => f.run(task.result()).catch(({ message }) => message) };
}

const ONCE = { attempts: 1 };
const original = async (_, { step, receive }) => (
  await step("a", () => 1), await step("b", () => 2), await receive("m")
);

for (const [change, changed] of Object.entries({
  "adds a step": ({ step }, ran) => step("new", ran, { recordStart: true }),
  "adds a sleep": ({ sleep }) => sleep("new", 1),
  "adds an output": ({ append }) => append("new", 1),
  "removes a step": ({ receive }) => receive("m"),
  "returns early": ({ effect }) => effect("out", "wrong"),
  "continues early": ({ continueWith }) => continueWith(1),
  throws: () => assert.fail("a bug"),
})) {
  test(`a deploy that ${change} does nothing until it is guarded`, async (t) => {
    const { q, run, world, task, deploy, outcome, timeline } = await begin(original, ONCE);
    const [ran, before] = [t.mock.fn(), await timeline(task)];
    await deploy((_, context) => context.step("a", ran).then(() => changed(context, ran)));
    await world.advance(20_000);
    const { state, postponed } = await run(task.status());
    assert.deepEqual([state, postponed.code, await timeline(task)], ["waiting", "CHANGED_PATH", before]);
    assert.match(postponed.message, /without reaching the stored step "b"/);
    await deploy((input, context) => (context.patched("p") ? changed(context, ran) : original(input, context)));
    assert.deepEqual([await outcome(), ran.mock.callCount(), await run(q.kv.get("out"))], ["done", 0, null]);
  });
}

test("a deploy may add steps after the history or beside it", async () => {
  const { deploy, outcome, warnings } = await begin(original, ONCE);
  await deploy((input, task) =>
    Promise.all([task.step("beside", () => 1), original(input, task).then(() => task.step("after", () => 2))]),
  );
  assert.deepEqual([await outcome(), warnings()], [[1, 2], []]);
});

const schemaOf = (fields) => ({
  "~standard": { version: 1, validate: (input) => ({ value: { ...input, ...fields } }) },
});

for (const first of [{ fee: undefined }, {}, { fee: null }, { fee: false }]) {
  test(`a task keeps the schema's output ${inspect(first)} if a later one would change its path`, async () => {
    const charged = [];
    const handler = async (input, { step, receive, sleep }) => {
      await step(input.fee ? "charge with fee" : "charge", () => charged.push(input.fee));
      await receive("m").then(() => sleep("replay", 1_000));
      return inspect(input);
    };
    const { deploy, outcome } = await begin(
      handler,
      { ...ONCE, schema: schemaOf(first) },
      first.fee === null ? first : {},
    );
    await deploy(handler, { schema: schemaOf({ fee: 5 }) });
    assert.deepEqual([await outcome(), charged], [inspect(first), [first.fee]]);
  });
}

test("a deploy may add a field to the schema, and a step that uses it", async () => {
  const { deploy, outcome } = await begin(original, { attempts: 1, schema: schemaOf({}) }, {});
  await deploy(async (input, task) => [await original(input, task), await task.step("new", () => input.fee)], {
    schema: schemaOf({ fee: 5 }),
  });
  assert.deepEqual(await outcome(), ["done", 5]);
});

test("a task keeps only the field that would change its path, and a transient error keeps none", async () => {
  let isDown = false;
  const handler = async (input, { step, receive }) => {
    if (isDown) assert.fail(String((isDown = false)));
    await step(input.fee ? "charge with fee" : "charge", () => 1).then(() => receive("m"));
    return await step("pay", () => input);
  };
  const { deploy, outcome, warnings } = await begin(handler, { schema: schemaOf({}) }, {});
  isDown = true;
  await deploy(handler, { schema: schemaOf({ currency: "EUR", fee: 5 }) });
  assert.deepEqual(await outcome(), { currency: "EUR" });
  assert.match(warnings().join(), /another value for input\.fee,/);
});

test("the trials end for a schema that generates a field name", async () => {
  let runs = 0;
  const schema = { "~standard": { version: 1, validate: () => ({ value: { [++runs]: true } }) } };
  const { deploy, outcome, world, warnings } = await begin(original, { schema });
  await deploy((input, task) => task.step("new", () => 1).then(() => original(input, task)));
  await world.advance(60_000);
  assert.match(warnings().join(), /is waiting, because its replay called the step "new"/);
  await deploy(original);
  assert.equal(await outcome(), "done");
});

test("a changed path cannot complete its task in a transaction", async () => {
  const { deploy, outcome, world, warnings } = await begin(original, ONCE);
  await deploy((_, task) =>
    attemptOf(task).complete("wrong", { isCommitted: true, callEnded: Promise.resolve() }).store(),
  );
  await world.advance(1_000);
  assert.match(warnings().join(), /its replay called tx\.complete/);
  await deploy(original);
  assert.equal(await outcome(), "done");
});

/** Replays that leave their history, because of a deploy, the copy of an error, or the output of a schema. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { failureOf } from "../../../src/client/work/tasks/steps/error-copy.ts";
import { attemptOf } from "../../../src/client/work/tasks/worker/handler-context.ts";
import { snooze } from "../../../src/core.ts";
import { setUpHandler } from "./handler-fixture.ts";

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

const WAIT = { onChangedPath: "wait", attempts: 1 };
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
  test(`with "wait", a deploy that ${change} does nothing until it is guarded`, async (t) => {
    const { q, run, world, task, deploy, outcome, timeline } = await begin(original, WAIT);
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

test('with "wait", a deploy may add steps after the history or beside it', async () => {
  const { deploy, outcome, warnings } = await begin(original, WAIT);
  await deploy((input, task) =>
    Promise.all([task.step("beside", () => 1), original(input, task).then(() => task.step("after", () => 2))]),
  );
  assert.deepEqual([await outcome(), warnings()], [[1, 2], []]);
});

test('with "wait", a step that has snoozed runs again before the steps of its finally block', async () => {
  const { resultOf, warnings } = setUpHandler();
  let polls = 0;
  const handler = async (_, { step, sleep }) => {
    await step("poll", () => ++polls < 3 && snooze(100)).finally(() => step("close", () => 1));
    await sleep("replay", 2_000);
    return polls;
  };
  assert.equal(await resultOf(handler, WAIT), 3);
  assert.match(warnings().join(), /"close" has started after the snooze of "poll"/);
});

const [MARK, SECRET_MARK] = [Symbol.for("test.mark"), Symbol("mark")];
class Unlisted extends Error {}
class Listed extends Error {
  #status = 402;
  get status() {
    return this.#status;
  }
}
const listed = (fields) => Object.assign(new Listed("no"), fields);

/** Branches on the error after another step. */
async function branchOn(thrown, isExpected, { added = false, ...options } = {}) {
  const ran = [];
  const handlerWith =
    (hasAudit) =>
    async (_, { step, receive }) => {
      const [error] = await step("charge", () => Promise.reject(thrown)).catch((caught) => [caught]);
      await step("note", () => 1);
      const action = (await Promise.try(isExpected, error).catch(() => false)) ? "ask" : "close";
      if (hasAudit) await step("audit", () => 1);
      await step(action, () => ran.push(action));
      return await receive("m");
    };
  const { deploy, outcome } = await begin(handlerWith(false), { errors: [Listed], ...options });
  await deploy(handlerWith(added));
  const result = await outcome();
  assert.deepEqual(ran, ["ask"]);
  return result;
}

for (const [part, thrown, isExpected] of [
  ["a registered symbol", listed({ [MARK]: true }), (error) => error[MARK]],
  [
    "a response's status",
    listed({ response: new Response("", { status: 402 }) }),
    (error) => error.response.status === 402,
  ],
  [
    "a header about retries",
    listed({ response: new Response("", { headers: { "retry-after": "1" } }) }),
    ({ response }) => response.headers.get("Retry-After") === "1",
  ],
  ["the text", listed({ toString: () => "Error: no" }), (error) => String(error) === "Error: no"],
  ["a date and a bigint", listed({ at: new Date(5), id: 5n }), ({ at, id }) => at.getTime() === 5 && id === 5n],
  [
    "a cause's class and data",
    new Error("", { cause: listed({ code: 7 }) }),
    ({ cause }) => cause instanceof Listed && cause.code === 7,
  ],
  ["a cause that is data", new Error("", { cause: "limit" }), ({ cause }) => cause === "limit"],
  ["inner errors", new AggregateError([listed({ port: 1 })]), ({ errors }) => errors[0].port === 1],
  [
    "its printed form",
    listed({ map: new Map(), cause: new Unlisted("inner") }),
    (error) => inspect(error).includes("inner"),
  ],
]) {
  test(`a replay sees ${part} of an error, and a deploy may add a step`, async () => {
    assert.equal(await branchOn(thrown, isExpected, { added: true }), "done");
  });
}

for (const [part, thrown, isExpected] of [
  ["error.map", listed({ map: new Map() }), (error) => error.map],
  [
    "error.response.config",
    listed({ response: { status: 1, config: new Map() } }),
    ({ response }) => ({ ...response }).config,
  ],
  [
    'error.headers.get("x-own")',
    listed({ headers: new Headers({ "x-own": "1" }) }),
    ({ headers }) => headers.has("x-own"),
  ],
  ["error.status", listed(), (error) => error.status === 402],
  ["error.message", new Error(`${"x".repeat(5_000)}end`), ({ message }) => message.endsWith("end")],
  ["error.Symbol(mark)", listed({ [SECRET_MARK]: true }), (error) => error[SECRET_MARK]],
  ["error instanceof Unlisted", new Unlisted(), (error) => error instanceof Unlisted],
  [
    "error.cause instanceof Unlisted",
    new Error("", { cause: new Unlisted() }),
    ({ cause }) => cause instanceof Unlisted,
  ],
]) {
  test(`a replay that needs ${part} fails before a second branch`, async () => {
    const reason = await branchOn(thrown, isExpected);
    assert.ok(reason.includes("a second branch cannot start") && reason.includes(part), reason);
  });
}

for (const [ending, end] of Object.entries({ rethrows: (error) => Promise.reject(error), returns: () => "closed" })) {
  test(`if a replay ${ending} for an error that was handled, retry() keeps that error`, async (t) => {
    const charge = t.mock.fn(() => Promise.reject(new Unlisted("declined")));
    const handler = (_, { step, receive }) =>
      step("charge", charge).catch((error) => (error instanceof Unlisted ? receive("m") : end(error)));
    const { run, task, deploy, outcome } = await begin(handler, {});
    await deploy(handler);
    assert.match(await outcome(), /failed/);
    await deploy(handler, { errors: [Unlisted] });
    await run(task.retry());
    assert.deepEqual([await outcome(), charge.mock.callCount()], ["done", 1]);
  });
}

const schemaOf = (fields) => ({
  "~standard": { version: 1, validate: (input) => ({ value: { ...input, ...fields } }) },
});

for (const first of [{ fee: undefined }, {}, { fee: null }, { fee: false }]) {
  test(`a task keeps the schema's output ${inspect(first)} if a later one would change its path`, async () => {
    for (const options of [{ attempts: 1 }, WAIT]) {
      const charged = [];
      const handler = async (input, { step, receive, sleep }) => {
        await step(input.fee ? "charge with fee" : "charge", () => charged.push(input.fee));
        await receive("m").then(() => sleep("replay", 1_000));
        return inspect(input);
      };
      const { deploy, outcome } = await begin(
        handler,
        { ...options, schema: schemaOf(first) },
        first.fee === null ? first : {},
      );
      await deploy(handler, { schema: schemaOf({ fee: 5 }) });
      assert.deepEqual([await outcome(), charged], [inspect(first), [first.fee]]);
    }
  });
}

test("a deploy may add a field to the schema, and a step that uses it", async () => {
  const { deploy, outcome } = await begin(original, { attempts: 1, schema: schemaOf({}) }, {});
  await deploy(async (input, task) => [await task.step("new", () => input.fee), await original(input, task)], {
    schema: schemaOf({ fee: 5 }),
  });
  assert.deepEqual(await outcome(), [5, "done"]);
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
  const { deploy, outcome } = await begin(original, { schema });
  await deploy((input, task) => task.step("new", () => 1).then(() => original(input, task)));
  assert.equal(await outcome(), "done");
});

test("a lost read starts no step where the first run had none", async (t) => {
  const refund = t.mock.fn();
  const charge = () => Promise.reject(listed({ map: new Map() }));
  const handler = (_, { step, receive }) =>
    Promise.all([receive("m"), step("charge", charge).catch(({ map }) => map ?? step("refund", refund))]);
  const { deploy, outcome } = await begin(handler, { errors: [Listed] });
  await deploy(handler);
  assert.match(await outcome(), /"refund".*which an earlier run did not/);
  assert.equal(refund.mock.callCount(), 0);
});

test('with "wait", a changed path cannot complete its task in a transaction', async () => {
  const { deploy, outcome, world, warnings } = await begin(original, WAIT);
  await deploy((_, task) =>
    attemptOf(task).complete("wrong", { isCommitted: true, callEnded: Promise.resolve() }).store(),
  );
  await world.advance(1_000);
  assert.match(warnings().join(), /its replay called tx\.complete/);
  await deploy(original);
  assert.equal(await outcome(), "done");
});

test("credentials in URLs, raw headers, commands and configurations are not stored", () => {
  const error = listed({
    input: "postgres://app:SECRET@host/db",
    url: "https://host/?key=SECRET",
    rawHeaders: ["Set-Cookie", "SECRET"],
    command: { name: "auth", args: ["SECRET"] },
    config: { auth: { password: "SECRET" } },
  });
  for (const thrown of [error, new Error("", { cause: error })])
    assert.doesNotMatch(JSON.stringify(failureOf(thrown)), /SECRET/);
});

test("earlier releases still find the data beside a credential", () => {
  const { thrown } = failureOf(listed({ raw: { code: "declined", headers: { "set-cookie": "SECRET", via: "a" } } }));
  assert.deepEqual(thrown.properties, { raw: { code: "declined", headers: { via: "a" } } });
});

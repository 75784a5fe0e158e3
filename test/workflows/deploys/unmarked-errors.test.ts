/** The first run of an unmarked task got the original error of a step, and its replays get a copy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { failureOf } from "../../../src/work/tasks/run/errors/error-copy.ts";
import { storedBy } from "./unmarked-fixture.ts";

const [MARK, SECRET_MARK] = [Symbol.for("test.mark"), Symbol("mark")];
class Unlisted extends Error {}
class Listed extends Error {
  #status = 402;
  get status() {
    return this.#status;
  }
}
const listed = (fields) => Object.assign(new Listed("no"), fields);

/** Stores a task that has recognized its error, and replays it with a handler that branches on `isExpected` after another step. */
async function branchOn(thrown, isExpected) {
  const ran = [];
  const handlerWith =
    (recognizes) =>
    async (_, { step, receive }) => {
      const [error] = await step("charge", () => Promise.reject(thrown)).catch((caught) => [caught]);
      await step("note", () => 1);
      const action = (await Promise.try(recognizes, error).catch(() => false)) ? "ask" : "close";
      await step(action, () => ran.push(action));
      return await receive("m");
    };
  assert.ok(isExpected(thrown));
  const fixed = handlerWith(() => true);
  const f = await storedBy(fixed, { errors: [Listed] });
  await f.deploy(handlerWith(isExpected));
  return { ...f, ran, fixed, handler: handlerWith(isExpected) };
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
  ["the class DOMException", new DOMException("slow", "TimeoutError"), (error) => error instanceof DOMException],
  ["an own header", listed({ headers: new Headers({ "x-own": "1" }) }), ({ headers }) => headers.has("x-own")],
  ["a private field's getter", listed(), (error) => error.status === 402],
  ["the end of a long message", new Error(`${"x".repeat(5_000)}end`), ({ message }) => message.endsWith("end")],
  ["inner errors", new AggregateError([listed({ port: 1 })]), ({ errors }) => errors[0].port === 1],
  [
    "its printed form",
    listed({ map: new Map(), cause: new Unlisted("inner") }),
    (error) => inspect(error).includes("inner"),
  ],
]) {
  test(`a replay sees ${part} of an error`, async () => {
    const { result, ran } = await branchOn(thrown, isExpected);
    assert.deepEqual([await result(), ran], ["done", ["ask"]]);
  });
}

for (const [part, thrown, isExpected] of [
  ["error.map", listed({ map: new Map() }), (error) => error.map],
  ["error.response.config", listed({ response: { status: 1, config: new Map() } }), ({ response }) => response.config],
  ["error.Symbol(mark)", listed({ [SECRET_MARK]: true }), (error) => error[SECRET_MARK]],
  ["error instanceof Unlisted", new Unlisted(), (error) => error instanceof Unlisted],
  [
    "error.cause instanceof Unlisted",
    new Error("", { cause: new Unlisted() }),
    ({ cause }) => cause instanceof Unlisted,
  ],
]) {
  test(`a replay that needs ${part} stops before a second branch, and continues after the fix`, async () => {
    const { run, task, deploy, result, assertPostponed, ran, fixed } = await branchOn(thrown, isExpected);
    // The copy knows that it has nothing of this property, so the read fails the task.
    const isRefused = part === "error.map";
    const reason = await (isRefused ? result().catch(String) : assertPostponed());
    assert.ok(reason.includes(part), reason);
    await deploy(fixed);
    if (isRefused) await run(task.retry());
    assert.deepEqual([await result(), ran], ["done", ["ask"]]);
  });
}

for (const [ending, end] of Object.entries({
  rethrows: (error) => Promise.reject(error),
  returns: () => "closed",
  "passes over a step": (_, task) => task.receive("m"),
})) {
  test(`a replay that ${ending} for an error that was handled waits until its class is listed`, async (t) => {
    const [charge, ask] = [t.mock.fn(() => Promise.reject(new Unlisted("declined"))), t.mock.fn()];
    const handlerWith = (recognizes) => (_, task) =>
      task
        .step("charge", charge)
        .catch((error) => (recognizes(error) ? task.step("ask", ask).then(() => task.receive("m")) : end(error, task)));
    const { deploy, result, assertPostponed } = await storedBy(handlerWith(() => true));
    const handler = handlerWith((error) => error instanceof Unlisted);
    await deploy(handler);
    assert.match(await assertPostponed(), /instanceof Unlisted is false; add that class/);
    await deploy(handler, { errors: [Unlisted] });
    assert.deepEqual([await result(), charge.mock.callCount(), ask.mock.callCount()], ["done", 1, 1]);
  });
}

class Declined extends Error {
  isFinal() {
    return true;
  }
}

for (const [how, isExpected] of Object.entries({
  "the prototype": (error) => Object.getPrototypeOf(error) === Declined.prototype,
  "a method": (error) => error.isFinal?.(),
  "the constructor": (error) => error.constructor === Declined,
})) {
  test(`a replay that needs ${how} of an unlisted class starts no second branch, and continues once it is listed`, async () => {
    const { world, run, task, deploy, result, ran, handler } = await branchOn(new Declined(), isExpected);
    await world.advance(10_000);
    const { postponed, error } = await run(task.status());
    assert.match((postponed ?? error).message, /called the step "close"|error\.isFinal/);
    await deploy(handler, { errors: [Declined] });
    await run(task.retry());
    assert.deepEqual([await result(), ran], ["done", ["ask"]]);
  });
}

test("a lost read starts no step where the first run had none", async (t) => {
  const refund = t.mock.fn();
  const charge = () => Promise.reject(new Unlisted());
  const handlerWith =
    (recognizes) =>
    (_, { step, receive }) =>
      Promise.all([receive("m"), step("charge", charge).catch((error) => recognizes(error) || step("refund", refund))]);
  const { deploy, assertPostponed } = await storedBy(handlerWith(() => true));
  await deploy(handlerWith((error) => error instanceof Unlisted));
  assert.match(await assertPostponed(), /"refund".*which an earlier run did not/);
  assert.equal(refund.mock.callCount(), 0);
});

test("a lost read that changes no branch stops nothing", async () => {
  const { result, ran } = await branchOn(new Unlisted(), (error) => error instanceof Listed || error instanceof Error);
  assert.deepEqual([await result(), ran], ["done", ["ask"]]);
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

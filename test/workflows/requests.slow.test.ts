/** Requests to a workflow, and their replies. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { rangeRequest } from "../../src/client/kv/requests.ts";
import { NonRetryableError } from "../../src/work/handlers/non-retryable.ts";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";

const outcomeOf = (promise) => promise.catch((error) => error.code);

/** Adds each amount to its total, continues after `perRun` requests, and ends with the amount 0. */
const cart = (perRun) => async (input, task) => {
  let total = input ?? 0;
  for (let count = 0; count < perRun; count++) {
    const { value, reply, refuse } = await task.receiveRequest("add");
    if (value < 0) {
      await refuse("negative amount");
      continue;
    }
    void task.publish("total", (total += value));
    void reply(total);
    if (value === 0) return total;
  }
  return await task.continueWith(total);
};

test("an ID keeps its reply or refusal across continuations and after the end", async () => {
  const { start, run, assertClean, name, warnings } = setUpHandler();
  const { task } = await start(cart(2));
  const repeat = async () => {
    assert.equal(await run(task.request("add", 5, { id: "a" })), 5);
    const refusal = { code: "REQUEST_REFUSED", cause: "negative amount", message: /refused: negative amount$/ };
    await assert.rejects(run(task.request("add", -1, { id: "b" })), refusal);
  };
  await repeat();
  for (const total of [6, 7, 8]) {
    assert.equal(await run(task.request("add", 1)), total);
    assert.equal(await run(task.published("total")), total);
    await repeat();
  }
  assert.deepEqual(await run(Promise.all([task.request("add", 0), task.result()])), [8, 8]);
  await repeat();
  await assert.rejects(run(task.request("other", 1, { id: "a" })), /repeats the ID of a request "add"/);
  await assert.rejects(run(task.request("add", 1)), { code: "TASK_FINISHED" });
  await assertClean(name);
  assert.deepEqual(warnings(), []);
});

test("concurrent callers start one task, and exactly those with a reply are counted", async () => {
  const { define, world, run, name } = setUpHandler();
  define(cart(7)).start();
  const handles = [0, 1, 2].map(() => addClient(world).q.tasks.type(name).handle("cart"));
  const ask = (handle, at) =>
    outcomeOf(handle.request("add", at === 30 ? 0 : 1, { id: `r${at}`, start: { input: 0 } }));
  const all = await run(
    Promise.all(handles.map((h) => Promise.all(Array.from({ length: 60 }, (_, at) => ask(h, at))))),
  );
  const expected = Array.from({ length: 60 }, (_, at) => (at > 30 ? "TASK_FINISHED" : Math.min(30, at + 1)));
  assert.deepEqual(all, [expected, expected, expected]);
  assert.equal(await run(handles[0].result()), 30);
});

for (const code of ["TASK_FINISHED", "TASK_FAILED", "TASK_CANCELLED"]) {
  test(`received, unreceived and later requests get ${code}`, async () => {
    const { start, run, world } = setUpHandler();
    const { task } = await start(async (_, { receiveRequest, receive }) => {
      await (await receiveRequest("ask")).reply("first");
      await receiveRequest("ask");
      if ((await receive("end")) === "TASK_FAILED") throw new NonRetryableError("broken");
    });
    const ask = (...ids) => Promise.all(ids.map((id) => outcomeOf(task.request("ask", 1, { id }))));
    const waiting = ask("a", "b", "c");
    await world.advance(1_000);
    await run(code === "TASK_CANCELLED" ? task.cancel() : task.send("end", code));
    assert.deepEqual(await run(waiting), ["first", code, code]);
    assert.deepEqual(await run(ask("a", "b", "c", "d")), ["first", code, code, code]);
  });
}

for (const [from, second] of [
  [undefined, "fixed"],
  ["begin", "fixed"],
  [{ name: "ask", occurrence: 2 }, "REQUEST_UNANSWERED"],
]) {
  test(`a retry from ${JSON.stringify(from)} keeps the first reply, and settles the open request`, async () => {
    const { start, run } = setUpHandler();
    let version = "broken";
    const { task } = await start(async (_, { receiveRequest, step }) => {
      await step("begin", () => 1);
      for (let count = 0; ; count++) {
        const { reply } = await receiveRequest("ask");
        if (count === 1 && version === "broken") throw new NonRetryableError(version);
        await reply(version);
      }
    });
    const ask = (id) => run(outcomeOf(task.request("ask", 1, { id })));
    assert.deepEqual([await ask("a"), await ask("b")], ["broken", "TASK_FAILED"]);
    version = "fixed";
    await run(task.retry(from && { from }));
    assert.deepEqual([await ask("b"), await ask("a"), await ask("c")], [second, "broken", "fixed"]);
  });
}

for (const method of ["receive", "receiveRequest"]) {
  test(`a request that ${method} takes and leaves unanswered is rejected, and not delivered again`, async () => {
    const { start, run, world } = setUpHandler();
    let handled = 0;
    const { task } = await start(async (_, context) => {
      await context.sleep("later", 500);
      await context[method]("ask");
      await context.step("count", () => handled++);
      await (method === "receive" ? context.receive("never") : context.continueWith(null));
    });
    for (const _ of [1, 2])
      assert.equal(await run(outcomeOf(task.request("ask", 1, { id: "a" }))), "REQUEST_UNANSWERED");
    await world.advance(2_000);
    assert.equal(handled, 1);
  });
}

test("a call that gives up names the ID that gets the reply, as the ID of a send does", async () => {
  const { define, run, pause } = setUpHandler();
  const type = define(cart(10));
  const task = await run(type.submit(0));
  const controller = new AbortController();
  void pause(500).then(() => controller.abort());
  const ids = [];
  for (const options of [{ signal: controller.signal }, { timeoutMs: 500 }, { timeoutMs: 0 }]) {
    const error = await run(task.request("add", 1, options).catch((thrown) => thrown));
    assert.deepEqual([error.code, error.cause.code], ["OUTCOME_UNKNOWN", options.signal ? "ABORTED" : "TIMEOUT"]);
    assert.ok(error.message.includes(error.requestId));
    ids.push(error.requestId);
  }
  await assert.rejects(run(task.request("add", 1, { signal: controller.signal })), { code: "ABORTED" });
  await run(task.send("add", 1, { id: "sent" }));
  type.start();
  assert.deepEqual(await run(Promise.all([...ids, "sent"].map((id) => task.request("add", 1, { id })))), [1, 2, 3, 4]);
});

test("a request's receive can time out or lose a race, and then takes nothing", async () => {
  const { start, run, world, warnings } = setUpHandler();
  const { task } = await start(async (_, { receiveRequest, race }) => {
    const early = await receiveRequest("a", { timeoutMs: 10 });
    for (let count = 0; count < 3; count++) {
      const { winner, value } = await race({ a: receiveRequest("a", { timeoutMs: 60_000 }), b: receiveRequest("b") });
      await value.reply(winner === "a" ? value.value : winner);
    }
    return { early };
  });
  await world.advance(1_000);
  const calls = [task.request("b"), task.request("a", null), task.request("a"), task.result()];
  assert.deepEqual(await run(Promise.all(calls)), ["b", null, undefined, { early: null }]);
  assert.deepEqual(warnings(), []);
});

test("a later attempt that replies in another order answers each request", async () => {
  const { start, run } = setUpHandler();
  const { task } = await start(async (_, { receiveRequest, attempt }) => {
    const requests = [await receiveRequest("ask"), await receiveRequest("ask")];
    const answer = ({ reply, value }) => reply([value, attempt]);
    if (attempt > 1) return await Promise.all(requests.toReversed().map(answer));
    await answer(requests[0]);
    throw new Error("again");
  });
  assert.deepEqual((await run(Promise.all(["a", "b"].map((v) => task.request("ask", v))))).flat(), ["a", 1, "b", 2]);
});

test("an invalid call is refused, and leaves the request open", async () => {
  const { start, run, warnings } = setUpHandler();
  const large = "x".repeat(256 << 10);
  const { task } = await start(async (_, { receiveRequest, step, sleep }) => {
    const { reply, refuse } = await receiveRequest("ask");
    await assert.rejects(reply(large), /request.reply: value has 262146 bytes, limit is 262144/);
    await assert.rejects(refuse(7), /request.refuse: reason/);
    await step("inner", () => assert.rejects(reply(1), /request.reply cannot be called inside the step "inner"/));
    await refuse("too large");
    await assert.rejects(reply(1), /already answered/);
    await sleep("replay", 1_000);
    return "done";
  });
  for (const args of [
    ["ask", large],
    [""],
    ["ask", 1, { id: "" }],
    ["ask", 1, { ID: "a" }],
    ["ask", 1, { start: true }],
  ]) {
    await assert.rejects(run(task.request(...args)), { code: "INVALID_ARGUMENT", message: /^task.request/ });
  }
  await assert.rejects(run(task.request("ask")), { cause: "too large" });
  assert.equal(await run(task.result()), "done");
  assert.deepEqual(warnings(), []);
});

test("values, replies and reasons go through the codec", async () => {
  const { start, run, store } = setUpHandler();
  const codec = {
    encode: (value) => Buffer.from(JSON.stringify(value)).toString("hex"),
    decode: (bytes) => JSON.parse(Buffer.from(Buffer.from(bytes).toString(), "hex").toString()),
  };
  const handler = async (_, { receiveRequest }) => {
    for (;;) {
      const request = await receiveRequest("ask");
      await request[request.id](request.value);
    }
  };
  const { task } = await start(handler, { codec });
  assert.equal(await run(task.request("ask", "secret", { id: "reply" })), "secret");
  await assert.rejects(run(task.request("ask", "secret", { id: "refuse" })), { cause: "secret" });
  const { kvs } = await run(store.range(rangeRequest("task/", { rangeEnd: "task0" })));
  const stored = kvs.map(({ value }) => value).join();
  assert.match(stored, /"refused"/);
  assert.doesNotMatch(stored, /secret/);
});

test("a repeated step of another workflow makes one request, and a request to the own task warns", async () => {
  const { start, run, q, name, world, warnings } = setUpHandler();
  const { type, task } = await start((input, context) =>
    input === "self" ? context.step("ask", () => type.handle(context.id).request("add", 1)) : cart(9)(input, context),
  );
  const ask = async ({ key, attempt }) => {
    const total = await task.request("add", 3, { id: key });
    if (attempt === 1) throw new Error("again");
    return total;
  };
  const caller = q.tasks.define(`${name}-caller`, (_, { step }) => step("ask", ask, { attempts: 2 }));
  caller.start();
  assert.equal(await run((await run(caller.submit(null))).result()), 3);
  await run(type.submit("self"));
  await world.advance(60_000);
  assert.match(warnings().join(), /QUORATE_SELF_WAIT/);
});

test("the replay of a calling workflow sees the same refusal", async () => {
  const { start, run, q, name } = setUpHandler();
  const { task } = await start(cart(9));
  const seen = [];
  const caller = q.tasks.define(`${name}-caller`, async (_, { step, sleep }) => {
    const error = await step("ask", ({ key }) => task.request("add", -1, { id: key })).catch((thrown) => thrown);
    seen.push(`${error.code} ${error.reason}`);
    await sleep("replay", 1_000);
  });
  caller.start();
  await run((await run(caller.submit(null))).result());
  assert.deepEqual(seen, ["REQUEST_REFUSED negative amount", "REQUEST_REFUSED negative amount"]);
});

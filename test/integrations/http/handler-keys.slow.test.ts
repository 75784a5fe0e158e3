/** Different work has different idempotency keys, and repeated work has the same. Also the options of a request. */
import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { createHash, createHmac } from "node:crypto";
import { test } from "node:test";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { testCluster } from "../../../src/testkit/index.ts";
import { mockTask } from "../../../src/testkit/mock-contexts.ts";
import { endpoint, listen, newName, q, secrets, until } from "./handler-fixture.ts";

async function service(t, respond = () => [204], options = {}) {
  const keys = [];
  const { url } = await endpoint(t, (task, { request: { headers, url: path }, raw }) => {
    const [key, digest] = [headers["quorate-idempotency-key-v2"], createHash("sha256").update(raw).digest("hex")];
    const text = ["v1", "POST", "task-v2", path, headers["quorate-timestamp"], key, digest].join("\n");
    if (headers["quorate-signature-v2"] !== createHmac("sha256", secrets).update(text).digest("hex")) return [422];
    return respond(keys.push(key), task);
  });
  return { url, send: httpHandler(url, { secrets, ...options }), pattern: () => keys.map((key) => keys.indexOf(key)) };
}

function work(t, handler, name = newName()) {
  const type = q.tasks.define(name, handler, { attempts: 2, retry: () => 0 });
  const worker = type.start({ onShutdown: "requeue" }).on("failed", () => undefined);
  t.after(() => worker.drain());
  return { type, worker, run: async (input) => await (await type.submit(input, { id: "a" })).result() };
}

function warnings(t) {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  return () =>
    mock.calls.filter((call) => call.arguments[1].code === "QUORATE_HTTP_HANDLER").map((call) => call.arguments[0]);
}

test("types, reused IDs, continuations, steps, inputs and paths have their own keys", async (t) => {
  const warned = warnings(t);
  const { url, send, pattern } = await service(t);
  const other = httpHandler(`${url}/other`, { secrets });
  const { type, run } = work(t, send);
  await run(1);
  await type.handle("a").remove();
  await run(1);
  await work(t, async (isLast, task) => {
    await Promise.all([send(1, task), send(2, task), other(1, task), send(1, task, { key: "again" })]);
    await Promise.all([1, 2].map(() => task.step("remind", (step) => send(1, task, step))));
    if (!isLast) await task.continueWith(true);
  }).run(false);
  assert.deepEqual([pattern(), warned()], [Array.from({ length: 14 }, (_, at) => at), []]);
});

test("a request from a test cluster is signed with the service's time", async (t) => {
  const { url } = await endpoint(t, (_, { request }) => [200, { result: request.headers["quorate-timestamp"] }]);
  await using cluster = await testCluster({ members: 1 });
  const type = (await cluster.connect()).tasks.define("t", httpHandler(url, { secrets }));
  type.start();
  const before = Date.now();
  assert.ok(Number(await (await type.submit(null)).result()) >= before);
});

const callback = { url: "http://127.0.0.1/tasks/unused", timeoutMs: 60_000 };

for (const [name, wrap, options] of [
  ["a task", (send) => send, {}],
  ["a copied context", (send) => (input, task) => send(input, { ...task, signal: task.signal }), {}],
  ["a step whose input changes", (send) => (_, task) => task.step("a", (step) => send(Math.random(), task, step)), {}],
  ["a long job", (send) => send, { callback }],
] as const) {
  test(`${name} keeps its key over attempts, retry() and a takeover`, async (t) => {
    const { url, send, pattern } = await service(t, (count) => [[500], [500], undefined, [204]][count - 1], options);
    const { type, worker, run } = work(t, wrap(send));
    await assert.rejects(run(1), /500/);
    await type.handle("a").retry();
    await until("the third request is open", () => assert.equal(pattern().length, 3));
    await assert.rejects(worker.drain({ timeoutMs: 0 }), { code: "TIMEOUT" });
    work(t, wrap(httpHandler(url, { secrets, ...options })), type.name);
    await type.handle("a").result();
    assert.deepEqual(pattern(), [0, 0, 0, 0]);
  });
}

test("equal long jobs of one task have their own keys", async (t) => {
  const { send, pattern } = await service(t, (count) => [count === 2 ? 500 : 204], { callback });
  await work(t, async (_, task) => [await send(1, task), await send(1, task)]).run();
  assert.deepEqual(pattern(), [0, 1, 1]);
});

test("a third argument without a key gets a warning", async (t) => {
  const [warned, { send }] = [warnings(t), await service(t)];
  await work(t, (_, task) => send(3, task, { key: 3 })).run();
  assert.match(warned().join(), /third argument is ignored/);
});

const inTurn = async (call) => [await call(1), await call(2)];

for (const [name, calls] of Object.entries({
  "in one step": (send, task) => task.step("pay", (step) => inTurn((input) => send(input, task, step))),
  "at once": (send, task) => task.step("pay", (step) => Promise.all([1, 2].map((input) => send(input, task, step)))),
  "in two steps": (send, task) => inTurn((input) => task.step("pay", () => send(input, task, { key: "k" }))),
  "without steps": (send, task) => inTurn((input) => send(input, task, { key: "k" })),
})) {
  test(`a second input under one key ${name} is not sent, and fails the task despite a catch`, async (t) => {
    const inputs = [];
    const { send } = await service(t, (_, { input }) => [204, void inputs.push(input)]);
    let [runs, compensations] = [0, 0];
    const { run } = work(
      t,
      (_, task) => (runs++, calls(send, task).catch(() => task.step("undo", () => compensations++))),
    );
    await assert.rejects(run(), { code: "TASK_FAILED", message: /different inputs and one idempotency key/ });
    assert.deepEqual([inputs.includes(2), runs, compensations], [false, 1, 0]);
  });
}

test("a key takes the same input again, and another after its call or its step has failed", async (t) => {
  const { send, pattern } = await service(t, (_, { input }) => [input === "bad" ? 500 : 204]);
  await work(t, async (_, task) => {
    await task.step("same", (step) => inTurn(() => send(1, task, step)));
    await task.step("corrected", (step) => send("bad", task, step).catch(() => send("good", task, step)));
    for (const third of [(step) => step, () => ({ key: "k" })]) {
      await task.step("repeated", async (step) => {
        await send(step.attempt, task, third(step));
        assert.equal(step.attempt, 2);
      });
    }
  }).run();
  assert.deepEqual(pattern(), [0, 0, 2, 2, 4, 4, 6, 6]);
});

test("an error that is empty, or beside a result, completes the task", async (t) => {
  const { send } = await service(t, (_, { input }) => [200, input]);
  for (const error of [null, "", false, 0]) assert.equal(await send({ result: null, error }, mockTask()), null);
  for (const result of [1, 0, false, ""]) assert.equal(await send({ result, error: "slow" }, mockTask()), result);
});

for (const [name, through] of [
  ["directly", (call) => call()],
  ["through a pool without its async context", AsyncResource.bind((call) => call())],
] as const) {
  test(`a step that calls ${name} without a key fails its task, also after retry()`, async (t) => {
    const { send, pattern } = await service(t);
    let [compensations, isFixed] = [0, false];
    const { type, run } = work(t, async (_, task) => {
      try {
        await task.step("pay", (step) => through(() => send(1, task, isFixed ? step : undefined)));
      } catch {
        await task.step("undo", () => compensations++);
      }
    });
    const refusal = { code: "TASK_FAILED", message: /inside the step "pay" without its context/ };
    await assert.rejects(run(), refusal);
    await type.handle("a").retry();
    await assert.rejects(type.handle("a").result(), refusal);
    assert.deepEqual(pattern(), []);
    isFixed = true;
    await type.handle("a").retry();
    await type.handle("a").result();
    assert.deepEqual([pattern(), compensations], [[0], 0]);
  });
}

test("a call beside a running step is sent", async (t) => {
  const { send, pattern } = await service(t);
  const [started, sent] = [Promise.withResolvers(), Promise.withResolvers()];
  await work(t, async (_, task) => {
    const beside = started.promise.then(() => send(1, task)).then(sent.resolve);
    await Promise.all([task.step("slow", () => (started.resolve(), sent.promise)), beside]);
  }).run();
  assert.deepEqual(pattern(), [0]);
});

test("a step that an earlier run has started is not refused, but the next one is", async (t) => {
  const { send, pattern } = await service(t);
  const started = Promise.withResolvers();
  const { type, worker } = work(t, (_, task) => task.step("a", () => new Promise(() => started.resolve())));
  const handle = await type.submit();
  await started.promise;
  await assert.rejects(worker.drain({ timeoutMs: 0 }), { code: "TIMEOUT" });
  const handler = async (_, task) => {
    for (const name of ["a", "b"]) await task.step(name, () => send(1, task));
  };
  work(t, handler, type.name);
  await assert.rejects(handle.result(), /inside the step "b"/);
  assert.deepEqual(pattern(), [0]);
});

test("headers go with the probe and the task", async (t) => {
  const seen = [];
  const url = await listen(t, ({ method, headers }, response) => {
    seen.push(`${method} ${headers.authorization}`);
    response.writeHead(204).end();
  });
  await httpHandler(url, { secrets, headers: { Authorization: "Bearer a" } })(1, mockTask());
  assert.deepEqual(seen, ["HEAD Bearer a", "POST Bearer a"]);
});

test("a further status costs an attempt only if the task may have run", async (t) => {
  let head = 200;
  const { url, tasks } = await endpoint(t, ({ input }) => [input], { head: () => head });
  const send = (status) =>
    httpHandler(url, { secrets, outageStatuses: [521], gatewayStatuses: [520] })(status, mockTask());
  await assert.rejects(send(521), { scope: "worker" });
  await assert.rejects(send(520), /may have run/);
  await assert.rejects(send(523), /responded with 523/);
  for (head of [520, 521]) await assert.rejects(send(204), { scope: "worker" });
  assert.equal(tasks.length, 3);
  const warned = warnings(t);
  httpHandler(url, { secrets, outageStatuses: [521, 524] });
  assert.match(warned()[0], /has 524, after which/);
});

test("a service that passes its probes but fails each task gets one in 10 s, and one warning a minute", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  const [start, sent] = [Math.ceil(performance.now()), []];
  let now = 0;
  const { send } = await service(t, () => [502, sent.push(now)]);
  t.mock.method(performance, "now", () => start + now);
  for (; now < 70_000; now += 250) await assert.rejects(send(1, mockTask()));
  assert.deepEqual(sent, [0, 250, 750, 1_750, 3_750, 7_750, 15_750, 25_750, 35_750, 45_750, 55_750, 65_750]);
  assert.equal(mock.calls.filter((call) => call.arguments[1].code === "QUORATE_ENDPOINT_DOWN").length, 2);
});

test("invalid options are refused, without a header's value", async (t) => {
  const { url } = await service(t);
  for (const [options, message] of [
    [{ headers: { a: "hidden\n" } }, /line break/],
    [{ headers: { a: undefined } }, /give a string/],
    [{ headers: { "a b": "hidden" } }, /invalid name/],
    [{ headers: { "Quorate-Key": "hidden" } }, /reserved/],
    [{ headers: new Headers({ a: "hidden" }) }, /plain object/],
    [{ headers: "a: hidden" }, /plain object/],
    [{ outageStatuses: [200] }, /outageStatuses/],
    [{ signedPath: "run" }, /signedPath/],
    [{ probe: false }, /afterFailure/],
  ] as const) {
    assert.throws(
      () => httpHandler(url, { secrets, ...options }),
      (error) => message.test(error.message) && !error.message.includes("hidden"),
    );
  }
});

test("the option resetsAttempts, and not a step's name, decides whether attempts start again", async (t) => {
  const run = (options) =>
    work(t, async (_, task) => {
      for (let n = 0; n < task.attempt; n++) {
        await task.step("quorate.http.a", () => n, options);
        await task.sleep("quorate.http.b", 0, options);
        await task.receive("quorate.http.c", { timeoutMs: 0, ...options });
      }
      if (task.attempt < 3) throw new Error(`attempt ${task.attempt}`);
    }).run();
  await run({});
  await assert.rejects(run({ resetsAttempts: false }), /attempt 2/);
});

test("a large integer fails a task only inside its result", async (t) => {
  const { send } = await service(t, (_, { input }) => [200, input]);
  const respond = (result) => send(`{"ns":1798687437123456789,"result":${result}}`, mockTask());
  assert.deepEqual([await respond("1"), await respond('["€",1.5,{"a":0}]')], [1, ["€", 1.5, { a: 0 }]]);
  await assert.rejects(respond('{"ids":[9007199254740993]}'), /9007199254740993.*as a string/);
});

test("retry({ from }) gives a repeated step a new key", async (t) => {
  const { send, pattern } = await service(t);
  const { type, run } = work(t, async (_, task) => {
    await task.step("a", (step) => send(1, task, step));
    await task.step("b", (step) => send(1, step));
  });
  await assert.rejects(run(), /\(input, task, step\)/);
  await type.handle("a").retry({ from: "a" });
  await assert.rejects(type.handle("a").result());
  assert.deepEqual(pattern(), [0, 1]);
});

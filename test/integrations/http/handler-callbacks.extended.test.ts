/** Long jobs: a callback is either refused, or decides its attempt. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { structured } from "../../../src/client/codec/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { TaskHandle } from "../../../src/work/tasks/handle.ts";
import { endpoint, listen, newName, q, serve, until } from "./handler-fixture.ts";

/** The API refuses every other request, so a callback depends on its token alone. */
async function longJobs(t, respond = () => [202], { timeoutMs = 3_600_000, attempts = 3, ...options } = {}) {
  const name = newName();
  const api = await listen(
    t,
    taskApi({ types: [q.tasks.type(name, { codec: options.codec })], authorize: () => false }),
  );
  const { url, tasks } = await endpoint(t, respond);
  const callback = { url: `${api}/tasks/${name}`, timeoutMs };
  const start = (http) => serve(t, url, { name, attempts, ...options, http: { callback, ...http } });
  const request = (index) => until(`request ${index} has arrived`, () => tasks[index] ?? assert.fail());
  return { ...start(), start, tasks, request };
}

async function callBack({ callback }, body, token = callback.token) {
  const response = await fetch(callback.url, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    body: typeof body === "string" ? body : JSON.stringify(body),
  });
  return (await response.json()).duplicate === true ? "duplicate" : response.status;
}

const suspended = (handle) => until("the task waits", async () => assert.ok((await handle.status()).waitingFor));

test("a job with one attempt outlasts its worker and its secret, and the first callback stands", async (t) => {
  const { type, worker, start, tasks } = await longJobs(t, undefined, { attempts: 1, codec: structured() });
  const handle = await type.submit(null, { id: "a/ b?ü#%" });
  await suspended(handle);
  await worker.drain();
  assert.equal(await callBack(tasks[0], { result: null }), 200);
  assert.equal(await callBack(tasks[0], { result: 2 }), "duplicate");
  start({ secrets: "another secret for the tests" });
  assert.equal(await handle.result(), null);
  assert.equal(await callBack(tasks[0], { result: 3 }), "duplicate");
  assert.equal(tasks.length, 1);
  assert.ok(!JSON.stringify(await handle.status({ details: true })).includes(tasks[0].callback.token));
});

test("an API that lacks the task's key asks for the callback again", async (t) => {
  const codecWith = (id) => encrypted({ keys: [{ id, secret: crypto.getRandomValues(new Uint8Array(32)) }] });
  const { type, tasks } = await longJobs(t, undefined, { codec: codecWith("a") });
  const handle = await type.submit(null);
  await suspended(handle);
  const { callback } = tasks[0];
  const { pathname } = new URL(callback.url);
  const store = new Proxy(q.store, { get: (target, name) => target[name]?.bind?.(target) ?? target[name] });
  const types = [new Quorate(store).tasks.type(pathname.split("/")[2], { codec: codecWith("b") })];
  const url = (await listen(t, taskApi({ types, authorize: () => false }))) + pathname;
  assert.equal(await callBack({ callback: { ...callback, url } }, { result: 1 }), 503);
  assert.equal(await callBack(tasks[0], { result: 1 }), 200);
  assert.equal(await handle.result(), 1);
});

test("a callback before the response decides, whatever the response is", async (t) => {
  const statuses = [];
  const { run } = await longJobs(t, async (task, { response }) => {
    statuses.push(await callBack(task, { result: "early" }));
    return task.input ?? void response.destroy();
  });
  for (const response of [[202], [204], [422], [500], null]) assert.equal(await run(response), "early");
  assert.deepEqual(statuses, [200, 200, 200, 200, 200]);
});

test("a former attempt's callback is refused", async (t) => {
  const { type, request } = await longJobs(t, ({ attempt }) => [attempt === 1 ? 500 : 202]);
  const handle = await type.submit();
  const [former, current] = [await request(0), await request(1)];
  assert.ok(BigInt(current.fence) > BigInt(former.fence));
  assert.equal(await callBack(former, { result: "former" }), 409);
  assert.equal(await callBack(current, { result: "current" }), 200);
  assert.equal(await handle.result(), "current");
  assert.equal(await callBack(former, { result: "former" }), 409);
});

test("a job that never calls back uses its attempts, and retry() gives it new ones", async (t) => {
  const backoffs = [];
  const { type, tasks } = await longJobs(t, undefined, { timeoutMs: 20, retry: (n) => backoffs.push(n) });
  const handle = await type.submit();
  await assert.rejects(handle.result(), /no callback reached .* within 20 ms/);
  assert.equal(await callBack(tasks[2], { result: "late" }), 409);
  assert.deepEqual(backoffs, [1, 2]);
  await handle.retry();
  await assert.rejects(handle.result(), /no callback/);
  assert.deepEqual(
    tasks.map(({ attempt }) => attempt),
    [1, 2, 3, 1, 2, 3],
  );
});

test("a callback selects a snooze, a retry or a final failure", async (t) => {
  const { type, request, tasks, failures } = await longJobs(t);
  const handle = await type.submit();
  for (const [at, body] of [{ snoozeMs: 10 }, { error: "busy" }, { error: "corrupt", retry: false }].entries()) {
    assert.equal(await callBack(await request(at), body), 200);
  }
  await assert.rejects(handle.result(), /corrupt/);
  await handle.retry();
  await callBack(await request(3), { result: 1 });
  assert.equal(await handle.result(), 1);
  assert.deepEqual(
    tasks.map(({ attempt }) => attempt),
    [1, 1, 2, 1],
  );
  assert.deepEqual(
    failures.map(({ willRetry }) => willRetry),
    [true, false],
  );
});

test("a callback is refused after a cancellation, and by a new task with the same ID", async (t) => {
  const { type, tasks } = await longJobs(t);
  const handle = await type.submit();
  await suspended(handle);
  await handle.cancel();
  assert.equal(await callBack(tasks[0], { result: 1 }), 409);
  await handle.remove();
  assert.equal(await callBack(tasks[0], { result: 1 }), 401);
  await suspended(await type.submit(null, { id: handle.id }));
  assert.equal(await callBack(tasks[0], { result: 1 }), 401);
});

test("a callback is refused if its attempt ends while it is being stored", async (t) => {
  const response = Promise.withResolvers();
  const { type, request } = await longJobs(t, ({ attempt }) => (attempt === 1 ? response.promise : [202]));
  const handle = await type.submit();
  const send = handle.send.bind(handle);
  t.mock.method(TaskHandle.prototype, "send", async (...args) => {
    response.resolve([500]);
    await request(1);
    return await send(...args);
  });
  assert.equal(await callBack(await request(0), { result: 1 }), 409);
});

test("of the callbacks that race their timeouts, exactly the acknowledged ones count", async (t) => {
  const statuses = [];
  const report = async (task) => {
    await new Promise((resolve) => setTimeout(resolve, task.input * 4));
    let status;
    do status = await callBack(task, { result: 1 });
    while (status === 503);
    return status === "duplicate" ? 200 : status;
  };
  const respond = (task) => {
    statuses[task.input] = report(task);
    return [202];
  };
  const { run } = await longJobs(t, respond, { attempts: 1, timeoutMs: 30, concurrency: 8 });
  const outcomes = await Promise.allSettled(Array.from({ length: 60 }, (_, at) => run(at)));
  assert.deepEqual(
    await Promise.all(statuses),
    outcomes.map(({ status }) => (status === "fulfilled" ? 200 : 409)),
  );
});

test("an invalid callback leaves the attempt open", async (t) => {
  const { type, request } = await longJobs(t);
  const [handle] = [await type.submit(), await request(0), await type.submit()];
  const [task, other] = [await request(0), await request(1)];
  for (const token of ["", "wrong", other.callback.token])
    assert.equal(await callBack(task, { result: 1 }, token), 401);
  for (const body of [
    "{",
    [],
    {},
    { result: 1, error: "a" },
    { result: 1, retry: true },
    { error: 1 },
    { error: "a", retry: "no" },
    { snoozeMs: -1 },
    '{"result":9007199254740993}',
  ]) {
    assert.equal(await callBack(task, body), 400, JSON.stringify(body));
  }
  assert.equal(await callBack(task, { result: "x".repeat(300_000) }), 413);
  assert.equal(await callBack(task, { result: "x".repeat(200_000) }), 200);
  assert.equal((await handle.result()).length, 200_000);
});

test("snoozes add no steps, and the secret can change between them", async (t) => {
  let response = [429, "", { "retry-after": "0" }];
  const { type, worker, start, request, tasks } = await longJobs(t, () => response, { attempts: 1 });
  const handle = await type.submit();
  await request(2);
  await worker.drain();
  assert.equal((await handle.status({ details: true })).steps.length, 1);
  response = [202];
  const next = request(tasks.length);
  start({ secrets: "another secret for the tests" });
  assert.equal(await callBack(await next, { result: 1 }), 200);
  assert.equal(await handle.result(), 1);
});

test("a long job frees its worker, and holdWhileWaiting keeps its key's slot", async (t) => {
  const { type, tasks, request } = await longJobs(t, undefined, { perKey: { concurrency: 1, holdWhileWaiting: true } });
  await suspended(await type.submit("a1", { key: "a" }));
  const second = await type.submit("a2", { key: "a" });
  await suspended(await type.submit("b1", { key: "b" }));
  assert.equal((await second.status()).state, "blocked");
  await callBack(tasks[0], { result: 1 });
  assert.equal((await request(2)).input, "a2");
});

test("retry() applies a stored callback whose only attempt was lost", async (t) => {
  const { type, worker, start, tasks } = await longJobs(t, undefined, { attempts: 1 });
  const handle = await type.submit();
  await suspended(handle);
  await worker.drain();
  assert.equal(await callBack(tasks[0], { result: 1 }), 200);
  const hang = (_, { signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve));
  const broken = q.tasks.type(type.name, { attempts: 1, runMs: 500 }).work(hang);
  await assert.rejects(handle.result(), { code: "TASK_FAILED" });
  await broken.drain();
  start();
  await handle.retry();
  assert.deepEqual([await handle.result(), tasks.length], [1, 1]);
});

test("attempts that are interrupted before a response have their own tokens, and are limited", async (t) => {
  const { run, tasks } = await longJobs(t, () => undefined, { attempts: 2, runMs: 500 });
  await assert.rejects(run(), { code: "TASK_FAILED" });
  assert.ok(tasks.every(({ attempt }) => attempt <= 2));
  assert.equal(new Set(tasks.map(({ callback }) => callback.token)).size, tasks.length);
});

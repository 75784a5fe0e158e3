/** An outage of one endpoint or one limit key leaves the other tasks running, and `onOutage` selects what a call does. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { mockTask } from "../../../src/testkit/mock-contexts.ts";
import { endpoint, listen, newName, q, secrets, until } from "./handler-fixture.ts";

const withKey = (key: string, id: string) => mockTask({ id, info: () => ({ ...mockTask().info(), key }) });

function work(t, handler, options = {}) {
  const type = q.tasks.define(newName(), handler, { attempts: 1, ...options });
  const worker = type.start({ concurrency: 8 });
  t.after(() => worker.drain());
  return type;
}

/** A service that passes its probes and responds with the input as its status, under a clock that the test sets. */
async function withClock(t, head = () => 200) {
  const { url, tasks } = await endpoint(t, ({ input }) => [input], { head });
  const clock = { now: Math.ceil(performance.now()) };
  t.mock.method(performance, "now", () => clock.now);
  return { clock, tasks, send: httpHandler(url, { secrets }) };
}

for (const [onOutage, options] of [
  ["wait", {}],
  ["snooze", { deadlineMs: 600_000 }],
] as const) {
  test(`with "${onOutage}", a task runs behind the backlog of a dead endpoint`, async (t) => {
    const handlerFor = async (status) =>
      httpHandler((await endpoint(t, () => [status], { head: () => status })).url, { secrets, onOutage });
    const channels = { mail: await handlerFor(204), sms: await handlerFor(502) };
    const type = work(t, (input, task) => channels[input](input, task), options);
    await type.submitAll(Array.from({ length: 100 }, () => ({ input: "sms" })));
    await (await type.submit("mail")).result({ timeoutMs: 50_000 });
    assert.equal((await type.counts()).failed, 0);
  });
}

test("a catch around a step falls back to another service", async (t) => {
  const backup = httpHandler((await endpoint(t, () => [200, { result: "backup" }])).url, { secrets });
  for (const [head, status] of [
    [502, 200],
    [200, 503],
    [200, 429],
    [200, 404],
  ]) {
    const { url } = await endpoint(t, () => [status, "", { "retry-after": "60" }], { head: () => head });
    const primary = httpHandler(url, { secrets, onOutage: "fail" });
    const type = work(t, async (input, task) => {
      try {
        return await task.step("primary", (step) => primary(input, task, step), { attempts: 1 });
      } catch (error) {
        return [error.code, await task.step("backup", (step) => backup(input, task, step))];
      }
    });
    assert.deepEqual(await (await type.submit(1)).result(), ["ENDPOINT_DOWN", "backup"]);
  }
  const broken = httpHandler((await endpoint(t, () => [502])).url, { secrets, onOutage: "fail" });
  await assert.rejects(broken(1, mockTask()), (error) => /may have run/.test(error.message) && !("code" in error));
});

test("keys that keep failing hold back neither a new key nor one that has failed once", async (t) => {
  const { clock, send } = await withClock(t);
  for (let n = 0; n < 21; n++) {
    clock.now += 10_000;
    await assert.rejects(send(502, withKey(`broken-${n % 3}`, `${n}`)), /may have run/);
  }
  await assert.rejects(send(502, withKey("good", "a")), /may have run/);
  clock.now += 2_000;
  await assert.rejects(send(502, withKey("broken-0", "b")), { name: "UnavailableError" });
  assert.equal(await send(204, withKey("good", "a")), null);
});

test("a service that fails every key gets about one task in 10 s", async (t) => {
  const { clock, send, tasks } = await withClock(t);
  for (let second = 0; second < 200; second++, clock.now += 1_000) {
    if (second === 100) tasks.length = 0;
    for (let n = 0; n < 30; n++) await assert.rejects(send(502, withKey(`${n}`, `${second}-${n}`)));
  }
  assert.ok(tasks.length >= 10 && tasks.length <= 20, `${tasks.length} requests`);
});

test("the tasks of an established outage share probes", async (t) => {
  let [status, probes] = [502, 0];
  const { clock, send } = await withClock(t, () => {
    probes += 1;
    return status;
  });
  for (let n = 0; n < 50; n++) await assert.rejects(send(204, mockTask()), /HEAD/);
  assert.equal(probes, 8);
  status = 200;
  clock.now += 200;
  await until("it recovers", () => send(204, mockTask()));
});

test("after a slow failure, no task waits for a probe's timeout", async (t) => {
  const { clock } = await withClock(t);
  let probes = 0;
  const url = await listen(t, (_, response) => {
    clock.now += 1_000;
    if (++probes === 1) response.writeHead(504).end();
  });
  const send = httpHandler(url, { secrets });
  for (let n = 0; n < 3; n++, clock.now += 1_000) await assert.rejects(send(1, mockTask()), /status 504/);
});

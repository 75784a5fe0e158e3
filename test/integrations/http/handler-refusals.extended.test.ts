/** Refused tasks do not stall the others, and a wrong secret neither uses attempts nor floods the service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { mockTask } from "../../../src/testkit/mock-contexts.ts";
import { endpoint, secrets, serve, until } from "./handler-fixture.ts";

const backlog = (length, input) => Array.from({ length }, () => ({ input }));
const callback = { url: "http://127.0.0.1/tasks/unused", timeoutMs: 60_000 };

for (const [count, kind, workers, http] of [
  [20, "tasks", 1, {}],
  [100, "long jobs", 1, { callback }],
  [300, "tasks of three workers", 3, {}],
  [2_000, "tasks", 1, {}],
] as const) {
  test(`a good task runs behind ${count} refused ${kind}`, async (t) => {
    const { url, tasks } = await endpoint(t, ({ input }) => [input]);
    const { type, run } = serve(t, url, { concurrency: 16, http });
    for (let n = 1; n < workers; n++) {
      const worker = type.work(httpHandler(url, { secrets }), { concurrency: 16 });
      t.after(() => worker.drain({ timeoutMs: 30_000 }));
    }
    await run(204);
    await type.submitAll(backlog(count, 404));
    await (await type.submit(204)).result({ timeoutMs: 180_000 });
    t.diagnostic(`${tasks.length} requests`);
    assert.ok(tasks.length < 4 * workers * count);
  });
}

test("a wrong secret costs no attempts, and few requests once each task was tried", async (t) => {
  let status = 401;
  const { url, tasks } = await endpoint(t, () => [status]);
  const { type } = serve(t, url, { concurrency: 8 });
  const handles = await type.submitAll(backlog(100, null));
  await until("each task was tried", () => assert.equal(new Set(tasks.map(({ id }) => id)).size, 100));
  const before = tasks.length;
  await sleep(5_000);
  t.diagnostic(`${before} requests, and ${tasks.length - before} in the next 5 s`);
  assert.ok(tasks.length - before < 60);
  status = 204;
  await Promise.all(handles.map((handle) => handle.result({ timeoutMs: 90_000 })));
});

test("the repetitions of many refused tasks are spread out, once the service has served another", async (t) => {
  const send = httpHandler((await endpoint(t, ({ input }) => [input])).url, { secrets, probe: "afterFailure" });
  const now = Math.ceil(performance.now());
  t.mock.method(performance, "now", () => now);
  const refuseAll = async () => {
    const delays = [];
    for (let n = 0; n < 302; n++)
      await send(404, mockTask({ id: `${n}` })).catch((error) => delays.push(error.retryAfterMs));
    return delays.filter(Boolean);
  };
  assert.deepEqual(await refuseAll(), []);
  await send(204, mockTask());
  assert.deepEqual(await refuseAll(), [30_100, 30_200]);
});

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { type TestContext, test } from "node:test";
import type { Histogram } from "@opentelemetry/sdk-metrics";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { snooze } from "../../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { createMonitor, type Monitor } from "../../../src/integrations/monitoring/index.ts";
import { bind } from "../../../src/shared/node/bind.ts";
import { addClient, type TestClient } from "../../jobs/program.ts";
import { registerSdk } from "./sdk.ts";

function scenario(name: string, body: (t: TestContext, client: TestClient) => Promise<void>): void {
  test(name, async (t) => {
    const world = new MemoryWorld();
    await world.runUntil(body(t, addClient(world)));
  });
}

/** Returns the rounded values of the series that have a label with this value. */
async function values(monitor: Monitor, name: string, label?: string): Promise<number[]> {
  return (await monitor.metrics())
    .split("\n")
    .filter((line) => line.startsWith(`quorate_${name}`) && (label === undefined || line.includes(`"${label}"`)))
    .map((line) => Math.round(Number(line.split(" ").at(-1))));
}

scenario("the SDK and a later monitor report the same backlog, durations and outcomes", async (t, { q, sleep }) => {
  const sdk = registerSdk(t);
  const type = q.tasks.define("both", () => sleep(3_000));
  const monitor = createMonitor(q);
  const task = await type.submit(null);
  await type.submit(null, { delayMs: 3_600_000 });
  await type.pause();
  type.start();
  await sleep(7_000);
  const expect = async (name: string, suffix: string, expected: number[]) => {
    assert.deepEqual(await values(monitor, `task_${name.replaceAll(".", "_")}${suffix}`, "both"), expected);
    const points = await sdk.points<number | Histogram>(`quorate.task.${name}`);
    return points.map(({ value }) => Math.round(typeof value === "number" ? value : (value.sum ?? -1)));
  };
  assert.deepEqual(await expect("outcomes", "_total", [0, 0, 0, 0]), [0, 0, 0, 0]);
  assert.deepEqual(await expect("ready", "", [1]), [1]);
  assert.deepEqual(await expect("paused", "", [1]), [1]);
  assert.deepEqual(await expect("oldest_ready.age", "_seconds", [7]), [7]);
  await type.resume();
  await sleep(1_000);
  assert.deepEqual(await expect("queue.duration", "_seconds_sum", [7]), [7]);
  await task.result();
  assert.deepEqual(await expect("run.duration", "_seconds_sum", [3]), [3]);
});

scenario("queue time excludes delays, backoff, snoozes, sleeps and earlier runs", async (_, { q, sleep }) => {
  const monitor = createMonitor(q);
  let runs = 0;
  const type = q.tasks.type("waits", { retry: (attempt) => (attempt === 1 ? 0 : 5_000) });
  type.work(async (_input, task) => {
    await sleep(2_000);
    if (++runs === 1) throw snooze(5_000);
    if (runs < 4) throw new Error("again");
    await task.sleep("nap", 5_000);
  });
  await (await type.submit(null, { delayMs: 5_000 })).result();
  await sleep(100);
  assert.deepEqual(await values(monitor, "task_queue_duration_seconds_count", "waits"), [5]);
  assert.deepEqual(await values(monitor, "task_queue_duration_seconds_sum", "waits"), [0]);
  assert.deepEqual(await values(monitor, "task_outcomes", "waits"), [1, 0, 0, 2]);
});

scenario("lock waits and lost sessions are counted, and closed sessions are not", async (_, { q, sleep }) => {
  const monitor = createMonitor(q);
  await q.lock("order/7").run(async () => undefined);
  assert.deepEqual(await values(monitor, "lock_wait_duration_seconds_count", "order/*"), [1]);
  await (await q.session()).close();
  assert.deepEqual(await values(monitor, "sessions_lost"), [0]);
  await q.store.revokeLease((await q.session()).id);
  await q.session();
  await sleep(11_000);
  await q.close();
  await sleep(11_000);
  assert.deepEqual(await values(monitor, "sessions_lost"), [1]);
});

scenario("labels are bounded, and queues do not displace task types", async (_, { q }) => {
  const monitor = createMonitor(q);
  for (let at = 0; at < 105; at++) q.queue(`q${at}`);
  for (let at = 0; at < 105; at++)
    await q.tasks
      .define(`t${at}`, () => 1)
      .start()
      .drain();
  assert.equal((await values(monitor, "task_ready")).length, 100);
  assert.equal((await values(monitor, "task_outcomes", "done")).length, 101);
  assert.equal((await values(monitor, "task_outcomes", "_OTHER")).length, 4);
});

test("an outage fails only readiness, and leaves out the backlog", async (t) => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  assert.throws(() => createMonitor(Promise.resolve(q) as never), { code: "INVALID_ARGUMENT" });
  let isReady = (): boolean => true;
  const monitor = createMonitor(q, { isReady: () => isReady() });
  await using server = createServer((request, response) =>
    monitor(request, response, () => response.writeHead(418).end()),
  );
  const { port } = await bind(server, { host: "127.0.0.1", port: 0 });
  const statuses = () =>
    Promise.all(
      ["metrics?a", "livez", "readyz", "other"].map(
        async (path) => (await fetch(`http://127.0.0.1:${port}/${path}`, { method: "HEAD" })).status,
      ),
    );
  q.tasks.type("unreadable");
  let error = new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, "no response");
  for (const method of ["range", "txn"] as const) t.mock.method(store, method, () => Promise.reject(error));
  assert.deepEqual(await statuses(), [200, 200, 503, 418]);
  assert.deepEqual(await values(monitor, "task_ready"), []);
  assert.deepEqual(await values(monitor, "queue_unreadable"), [1]);
  error = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "not this key");
  assert.deepEqual(await statuses(), [200, 200, 200, 418]);
  isReady = () => assert.fail();
  await world.runUntil(q.close());
  assert.deepEqual(await statuses(), [200, 503, 503, 418]);
});

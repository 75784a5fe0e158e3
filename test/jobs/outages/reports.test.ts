/** What the registry, a task's status, the metrics and a waiting caller learn about an outage. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { unavailable } from "../../../src/core.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { decodeRegistration } from "../../../src/work/handlers/worker-registry.ts";
import { oldCodec } from "../../data/encryption/sample-keys.ts";
import { addClient } from "../program.ts";

const CODE = "UNAVAILABLE";
const CAUSE = { code: CODE, message: "the database is down" };

/** Starts an outage that lasts until `database.problem` is null. The worker checks every minute. */
async function setUp(name, options = {}, problem = CAUSE.message) {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const run = (promise) => world.runUntil(promise);
  const database = { problem };
  const handler = () => database.problem && unavailable(database.problem, { retryAfterMs: 60_000 });
  const type = q.tasks.define(name, handler, options);
  const worker = type.start();
  const first = await run(type.submit(null, { id: "first" }));
  await world.advance(1_000);
  const gauges = async () =>
    (await run(createMonitor(q).metrics()))
      .split("\n")
      .filter((line) => line.startsWith(`quorate_task_workers_unavailable{quorate_task_type="${name}"`))
      .map((line) => line.replace(/.*reason="(.*)"}/, "$1"));
  return { world, q, run, database, type, worker, first, gauges };
}

test("tasks that no worker has touched say why they wait, until the outage ends", async () => {
  const { world, run, database, type, gauges } = await setUp("untouched", { perKey: { concurrency: 1 } });
  const submitted = { ready: {}, admitted: { key: "k" }, blocked: { key: "k" }, delayed: { delayMs: 3_600_000 } };
  for (const [id, options] of Object.entries(submitted)) {
    const task = await run(type.submit(null, { id, ...options }));
    assert.deepEqual((await run(task.status())).postponed, id === "delayed" ? undefined : CAUSE, id);
  }
  const postponed = async () =>
    (await run(Array.fromAsync(type.list()))).flatMap((task) => (task.postponed ? task.id : []));
  assert.deepEqual(await postponed(), ["admitted", "blocked", "first", "ready"]);
  assert.deepEqual(await gauges(), [`${CODE} 1`]);

  database.problem = null;
  await world.advance(90_000);
  assert.deepEqual(await postponed(), []);
  assert.deepEqual(
    (await run(type.workers())).map((worker) => worker.unavailable),
    [undefined],
  );
  assert.deepEqual(await gauges(), [`${CODE} 0`]);
});

test("an outage does not explain a wait for a busy worker, unless that is paused", async () => {
  const { world, run, type } = await setUp("busy");
  const { q, sleep } = addClient(world);
  const healthy = q.tasks.define("busy", () => sleep(10_000)).start();
  await world.advance(2_000);
  const task = await run(type.submit(null));
  assert.equal((await run(task.status())).postponed, undefined);
  await run(healthy.pause());
  assert.deepEqual((await run(task.status())).postponed, CAUSE);
});

test("a changing reason keeps one series and the start time, and is truncated", async () => {
  const { world, run, database, type, gauges } = await setUp("changing");
  const [before] = await run(type.workers());
  assert.equal(before.paused, undefined);
  database.problem = "x".repeat(100_000);
  await world.advance(90_000);
  const [after] = await run(type.workers());
  assert.deepEqual(after.unavailable, { ...before.unavailable, message: `${"x".repeat(1_023)}…` });
  assert.deepEqual(await gauges(), [`${CODE} 1`]);
});

for (const stop of ["drain", "close"]) {
  test(`the gauge and the reason end with ${stop}()`, async () => {
    const { world, q, run, worker, gauges } = await setUp(stop);
    await run(stop === "drain" ? worker.drain() : q.close());
    assert.deepEqual(await gauges(), [`${CODE} 0`]);
    assert.deepEqual(await run(addClient(world).q.workers()), []);
  });
}

test("the reason of an encrypted type needs its key", async () => {
  const { world, q, run, type, first } = await setUp("secret", { codec: oldCodec }, "card 4111");
  assert.equal((await run(first.status())).postponed.message, "card 4111");
  for (const source of [q, type]) assert.equal((await run(source.workers()))[0].unavailable.message, "card 4111");
  const other = addClient(world).q;
  assert.equal((await run(other.workers()))[0].unavailable.message, '[encrypted with the key "old"]');
  const stored = JSON.stringify(await run(Array.fromAsync(other.kv.range({ prefix: "" }), ({ value }) => value)));
  assert.match(stored, /unavailable/);
  assert.doesNotMatch(stored, /card 4111/);
});

test("a caller that waits for a result is warned, without the reason", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const { run, first } = await setUp("awaited");
  warn.mock.resetCalls();
  await assert.rejects(run(first.result({ timeoutMs: 50_000 })), { code: "TIMEOUT" });
  const warnings = warn.mock.calls.map((call) => String(call.arguments[0])).join("\n");
  assert.match(warnings, /every worker of task type "awaited" is unavailable/);
  assert.doesNotMatch(warnings, /paused|database/);
});

test("a damaged outage does not hide its worker", () => {
  for (const damaged of [null, 1, "down", {}, { code: "A", message: {}, since: 1 }])
    assert.deepEqual(decodeRegistration({ value: JSON.stringify({ pid: 7, unavailable: damaged }) }), { pid: 7 });
});

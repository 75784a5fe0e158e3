/** The gauges and durations that show work which is late. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { addClient } from "../../jobs/program.ts";
import { registerSdk } from "./sdk.ts";

const never = () => new Promise(() => undefined);

function scenario(name, body) {
  test(name, async (t) => {
    const world = new MemoryWorld();
    const client = addClient(world);
    const monitor = createMonitor(client.q);
    const values = async (metric, label = "") =>
      (await monitor.metrics())
        .split("\n")
        .filter((line) => line.startsWith(`quorate_${metric}`) && line.includes(label && `"${label}"`))
        .map((line) => Math.round(Number(line.split(" ").at(-1))));
    await world.runUntil(body({ ...client, t, other: addClient(world), values }));
  });
}

scenario("another process reports the longest run, and not a sleep", async ({ t, q, other, sleep, values }) => {
  const sdk = registerSdk(t);
  const handler = async (_, task) => {
    await task.step("work", () => sleep(20_000));
    await task.sleep("nap", 3_600_000);
  };
  other.q.tasks.type("long").work(handler, { concurrency: 2 });
  for (const seconds of [7, 14]) {
    await q.tasks.type("long").submit(null);
    await sleep(7_000);
    assert.deepEqual(await values("task_oldest_running"), [seconds]);
  }
  assert.equal(Math.round((await sdk.points("quorate.task.oldest_running.age"))[0].value), 14);
  await sleep(20_000);
  assert.deepEqual(await values("task_oldest_running"), [0]);
});

scenario("tasks that only a worker would move are unserved until one starts", async ({ q, sleep, values }) => {
  const type = q.tasks.define("idle", never, { perKey: { concurrency: 1 } });
  const expect = async (...expected) =>
    assert.deepEqual([...(await values("task_ready", "idle")), ...(await values("task_unserved", "idle"))], expected);
  const [first, second] = await q.tasks.type("first").submitAll([{ input: 1 }, { input: 2 }]);
  await type.submit(null, { after: [first, second] });
  await type.submit(null, { after: [first, second], join: "settled" });
  await type.submit(null, { after: [second] });
  await type.submit(null, { delayMs: 10_000 });
  await type.submit(null, { delayMs: 10_000, key: "a" });
  await expect(0, 0);
  await type.submit(null, { key: "a" });
  await expect(0, 1);
  await first.cancel();
  await expect(0, 2);
  q.tasks.type("first").work(() => null);
  await second.result();
  await expect(0, 4);
  await sleep(10_000);
  await expect(2, 6);
  type.start().on("failed", () => undefined);
  await sleep(1_000);
  assert.deepEqual(await values("task_unserved", "idle"), [0]);
});

for (const cause of ["message", "child", "timer"]) {
  for (const options of [{}, { key: "a" }]) {
    const name = `${cause}-${options.key ?? "no key"}`;
    scenario(`a woken workflow waits from its wake-up: ${name}`, async ({ q, sleep, values }) => {
      const child = q.tasks.define("child", () => null);
      const handler = async (_, task) => {
        if (cause === "timer") return await task.sleep("nap", 11_000);
        if (cause === "child") return await task.call("é/c", child, null);
        await task.receive("é/go");
        return await task.receive("é/go");
      };
      const type = q.tasks.define(name, handler, { perKey: { concurrency: 1 } });
      const worker = type.start();
      const task = await type.submit(null, options);
      await task.send("é/go", 1);
      await sleep(1_000);
      await worker.drain();
      await task.send("unrelated");
      await sleep(10_000);
      child.start();
      for (const value of [2, 3]) {
        await task.send("é/go", value);
        await sleep(15_000);
      }
      assert.deepEqual(await values("task_oldest_ready", name), [30]);
      assert.deepEqual(await values("task_unserved", name), [1]);
      type.start();
      await task.result();
      assert.deepEqual(await values("task_queue_duration_seconds_sum", name), [30]);
    });
  }
}

for (const ending of ["close", "crash"]) {
  for (const kind of ["task", "workflow", "backlog"]) {
    const name = `${ending}-${kind}`;
    scenario(`an interrupted run is no wait: ${name}`, async ({ q, other, sleep, values }) => {
      const type = q.tasks.type(name);
      const seconds = async () => Math.round((await type.stages()).oldestReadyMs / 1_000);
      const handler = async (_, { step, signal }) => {
        if (kind === "workflow") await step("first", () => 1);
        await new Promise((_resolve, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
      };
      other.q.tasks.type(name).work(handler, { concurrency: 2 });
      await type.submitAll([{ input: 1 }, { input: 2 }]);
      await sleep(40_000);
      if (kind === "backlog") await type.submit(3);
      await sleep(20_000);
      if (ending === "close") await other.q.close();
      else other.process.kill();
      await sleep(10_000);
      const waited = kind === "backlog" ? 30 : ending === "close" ? 10 : 0;
      assert.equal(await seconds(), waited);
      await sleep(5_000);
      assert.equal(await seconds(), waited + 5);
      assert.deepEqual(await values("task_oldest_running"), [0]);
      if (kind === "backlog") return;
      type.work(() => null);
      await sleep(1_000);
      assert.deepEqual(await values("task_queue_duration_seconds_sum", name), [ending === "close" ? 30 : 0]);
    });
  }
}

scenario("schedules are overdue without a scheduler, which then records what it drops", async (client) => {
  const { t, q, other, store, sleep, values } = client;
  const sdk = registerSdk(t);
  const put = (missed) => other.q.schedules.put(missed, { task: "tick", everyMs: 10_000, missed });
  const [dueAt] = await Promise.all(["all", "once", "skip"].map(put));
  assert.deepEqual(await values("schedule_overdue"), [0, 0, 0]);
  await sleep(dueAt + 27_000 - store.clock.wallClock());
  assert.deepEqual(await values("schedule_overdue"), [27, 27, 27]);
  q.tasks.type("tick");
  assert.deepEqual(
    (await sdk.points("quorate.schedule.overdue")).map(({ value }) => Math.round(value)),
    [27, 27, 27],
  );
  await q.schedules.put("single", { task: "tick", everyMs: 10_000, overlap: "skip" });
  void other.q.schedules.run();
  await sleep(15_000);
  await put("skip");
  assert.deepEqual(await values("schedule_overdue"), [0, 0, 0, 0]);
  assert.deepEqual(await values("schedule_last_missed", "late"), [15, 15]);
  assert.deepEqual(await values("schedule_last_missed", "all"), []);
  assert.deepEqual(await values("schedule_last_missed", "overlap"), [2]);
  assert.doesNotMatch(JSON.stringify(await q.schedules.list()), /dropped/);
});

scenario("the worst schedules are reported, and so is a failed read", async ({ t, q, store, sleep, values }) => {
  for (let at = 0; at < 110; at++) await q.schedules.put(`s${at}`, { task: "tick", everyMs: at === 5 ? 1_000 : 1e9 });
  await sleep(3_000);
  const overdue = await values("schedule_overdue");
  assert.deepEqual([overdue.length, overdue.filter(Boolean).length], [100, 1]);
  let error = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "not this key");
  t.mock.method(store, "range", () => Promise.reject(error));
  assert.deepEqual(await values("schedule_"), [0]);
  error = new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, "no response");
  assert.deepEqual(await values("schedule_"), [1]);
});

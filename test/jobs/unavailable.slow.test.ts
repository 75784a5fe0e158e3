/** What a worker does when it cannot run some or all of its tasks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError, UnavailableError, unavailable } from "../../src/core.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { setUpHandler } from "../workflows/handler-fixture.ts";
import { addClient } from "./program.ts";

const DAY_MS = 86_400_000;
const upTo = (length: number) => Array.from({ length }, (_, at) => at);
const inputs = (count: number, options = {}) => upTo(count).map((input) => ({ input, ...options }));
const withKey = (id: string) => ({ codec: encrypted({ keys: [{ id, secret: Buffer.alloc(32, id) }] }) });

function setUp() {
  const client = setUpHandler();
  const service = { isUp: false, refusals: 0, served: [] as number[] };
  const call = (input: number) => {
    if (service.isUp) return void service.served.push(input);
    service.refusals += 1;
    unavailable("the database is down");
  };
  const codes = () => client.warnings().map((warning) => warning.split(" ")[0]);
  return { ...client, service, call, codes };
}

test("a worker backs off, repeats its warning, and continues in order without using attempts", async () => {
  const { world, run, define, service, call, codes } = setUp();
  const type = define(call, { attempts: 1 });
  await run(type.submitAll(inputs(200)));
  const urgent = await run(type.submit(-1, { priority: 0 }));
  type.start();
  await world.advance(75_000);
  assert.ok(service.refusals < 120, `${service.refusals} refusals`);
  assert.deepEqual((await run(urgent.status())).postponed, { code: "UNAVAILABLE", message: "the database is down" });
  service.isUp = true;
  await world.advance(12_000);
  assert.deepEqual(service.served, [-1, ...upTo(200)]);
  assert.deepEqual(codes(), ["QUORATE_WORKER_UNAVAILABLE", "QUORATE_WORKER_UNAVAILABLE", "QUORATE_WORKER_AVAILABLE"]);
});

for (const limits of [{}, { concurrency: 1 }, { concurrency: 1, fair: true }] as const) {
  for (const place of ["handler", "step", "batch"] as const) {
    test(`an outage in a ${place} uses none of the rate with ${JSON.stringify(limits)}`, async () => {
      const { world, run, q, name, service, call } = setUp();
      const type = q.tasks.type(name, { attempts: 1, perKey: { ...limits, rate: { limit: 6, windowMs: DAY_MS } } });
      await run(type.submitAll(inputs(10, { key: "k" })));
      if (place === "batch") type.workBatch((tasks) => tasks.map(({ input }) => call(input)), { sharedStarts: true });
      else type.work(place === "step" ? (input, task) => task.step("a", () => call(input)) : call, { concurrency: 3 });
      await world.advance(8_000);
      service.isUp = true;
      await world.advance(15_000);
      assert.equal(service.served.length, 6);
      if ("concurrency" in limits) assert.deepEqual(service.served, upTo(6));
      else if (place !== "step") assert.deepEqual(new Set(service.served), new Set(upTo(6)));
    });
  }
}

test("a refund does not reach a later window", async () => {
  const { world, run, define, pause } = setUp();
  let served = 0;
  const handler = async (input) => {
    if (input !== "slow") {
      served++;
      return;
    }
    await pause(12_000);
    unavailable("busy", { scope: "task", retryAfterMs: DAY_MS });
  };
  const type = define(handler, { perKey: { rate: { limit: 2, windowMs: 10_000 } } });
  type.start({ concurrency: 2 });
  await run(type.submit("slow", { key: "k" }));
  await world.advance(11_000);
  await run(type.submitAll(inputs(5, { key: "k" })));
  await world.advance(5_000);
  assert.equal(served, 2);
});

test("a run that has worked in a step is not refunded", async () => {
  const { world, run, define } = setUp();
  let sent = 0;
  const handler = async (_, task) => {
    await task.step("send", () => ++sent);
    await task.step("record", () => unavailable("busy", { scope: "task" }));
  };
  const type = define(handler, { perKey: { rate: { limit: 2, windowMs: DAY_MS } } });
  await run(type.submitAll(inputs(5, { key: "k" })));
  type.start();
  await world.advance(10_000);
  assert.equal(sent, 2);
});

test("a healthy worker takes over at once, and a recovered one gets work again at a low load", async () => {
  const { world, run, define, name, service, call, codes } = setUp();
  const broken = define(call);
  broken.start({ concurrency: 4, eagerStart: true });
  const healthy = addClient(world)
    .q.tasks.type(name)
    .work(() => null);
  await world.advance(1_000);
  await run(broken.submitAll(inputs(40)));
  await world.advance(180);
  assert.equal(healthy.counts.done, 40);
  service.isUp = true;
  for (const input of upTo(20)) await run(broken.submit(input)).then(() => world.advance(300));
  assert.ok(codes().includes("QUORATE_WORKER_AVAILABLE"));
});

test("refused steps cost an ordered key less than a tenth of its rate", async () => {
  const { world, run, name, call, pause } = setUp();
  const typeOf = () => addClient(world).q.tasks.type(name, { perKey: { concurrency: 1 } });
  await run(typeOf().submitAll(inputs(70, { key: "k" })));
  typeOf().work((input, task) => task.step("a", () => call(input)));
  const healthy = typeOf().work((_, task) => task.step("a", () => pause(2_000)));
  await world.advance(15_000);
  const before = healthy.counts.done;
  await world.advance(100_000);
  assert.ok(healthy.counts.done - before >= 45, `${healthy.counts.done - before} of 50`);
});

test("a long probe ends the outage before it finishes", async () => {
  const { world, run, define, service, call, pause } = setUp();
  const type = define((input) => (call(input), pause(DAY_MS)));
  await run(type.submitAll(inputs(10)));
  const worker = type.start({ concurrency: 4 });
  await world.advance(100);
  service.isUp = true;
  await world.advance(1_500);
  assert.equal(worker.running.length, 4);
});

test("a probe that is slow to fail does not end the outage", async () => {
  const { world, run, define, call, pause, codes } = setUp();
  const type = define((input) => pause(5_000).then(() => call(input)));
  await run(type.submitAll(inputs(10)));
  type.start({ concurrency: 4 });
  await world.advance(30_000);
  assert.deepEqual(codes(), ["QUORATE_WORKER_UNAVAILABLE"]);
});

for (const isBatch of [false, true]) {
  test(`tasks that always blame the worker do not stall the others${isBatch ? " in their batch" : ""}`, async () => {
    const { world, run, q, name, codes } = setUp();
    const type = q.tasks.type(name);
    const handle = (input) => (input % 10 === 0 ? unavailable("its tenant's database is down") : null);
    await run(type.submit(0, { priority: 0 }));
    await run(type.submitAll(inputs(100)));
    const worker = isBatch
      ? type.workBatch((tasks) => tasks.map(({ input }) => handle(input)), { size: 10 })
      : type.work(handle);
    await world.advance(isBatch ? 10_000 : 2_000);
    assert.equal(worker.counts.done, 90);
    await world.advance(95_000);
    assert.ok(codes().includes("QUORATE_TASK_UNAVAILABLE"));
  });
}

for (const count of [3, 300]) {
  test(`${count} tasks under a missing key do not stall the only worker`, async () => {
    const { world, run, define, name, codes } = setUp();
    await run(addClient(world).q.tasks.type(name, withKey("a")).submitAll(inputs(count)));
    const type = define(() => null, withKey("b"));
    await run(type.submitAll(inputs(20)));
    const worker = type.start();
    await world.advance(4_000);
    assert.equal(worker.counts.done, 20);
    if (count === 3) assert.ok(!codes().includes("QUORATE_WORKER_UNAVAILABLE"));
  });
}

test("a worker without the key of any task leaves the backlog alone, and still starts a new task at once", async () => {
  const { world, run, define, name, q } = setUp();
  await run(addClient(world).q.tasks.type(name, withKey("a")).submitAll(inputs(100)));
  const type = define(() => null, withKey("b"));
  const worker = type.start({ concurrency: 4 });
  const revision = async () => (await run(q.kv.put("probe", ""))).revision;
  await world.advance(10_000);
  const before = await revision();
  await world.advance(30_000);
  assert.ok((await revision()) - before < 20);
  await run(type.submit(0));
  await world.advance(100);
  assert.equal(worker.counts.done, 1);
});

test("a task under a missing key uses no rate, and lets its limit key continue", async () => {
  const { world, run, define, name } = setUp();
  const perKey = { concurrency: 1, rate: { limit: 4, windowMs: DAY_MS } };
  const other = addClient(world).q.tasks.type(name, { ...withKey("a"), perKey });
  const type = define(() => null, { ...withKey("b"), perKey });
  const worker = type.start();
  await run((await run(type.submit(0))).result());
  await run(other.submit(0, { key: "k" }));
  await world.advance(20_000);
  await run(type.submitAll(inputs(6, { key: "k" })));
  await world.advance(10_000);
  assert.equal(worker.counts.done, 5);
});

for (const [workers, count] of [
  [1, 50],
  [2, 3],
] as const) {
  test(`${count} tasks under a missing key do not block the only limit key of ${workers} workers for good`, async () => {
    const { world, run, name } = setUp();
    const typeWith = (id) => addClient(world).q.tasks.type(name, { ...withKey(id), perKey: { concurrency: 1 } });
    await run(typeWith("a").submitAll(inputs(count, { key: "k" })));
    const good = await run(typeWith("b").submit(0, { key: "k" }));
    for (const _ of upTo(workers)) typeWith("b").work(() => null);
    await world.advance(80_000);
    assert.equal((await run(good.status())).state, "done");
  });
}

test("pause, resume, cancel, promotion and drain work during an outage", async () => {
  const { world, run, define, q, name } = setUp();
  let calls = 0;
  const type = define(() => unavailable(`down ${++calls}`, { retryAfterMs: 10_000 }));
  const worker = type.start();
  const task = await run(type.submit(0));
  await run(type.submit(1, { delayMs: 1_000 }));
  await world.advance(3_000);
  assert.deepEqual(await run(Array.fromAsync(q.kv.range({ prefix: `task/${name}//d/` }))), []);
  await run(worker.pause({ timeoutMs: 100 }));
  worker.resume();
  await world.advance(1_000);
  await run(worker.pause({ timeoutMs: 100 }));
  await world.advance(30_000);
  assert.equal(calls, 1);
  await run(task.cancel());
  assert.equal((await run(task.status())).state, "cancelled");
  worker.resume();
  await world.advance(100);
  assert.equal(calls, 2);
  await run(worker.drain({ timeoutMs: 100 }));
  assert.deepEqual(await run(q.workers()), []);
});

test("the error may be returned, be a cause, or come from another copy of the package", async () => {
  const copy = await import("../../src/client/context/unavailable.ts?copy");
  const cause = new copy.UnavailableError("down");
  assert.ok(cause instanceof UnavailableError);
  const endings = [
    () => cause,
    () => Promise.any([Promise.reject(cause), Promise.reject(cause)]),
    () => Promise.reject(new Error("query", { cause })),
    () => "done",
  ];
  assert.equal(await setUp().resultOf(() => endings.shift()(), { attempts: 1 }), "done");
  const { start, run } = setUp();
  const { task, worker } = await start(() => Promise.reject(new NonRetryableError("given up", { cause })));
  worker.on("failed", () => undefined);
  await assert.rejects(run(task.result()), /given up/);
  const mixed = setUp();
  const failing = await mixed.start(() => Promise.reject(new AggregateError([cause, new Error("bug")])), {
    attempts: 1,
  });
  failing.worker.on("failed", () => undefined);
  await assert.rejects(mixed.run(failing.task.result()), { code: "TASK_FAILED" });
});

test("an invalid option gets its default, and the others stay", () => {
  assert.throws(() => unavailable("down", { scope: "key", retryAfterMs: 5 }), { scope: "worker", retryAfterMs: 5 });
  for (const bad of [{ retryAfterMs: Number.NaN }, { retryAfterMs: -5 }, { retryAfter: 5 }] as const) {
    assert.throws(() => unavailable("down", { scope: "task", ...bad }), {
      message: "down",
      scope: "task",
      delayMs: 1_000,
    });
  }
});

test("a task that reaches its deadline in an outage fails with the reason", async () => {
  const { start, run, call } = setUp();
  const { task, worker } = await start(call, { deadlineMs: 2_000 });
  worker.on("failed", () => undefined);
  await assert.rejects(run(task.result()), /deadlineMs.*the database is down/);
});

for (const kind of ["queue", "queue with keys", "queue in batches", "topic"] as const) {
  test(`the processor of a ${kind} backs off, and keeps order and attempts`, async () => {
    const { world, run, q, name, service, call, codes } = setUp();
    const source =
      kind === "topic" ? q.topic(name).group("g", { attempts: 1, from: "earliest" }) : q.queue(name, { attempts: 1 });
    for (const input of upTo(50)) {
      if (kind === "topic") await run(q.topic(name).publish(`${input}`, { key: "k" }));
      else await run(source.send(`${input}`, kind === "queue with keys" ? { key: "k" } : {}));
    }
    const processor =
      kind === "queue in batches"
        ? source.processBatch((messages) => messages.map(({ value }) => call(Number(value))), {
            size: 5,
            sharedStarts: true,
          })
        : source.process(async ({ value }) => call(Number(value)));
    await world.advance(20_000);
    assert.ok(service.refusals < 60, `${service.refusals} refusals`);
    service.isUp = true;
    await world.advance(22_000);
    assert.deepEqual(service.served, upTo(50));
    assert.deepEqual(codes(), ["QUORATE_WORKER_UNAVAILABLE", "QUORATE_WORKER_AVAILABLE"]);
    await run(processor.drain());
  });
}

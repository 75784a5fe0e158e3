/** Tests that renamed options, methods, fields and types work under both their new and their older names. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import * as api from "../../src/index.ts";
import { addClient } from "../work/program.ts";
import { assertInvalid, captureWarnings, untyped } from "./support.ts";

const noop = async (): Promise<void> => undefined;
const HOUR_MS = 3_600_000;

function setUp(): { world: MemoryWorld; q: api.Quorate } {
  const world = new MemoryWorld();
  return { world, q: addClient(world).q };
}

/** Returns three options objects: one with the new name, one with the older name, and one with both. */
function spellings(name: string, older: string, value: number): object[] {
  return [{ [name]: value }, { [older]: value }, { [name]: value, [older]: value }];
}

for (const options of spellings("partitions", "lanes", 2)) {
  test(`${JSON.stringify(options)} sets a queue's partition count`, async (t) => {
    const warnings = captureWarnings(t);
    const { world, q } = setUp();
    await world.runUntil(q.queue("a", options).raw().send(new Uint8Array(1)));
    await assert.rejects(world.runUntil(q.queue("a").send("")), { code: "MISMATCH", message: /2 partitions, not 16/ });
    assert.deepEqual(warnings, []);
  });
}

for (const options of spellings("concurrency", "capacity", 3)) {
  test(`${JSON.stringify(options)} limits concurrent tasks and sagas`, async (t) => {
    const warnings = captureWarnings(t);
    const { world, q } = setUp();
    const run = (): Promise<void> => new Promise(() => undefined);
    const tasks = q.tasks.define<null, void>("a", run);
    const worker = tasks.start(options);
    const sagas = q.sagas.define("a", api.saga().step("a", { run }), options);
    for (let count = 0; count < 5; count++) await world.runUntil(Promise.all([tasks.submit(null), sagas.start(null)]));
    await world.advance(2_000);
    assert.deepEqual([worker.running.length, sagas.running.length], [3, 3]);
    assert.deepEqual(warnings, []);
  });
}

for (const options of spellings("maxMs", "mostMs", 10)) {
  test(`${JSON.stringify(options)} caps the backoff of queues, tasks and sagas`, async (t) => {
    const warnings = captureWarnings(t);
    const { world, q } = setUp();
    const retry = { baseMs: HOUR_MS, ...options };
    const attempts = { queue: 0, task: 0, saga: 0 };
    const failOnce = (kind: keyof typeof attempts) => async (): Promise<void> => {
      if (++attempts[kind] === 1) throw new Error("first attempt");
    };
    q.queue("a").process(failOnce("queue"), { retry });
    await world.runUntil(q.queue("a").send(""));
    const tasks = q.tasks.define<null, void>("a", failOnce("task"), { retry });
    tasks.start();
    await world.runUntil(tasks.submit(null));
    await world.runUntil(q.sagas.define("a", api.saga().step("a", { run: failOnce("saga"), retry })).start(null));
    await world.advance(10_000);
    assert.deepEqual(attempts, { queue: 2, task: 2, saga: 2 });
    assert.deepEqual(warnings, []);
  });

  test(`${JSON.stringify(options)} caps the ejection time of an outlier`, () => {
    const balancer = api.balancer({ outliers: { failures: 1, baseMs: 10, ...options } });
    balancer.update([{ id: "a" }, { id: "b" }], 0);
    const isExcluded = ({ id }: api.PlacementNode): boolean => id === "b";
    for (const now of [0, 10]) balancer.pick({ now, isExcluded })?.ended({ now, ok: false });
    const picked = (now: number): unknown[] => [1, 2, 3, 4].map(() => balancer.pick({ now })?.instance.id);
    assert.deepEqual([picked(19).includes("a"), picked(20).includes("a")], [false, true]);
  });
}

test("an option that has different values under its new and older names is rejected", async () => {
  const { q } = setUp();
  await assertInvalid(
    () => q.queue("a", { partitions: 2, lanes: 4 }),
    "queue: partitions is 2 but lanes is 4: lanes is an older name of the same option, so give only partitions",
  );
  const both = { concurrency: 2, capacity: 4 };
  await assertInvalid(() => q.tasks.type("a").work(noop, both), "concurrency is 2 but capacity is 4");
  await assertInvalid(() => q.sagas.define("a", api.saga().step("a", { run: noop }), both), "but capacity is 4");
  const retry = { maxMs: 1, mostMs: 2 };
  await assertInvalid(() => q.tasks.type("a", { retry }), "retry.maxMs is 1 but retry.mostMs is 2");
  await assertInvalid(() => api.balancer({ outliers: retry }), "outliers.maxMs is 1 but outliers.mostMs is 2");
});

test("for a renamed option, errors quote the name that the caller passed, and the list of valid options shows only the new name", async (t) => {
  const warnings = captureWarnings(t);
  const { q } = setUp();
  for (const name of ["maxMs", "mostMs"]) {
    await assertInvalid(() => api.balancer({ outliers: { [name]: 1 } }), `outliers.${name} is 1: it must be at least`);
  }
  for (const name of ["status", "standing"] as const) {
    await assertInvalid(() => q.lock("a")[name]({ timeoutMs: -1 }), `lock.${name}: timeoutMs is -1`);
  }
  await assertInvalid(() => q.queue("a", untyped({ partition: 2 })), "use partitions");
  await assertInvalid(() => q.queue("a", untyped({ lane: 2 })), "use lanes");
  // A likely misspelling causes only a warning if the intended option is also set, under either name.
  q.tasks.type("a", untyped({ retry: { maxDelay: 1, mostMs: 1 } }));
  assert.equal(warnings.length, 1);
  assert.match(warnings[0] ?? "", /"retry.maxDelay" is ignored; the options are baseMs, factor, maxMs$/);
});

test("status() and standing() return the same holders", async () => {
  const { world, q } = setUp();
  const [lock, readWrite, election] = [q.lock("a"), q.readWriteLock("a"), q.election("a")];
  const semaphore = q.semaphore("a", { permits: 1 });
  await world.runUntil(
    Promise.all([lock.acquire(), readWrite.read.acquire(), semaphore.acquire(), election.campaign("v")]),
  );
  const status: api.LockStatus = await world.runUntil(lock.status());
  const standing: api.Standing = await world.runUntil(lock.standing());
  assert.notEqual(status.holder, null);
  assert.deepEqual(standing, status);
  for (const resource of [readWrite, semaphore, election]) {
    const contenders = await world.runUntil<readonly unknown[]>(resource.status());
    assert.equal(contenders.length, 1);
    assert.deepEqual(await world.runUntil<readonly unknown[]>(resource.standing()), contenders);
  }
});

test("queue results expose the new messageId and grouped properties, and still deep-equal objects that have only the older properties", async () => {
  const { world, q } = setUp();
  const queue = q.queue("a");
  const sent = await world.runUntil(queue.send("one", { id: "1" }));
  const token: string = sent.messageId;
  assert.deepEqual(sent, { token, duplicate: false } satisfies api.Sent);
  assert.equal((await world.runUntil(queue.send("one", { id: "1" }))).messageId, token);
  const batch = await world.runUntil(queue.sendAll(["two", "three"], { key: "k" }));
  for (const one of batch) assert.equal(one.messageId, one.token);
  const length = await world.runUntil(queue.length());
  assert.equal(length.grouped, 2);
  assert.deepEqual(length, { ready: 1, inLines: 2, delayed: 0, held: 0, dead: 0 } satisfies api.QueueLength);
});

type Same<A, B> = [A, B] extends [B, A] ? true : false;

/** Checked by the compiler: each older type name is interchangeable with the new one. */
export const SAME_TYPES: [
  Same<api.SagaDeed, api.SagaAuditInfo>,
  Same<api.Passed<number>, api.BarrierResult<number>>,
  Same<api.Ask, api.PickRequest>,
  Same<api.Picked<api.PlacementNode>, api.PickResult<api.PlacementNode>>,
] = [true, true, true, true];

/** Counts what four worker processes ask of the store with 1 and with 100 task types, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import { addClient } from "../program.ts";

const PROCESSES = 4;
/**
 * [calls of the store, ranges that are read or compared, new watches], before a connection combines reads. A start and an
 * idle second are for one process. A task and the replacement of one process are for all of them.
 */
const BUDGETS = {
  1: { start: [9.5, 140, 7], "idle second": [1.2, 5, 0], task: [6, 28, 0], deploy: [29, 130, 16] },
  100: { start: [210, 1_250, 300], "idle second": [1.2, 5, 0], task: [7, 125, 0], deploy: [270, 2_550, 300] },
};

const rangesOf = ({ compare, success }) =>
  success.reduce(
    (sum, { type, request }) => sum + (type === "txn" ? rangesOf(request) : Number(type === "range")),
    compare.length,
  );

function application(types: number, seed = 1) {
  const world = new MemoryWorld(seed);
  const producer = addClient(world).q;
  const cost = [0, 0, 0];
  const started: unknown[] = [];
  const add = (...counts: number[]) => {
    for (const [at, count] of counts.entries()) cost[at] += count;
  };
  const launch = ({ missesEvents = false } = {}) => {
    const { q, store, sleep } = addClient(world);
    store.clock.wallClock = () => producer.store.clock.wallClock();
    const [txn, range, watch] = [store.txn.bind(store), store.range.bind(store), store.watch.bind(store)];
    store.txn = (request, call) => (add(1, rangesOf(request)), txn(request, call));
    store.range = (request, call) => (add(1, 1), range(request, call));
    store.watch = (request, call) => (
      add(0, 0, 1), watch(missesEvents ? { ...request, without: ["put", "delete"] } : request, call)
    );
    const handler = (input) => (started.push(input), sleep(250));
    for (let n = 0; n < types; n++) q.tasks.type(`type${n}`).work(handler, { concurrency: 5 });
    return q;
  };
  const submit = (type: number, input: unknown, options = {}) =>
    world.runUntil(producer.tasks.type(`type${type}`).submit(input, options));
  return { world, cost, started, launch, submit };
}

/** Returns the cost of each phase. */
async function measure(types: number, seed: number) {
  const { world, cost, started, launch, submit } = application(types, seed);
  const phases: Record<string, number[]> = {};
  const record = async (phase: string, units: number, run: () => Promise<unknown>) => {
    cost.fill(0);
    await run();
    phases[phase] = cost.map((count) => count / units);
  };
  for (let n = 0; n < types; n++) await submit(n, "tomorrow", { delayMs: 86_400_000 });
  const processes = [];
  await record("start", PROCESSES, () => {
    while (processes.length < PROCESSES) processes.push(launch());
    return world.advance(500);
  });
  await world.advance(5_000);
  await record("idle second", PROCESSES * 10, () => world.advance(10_000));
  await record("task", 50, async () => {
    for (let n = 0; n < 50; n++) await submit((n * n) % types, n).then(() => world.advance(100));
  });
  await record("deploy", 1, async () => {
    launch();
    await world.advance(500);
    await world.runUntil(processes[0].close());
    await world.advance(500);
  });
  assert.deepEqual(
    started,
    Array.from({ length: 50 }, (_, n) => n),
  );
  return phases;
}

for (const [types, budgets] of Object.entries(BUDGETS).map(([count, each]) => [Number(count), each] as const)) {
  test(`processes with ${types} task types stay within their budgets`, async (t) => {
    // With one type, a deploy's cost varies twofold with the ranks that the workers' IDs give them.
    const runs = await Array.fromAsync({ length: types === 1 ? 8 : 1 }, (_, at) => measure(types, at + 1));
    for (const [phase, budget] of Object.entries(budgets)) {
      const used = budget.map((_, at) => runs.reduce((sum, run) => sum + run[phase][at], 0) / runs.length);
      t.diagnostic(`${phase}: ${used.join(", ")}`);
      assert.ok(used[0] > 0 && used.every((count, at) => count <= budget[at]), `${phase}: ${used.join(", ")}`);
    }
  });
}

test("after a long idle time, one poll finds a task of any type that no wake-up announced", async () => {
  const { world, started, launch, submit } = application(50);
  for (const type of [0, 49]) await submit(type, "tomorrow", { delayMs: 86_400_000 });
  launch({ missesEvents: true });
  for (const type of [0, 20, 49]) {
    for (const delayMs of [0, 500]) {
      await world.advance(8_000);
      await submit(type, type, { delayMs });
      await world.advance(1_300);
      assert.deepEqual(started.splice(0), [type]);
    }
  }
});

test("a starting process finds backlogs of every size, and lists only the partitions of a small one", async () => {
  const { world, cost, started, launch, submit } = application(20);
  const sizes = [1, 1, 1, 1, 1, 1, 1, 1, 2, 8, 9, 20];
  for (const [type, size] of sizes.entries()) for (let n = 0; n < size; n++) await submit(type, type);
  launch();
  await world.advance(100);
  assert.equal(started.length, 25);
  assert.ok(cost[1] <= 850, `${cost[1]} ranges`);
  await world.advance(800);
  assert.deepEqual(
    sizes.map((_, type) => started.filter((each) => each === type).length),
    sizes,
  );
});

test("a process that stops records the activity of all its types in one commit", async () => {
  const { world, launch, submit } = application(20);
  const q = launch();
  for (let type = 0; type < 20; type++) await submit(type, null);
  await world.advance(1_000);
  await world.runUntil(q.close());
  const { store } = addClient(world);
  const { kvs } = await world.runUntil(store.range(rangeRequest("task/", { rangeEnd: "task0" })));
  const revisions = kvs.filter(({ key }) => key.endsWith("//activity")).map(({ modRevision }) => modRevision);
  assert.deepEqual([revisions.length, new Set(revisions).size], [20, 1]);
});

/** What the overview and `quorate incidents` report about work, on the virtual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError, unavailable } from "../../../src/core.ts";
import { getIncidentTasks } from "../../../src/dashboard/server/routes/related-tasks.ts";
import { listStuckSagas } from "../../../src/dashboard/server/routes/transactions.ts";
import { checkOnce, sampleChecks } from "../../../src/incidents/sample.ts";
import { addClient, countKeysRead } from "../../jobs/program.ts";
import { stuckSaga } from "./incident-data.ts";

const sentence = ({ subject, problem }) => `${subject} ${problem}`;
const inputs = (count, options = {}) =>
  Array.from({ length: count }, (_, n) => ({ input: n, id: `c${n}`, ...options }));
const incidentsIn = (checks) => checks.flatMap(({ findings }) => findings.filter(({ isIncident }) => isIncident));

/** Follows the incident's link, and reads all pages of its list. */
async function listedIn({ lists }, q) {
  const [{ type, view: kind }] = Object.values(lists);
  const ids = [];
  for (let cursor; cursor !== null;) {
    const page = await getIncidentTasks.run({ type, kind, cursor }, { q, call: {} });
    ids.push(...page.tasks.map(({ id }) => id));
    cursor = page.cursor;
  }
  return ids;
}

function scenario(title, run) {
  test(title, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const world = new MemoryWorld();
    const [{ q, sleep }, other, { q: viewer }] = [addClient(world), addClient(world), addClient(world)];
    viewer.store.clusterStatus = async () => ({ leader: "a", members: [] });
    /** Checks as an open overview does, and returns each check's incidents. */
    const watch = async (ms) => {
      const all = [];
      for (let left = ms; left > 0; left -= 5_000) {
        await sleep(5_000);
        const checks = await checkOnce(viewer);
        assert.deepEqual(
          checks.flatMap(({ unknown }) => unknown ?? []),
          [],
        );
        all.push(incidentsIn(checks));
      }
      return all;
    };
    const staysClear = async (ms) => assert.deepEqual((await watch(ms)).flat(), []);
    const notes = async () => (await checkOnce(viewer)).flatMap((check) => check.notes.map(sentence));
    await world.runUntil(run({ t, q, other: other.q, viewer, sleep, watch, staysClear, notes }));
  });
}

const workflow = (step) => async (_, task) => {
  await task.step(step, () => 1);
  await task.receive("paid");
};

for (const [count, options] of [
  [1, {}],
  [20, {}],
  [60, {}],
  [12, { key: "acme" }],
] as [number, { key?: string }][]) {
  scenario(
    `a bad deploy that postpones ${count} workflows is one steady incident`,
    async ({ q, viewer, sleep, watch, staysClear }) => {
      const limits = options.key ? { perKey: { concurrency: 2 } } : {};
      const good = q.tasks.define("order", workflow("reserve"), limits);
      const first = good.start();
      const handles = await good.submitAll(inputs(count, options));
      await staysClear(10_000);
      await first.drain();
      await sleep(1_000);
      const bad = q.tasks.define("order", workflow("renamed"), limits).start({ concurrency: 10 });
      for (const handle of handles) await handle.send("paid");
      const [incident] = (await watch(10_000)).at(-1);
      assert.match(incident.cause, /^CHANGED_PATH: .*without reaching the stored step "reserve"/);
      assert.match(incident.remedy, /^Roll the deploy back/);
      await watch(40_000);
      const later = (await watch(40_000)).map((found) => found.map((each) => [each.kind, each.count]));
      assert.deepEqual(later, Array(8).fill([["postponed", count]]));
      assert.deepEqual(await listedIn(incident, viewer), handles.map(({ id }) => id).sort());
      await bad.drain();
      good.start();
      await Promise.all(handles.map((handle) => handle.result()));
      await staysClear(5_000);
    },
  );
}

for (const isReplaced of [true, false]) {
  scenario(
    `an old worker that postpones a newer task is ${isReplaced ? "no incident" : "one if it stays"}`,
    async (world) => {
      const { q, other, sleep, watch, staysClear } = world;
      const old = q.tasks.define("order", workflow("reserve")).start();
      await old.pause();
      await sleep(1_000);
      const type = other.tasks.define("order", workflow("renamed"));
      const newer = type.start();
      const handle = await type.submit(null);
      await sleep(1_000);
      await newer.pause();
      await old.resume();
      await handle.send("paid");
      await staysClear(10_000);
      assert.equal((await handle.status()).postponed.code, "CHANGED_PATH");
      if (!isReplaced) return assert.equal((await watch(20_000)).at(-1)[0].kind, "postponed");
      await old.drain();
      await newer.resume();
      await staysClear(30_000);
      assert.equal((await handle.status()).state, "done");
    },
  );
}

for (const repair of ["retry", "remove"]) {
  scenario(`a failed cleanup is an incident until its ${repair}`, async ({ q, sleep, watch, staysClear }) => {
    let isBroken = true;
    const type = q.tasks.define("order", async (fails, task) => {
      if (fails) throw new NonRetryableError("an ordinary failure");
      task.onCancel("refund", () => isBroken && Promise.reject(new NonRetryableError("the bank is closed")));
      await task.receive("paid");
    });
    type.start().on("failed", () => undefined);
    await type.submit(true, { id: "a" });
    const handle = await type.submit(false, { id: "b/é" });
    await staysClear(5_000);
    await handle.cancel();
    const [[incident]] = await watch(5_000);
    assert.equal(sentence(incident), "Task type order has 1 failed cleanup, such as that of b/é");
    assert.match(incident.cause, /refund.*the bank is closed/);
    assert.deepEqual(await listedIn(incident, q), ["b/é"]);
    isBroken = false;
    await handle[repair]();
    await sleep(1_000);
    await staysClear(5_000);
    assert.equal(await q.kv.count({ prefix: "task/order//n/cleanup/" }), 0);
  });
}

scenario("tasks without a worker are an incident after a minute", async ({ q, viewer, sleep, staysClear }) => {
  const type = q.tasks.define("mail", () => 1);
  await type.submitAll(inputs(3));
  await type.submit(null, { delayMs: 3_600_000 });
  await staysClear(55_000);
  await sleep(10_000);
  const [incident, ...others] = incidentsIn(await sampleChecks(viewer));
  assert.match(sentence(incident), /^Task type mail has 3 ready tasks, and the oldest has waited for 1m15s$/);
  assert.deepEqual([incident.cause, others], ["no worker is running", []]);
  type.start();
  await staysClear(5_000);
});

scenario("a task without a worker is an incident a minute after its dependencies", async ({ q, watch, staysClear }) => {
  const source = q.tasks.define("part", () => 1);
  source.start();
  const type = q.tasks.define("sum", () => 1);
  const after = [await source.submit(null), await source.submit(null, { delayMs: 100_000 })];
  await type.submit(null, { after });
  await type.submit(null, { after, delayMs: 3_600_000 });
  await staysClear(155_000);
  const [incident, ...others] = (await watch(20_000)).at(-1);
  assert.match(sentence(incident), /^Task type sum has at least 1 ready task, and the oldest has waited for 1m1\ds$/);
  assert.deepEqual(others, []);
  const worker = type.start();
  await staysClear(5_000);
  await worker.drain();
  await type.submit(null, { after });
  await staysClear(55_000);
});

scenario("workers that stay unavailable are an incident with their cause", async ({ q, watch, staysClear }) => {
  const type = q.tasks.define("mail", () => unavailable("the relay is down"));
  type.start();
  await type.submitAll(inputs(50));
  await staysClear(55_000);
  assert.match((await watch(30_000)).at(-1)[0].cause, /^all workers are unavailable: .*the relay is down/);
});

scenario("an overdue schedule is an incident, and a paused one is none", async ({ q, watch, staysClear }) => {
  q.tasks.define("report", () => 1).start();
  for (const name of ["a", "b", "paused"]) await q.schedules.put(name, { everyMs: 10_000, task: "report" });
  await q.schedules.pause("paused");
  await staysClear(55_000);
  const [incident] = (await watch(20_000)).at(-1);
  assert.match(sentence(incident), /^Schedule a is overdue by 1m\d*s?, and 1 other schedule by over a minute$/);
  void q.schedules.run().catch(() => undefined);
  await staysClear(20_000);
});

scenario(
  "pauses, limits, a saturated worker and its restart are no incident",
  async ({ q, sleep, staysClear, notes }) => {
    const slow = () => sleep(20_000);
    const types = {
      concurrency: { perType: { concurrency: 1 } },
      key: { perKey: { concurrency: 1 } },
      paused: {},
      rate: { perType: { rate: { limit: 1, windowMs: 600_000 } } },
      tenant: { perKey: { concurrency: 1 } },
    };
    for (const [name, options] of Object.entries(types)) {
      const type = q.tasks.define(name, slow, options);
      if (name === "paused") await type.pause();
      else type.start();
      if (name === "tenant") await type.setLimits("acme", { pausedUntil: q.store.clock.wallClock() + 3_600_000 });
      await type.submitAll(inputs(20, options.perKey && { key: "acme" }));
    }
    await q.queue("mail").send("hello");
    await q.queue("mail").pause();
    const saturated = q.tasks.define("saturated", slow);
    const worker = saturated.start({ concurrency: 1 });
    await saturated.submitAll(inputs(20));
    await staysClear(90_000);
    assert.deepEqual(
      (await notes()).map((note) => note.replace(/\d+s$/, "Ns")),
      [
        "Task type concurrency has 1 running attempt, and that of c4 has run longest, for Ns",
        "Task type key has 1 running attempt, and that of c4 has run longest, for Ns",
        "Task type paused is paused with 20 waiting tasks",
        "Task type saturated has 1 running attempt, and that of c4 has run longest, for Ns",
        "Task type tenant has 20 waiting tasks behind the paused key acme",
        "Queue mail is paused with 1 waiting message",
      ],
    );
    await worker.drain();
    await staysClear(10_000);
    saturated.start({ concurrency: 1 });
    await staysClear(10_000);
  },
);

scenario(
  "a check reads no more after many tasks have finished, failed or begun to sleep",
  async ({ q, viewer, sleep }) => {
    const type = q.tasks.define("order", (n, task) =>
      n % 3 === 0 ? Promise.reject(new NonRetryableError("no")) : n % 3 === 1 ? n : task.sleep("wait", 3_600_000),
    );
    type.start({ concurrency: 50 }).on("failed", () => undefined);
    const cost = countKeysRead(viewer.store);
    const keysAfter = async (count, inputOf) => {
      await type.submitAll(inputs(count).map(({ input }) => ({ input: inputOf(input) })));
      await sleep(70_000);
      cost.keys = 0;
      assert.deepEqual(incidentsIn(await checkOnce(viewer)), []);
      return cost.keys;
    };
    assert.equal(await keysAfter(3, (n) => n), await keysAfter(200, (n) => 1 + (n % 2)));
    // Failed tasks are sampled. The sample ends with a whole transaction, which has those of at most 50 handlers.
    const sampled = await keysAfter(210, () => 0);
    assert.ok((await keysAfter(300, () => 0)) < sampled + 50);
  },
);

scenario("tasks that failed in the last day are a note, with the commonest reason", async ({ t, q, viewer, sleep }) => {
  let isBroken = true;
  const fail = (n) => Promise.reject(new NonRetryableError(n < 2 ? "out of stock" : `card ${n} was declined`));
  const type = q.tasks.define("order", (n) => isBroken && fail(n));
  const run = async (tasks) => {
    const worker = type.start({ concurrency: 50 }).on("failed", () => undefined);
    await type.submitAll(tasks);
    await sleep(5_000);
    await worker[Symbol.asyncDispose]();
  };
  const failures = async () => {
    const checks = await checkOnce(viewer);
    assert.deepEqual(incidentsIn(checks), []);
    return checks.flatMap(({ notes }) => notes.map((note) => `${sentence(note)}: ${note.cause}`)).join();
  };
  await run(inputs(5));
  assert.match(await failures(), /^Task type order has 5 tasks that failed in the last day: .*card \d was declined$/);
  for (const { clock } of [q.store, viewer.store]) {
    const wallClock = clock.wallClock.bind(clock);
    t.mock.method(clock, "wallClock", () => wallClock() + 86_400_000);
  }
  assert.equal(await failures(), "");
  await run([{ input: 0, id: "a" }]);
  assert.match(await failures(), /has 1 task that failed in the last day: .*out of stock$/);
  isBroken = false;
  await type.handle("a").retry();
  assert.equal(await failures(), "");
  await run([]);
  isBroken = true;
  await run(inputs(130).map(({ input }) => ({ input })));
  // The statistics include the task that was retried.
  assert.match(await failures(), /has at least 131 tasks that failed in the last day: .*was declined$/);
});

scenario("a stuck saga needs no search, and one of release 0.10 is found by an occasional one", async (world) => {
  const { t, q, viewer, sleep, watch } = world;
  const repair = await stuckSaga(q);
  await sleep(1_000);
  const { value } = await q.kv.get("saga/order//r/7");
  const done = value.replace('"stuck"', '"done"');
  await Promise.all(Array.from({ length: 5_100 }, (_, n) => q.kv.put(`saga/a//r/${n}`, done)));
  await q.kv.put("saga/a//r/2500a", value);
  // Stands for the store's pass over the finished sagas.
  let searches = 0;
  const txn = viewer.store.txn.bind(viewer.store);
  t.mock.method(viewer.store, "txn", async (request, options) => {
    if (request.compare.some(({ key }) => key.startsWith("saga/")) && searches++ === 0) await sleep(1_000);
    return await txn(request, options);
  });
  const subjects = async (ms) => (await watch(ms)).at(-1).map(({ subject }) => subject);
  assert.deepEqual(await subjects(5_000), ["Saga a 2500a", "Saga order 7"]);
  const before = searches;
  await q.sagas.type("order").start(null, { id: "8" });
  await q.kv.put("saga/a//r/zz", value);
  assert.deepEqual(await subjects(30_000), ["Saga a 2500a", "Saga order 7", "Saga order 8"]);
  const { rows, next } = await listStuckSagas.run({ kind: "saga" }, { q: viewer, call: {} });
  assert.deepEqual([rows.length, next, searches], [3, null, before]);
  await repair();
  assert.deepEqual(await subjects(120_000), ["Saga a 2500a", "Saga a zz", "Saga order 8"]);
  assert.equal(await q.kv.count({ prefix: "saga/order//s/" }), 1);
});

/** `perType` with the other ways in which tasks start and wait, and under faults, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { snooze } from "../../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { puts, writesOf } from "../../workflows/store-faults.ts";
import { ignore, limitedType } from "./type-limits.ts";

const ONE = { perType: { concurrency: 1 } };

test("a fleet with one slot runs tasks by priority and age, without gaps", async () => {
  const { addWorker, submit, finished, starts, peak } = limitedType(ONE);
  const handles = await submit(40, 100, (at) => ({ priority: at < 20 ? 5 : 1, affinity: `${at}` }));
  for (let count = 0; count < 6; count++) addWorker();
  await finished(handles);
  assert.equal(peak(), 1);
  assert.deepEqual(
    starts.map(({ name }) => name),
    handles.map((_, at) => (at + 20) % 40),
  );
  assert.ok(starts.at(-1).at - starts[0].at < 40 * 130);
});

test("eager starts and schedules obey the limit", async () => {
  const { world, run, addWorker, starts, peak } = limitedType(ONE);
  const workers = [addWorker({ eagerStart: true }), addWorker({ eagerStart: true })];
  const [{ q }] = workers;
  await run(q.schedules.put("s", { everyMs: 1_000, task: "t", input: { ms: 200, name: "scheduled" } }));
  q.schedules.run();
  for (let at = 0; at < 20; at++) {
    await world.advance(at % 2 ? 50 : 1_000);
    await run(workers[at % 2].type.submit({ ms: 200 }));
  }
  await world.advance(1_000);
  assert.equal(peak(), 1);
  assert.ok(starts.length > 25, `${starts.length} starts`);
});

test("a backoff, a snooze and a wait free the slot", async () => {
  const { world, addWorker, submit, starts } = limitedType({ ...ONE, retry: () => 60_000 });
  const endings = [() => assert.fail("again"), () => snooze(60_000), (task) => task.receive("m"), ignore];
  addWorker({}, (name, task) => endings[name](task));
  await submit(4, 10);
  await world.advance(900);
  assert.equal(starts.length, 4);
});

test("immediate retries count toward the rate", async () => {
  const { world, addWorker, submit, starts } = limitedType({
    perType: { rate: { limit: 2, windowMs: 60_000 } },
    retry: () => 0,
  });
  addWorker({}, () => assert.fail("again"));
  await submit(1, 1);
  await world.advance(59_000);
  assert.equal(starts.length, 2);
  await world.advance(5_000);
  assert.equal(starts.length, 4);
});

for (const workers of [2, 9]) {
  test(`keys keep their limits and their turns on ${workers} workers`, async () => {
    const { world, addWorker, submit, finished, starts, peak } = limitedType({
      perType: { concurrency: 3 },
      perKey: { fair: true, concurrency: 2 },
    });
    for (let count = 0; count < workers; count++) addWorker();
    const handles = await submit(90, 100, (at) => ({ key: `k${at % 3}` }));
    await world.advance(500);
    const before = starts.length;
    await finished([...handles, ...(await submit(1, 100, () => ({ key: "new" })))]);
    assert.equal(peak(), 3);
    assert.ok(starts.every(({ key, beside }) => beside.filter((other) => other.key === key).length < 2));
    const waited = starts.findIndex(({ key }) => key === "new") - before;
    assert.ok(waited <= 8, `${waited} starts`);
    assert.ok(starts.at(-1).at - starts[0].at < 6_000);
  });
}

test("each task of a batch counts", async () => {
  const { client, submit, finished } = limitedType({});
  const [handles, sizes] = [await submit(90, 0), []];
  client()
    .q.tasks.type("t", { perType: { concurrency: 30 } })
    .workBatch((tasks) => void sizes.push(tasks.length));
  await finished(handles);
  assert.deepEqual(sizes, [30, 30, 30]);
});

test("a worker that waits for a slot reads about once a second, and can pause and drain", async () => {
  const { world, run, addWorker, submit, now } = limitedType(ONE);
  addWorker();
  await submit(2, 600_000);
  await world.advance(1_000);
  const { store, worker } = addWorker();
  await world.advance(1_000);
  let requests = 0;
  const txn = store.txn.bind(store);
  store.txn = (...args) => (requests++, txn(...args));
  for (let at = 0; at < 100; at++) await submit(1, 1).then(() => world.advance(100));
  assert.ok(requests <= 15, `${requests} requests`);
  const began = now();
  await run(worker.pause());
  worker.resume();
  await world.advance(50);
  await run(worker.drain());
  assert.ok(now() - began < 300);
});

test("a handler that holds the only slot and awaits its own type gets a warning", async () => {
  const { world, addWorker, submit, warnings } = limitedType(ONE);
  const { type } = addWorker({}, async () => await (await type.submit({ ms: 1 })).result());
  await submit(1, 1);
  await world.advance(90_000);
  assert.match(warnings.join(), /QUORATE_SELF_WAIT/);
});

test("a stalled claim holds up no other worker, and fails if the slot has gone to another task", async () => {
  const { world, addWorker, submit, finished, starts, peak } = limitedType(ONE);
  const [{ store }, release] = [addWorker(), Promise.withResolvers()];
  const txn = store.txn.bind(store);
  store.txn = async (request, options) => {
    if (puts(writesOf(request), /limit-version/)) await release.promise;
    return await txn(request, options);
  };
  const first = await submit(1, 1_000);
  await world.advance(200);
  const urgent = await submit(1, 1_000, () => ({ priority: 0 }));
  addWorker();
  await world.advance(200);
  assert.equal(starts.length, 1);
  release.resolve();
  await finished([...first, ...urgent]);
  assert.equal(peak(), 1);
});

function loseClaimResponses(store, random) {
  const txn = store.txn.bind(store);
  store.txn = async (request, options) => {
    const result = await txn(request, options);
    if (!puts(writesOf(request), /limit-version/) || random.uint32() % 4 !== 0) return result;
    throw new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unavailable, "the response was lost");
  };
}

for (let seed = 1; seed <= 8; seed++) {
  test(`crashes, drains and lost responses neither exceed the limit nor leak a slot (seed ${seed})`, async () => {
    const perType = { concurrency: 5, rate: { limit: 12, windowMs: 1_000 } };
    const { world, addWorker, submit, finished, starts, peak } = limitedType(
      { perType, attempts: 20, perKey: { fair: seed % 2 === 0 } },
      seed,
    );
    const add = () => {
      const added = addWorker({ concurrency: 3 });
      loseClaimResponses(added.store, world.random);
      return added;
    };
    const workers = [add(), add(), add(), add()];
    const handles = await submit(80, 300, (at) => ({ delayMs: (at % 4) * 700, ...(at % 3 && { key: `${at % 5}` }) }));
    for (let round = 0; round < 6; round++) {
      await world.advance(world.random.uint32() % 2_000);
      const { kill, worker } = workers.shift();
      if (round % 2) kill();
      else void worker.drain();
      workers.push(add());
    }
    await finished(handles);
    assert.equal(peak(), 5);
    starts.length = 0;
    await finished(await submit(10, 3_000));
    assert.equal(peak(), 5);
  });
}

test("the migration page's purges take a limited backlog stage by stage, and leave a suspended workflow", async () => {
  const { world, run, type, addWorker, submit } = limitedType({ ...ONE, retry: () => 60_000 });
  const endings = [() => assert.fail("again"), (task) => task.receive("m"), ignore];
  const { store } = addWorker({}, (name, task) => endings[name](task));
  await submit(3, 1);
  await world.advance(2_000);
  await submit(5, 60_000, (at) => ({ delayMs: at < 3 ? 0 : 60_000 }));
  await world.advance(1_000);
  const purged = [];
  for (const stage of ["blockedByKey", "ready", "delayed", "backingOff"]) purged.push(await run(type.purge({ stage })));
  const now = store.clock.wallClock();
  for (const grace of [60_000, 1_000])
    purged.push(await run(type.purge({ state: "done", finishedBefore: now - grace })));
  assert.deepEqual(purged, [0, 2, 2, 1, 0, 1]);
  assert.equal((await run(type.stages())).counts.suspended, 1);
});

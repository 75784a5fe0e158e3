/** Pauses one worker, and changes its concurrency, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";

const KINDS = {
  plain: (type, handle, concurrency) => type.work(handle, { concurrency }),
  eager: (type, handle, concurrency) => type.work(handle, { concurrency, eagerStart: true }),
  batch: (type, handle, concurrency) =>
    type.workBatch(async ([task]) => void task.complete(await handle(task.input)), { concurrency, size: 1 }),
};

/** A task's input is its duration in ms. */
function setUp(start, concurrency, { seed = 1, attempts = 5, fair = false } = {}) {
  const world = new MemoryWorld(seed);
  const { store, process } = world.client();
  const q = new Quorate(store);
  const type = q.tasks.type("t", { attempts, perKey: { fair } });
  const load = { running: 0, started: 0, excess: 0 };
  const handle = async (ms) => {
    load.started++;
    if (++load.running > worker.concurrency) load.excess++;
    if (ms > 0) await new Promise((resolve) => store.clock.after(ms, resolve));
    load.running--;
  };
  const worker = start(type, handle, concurrency);
  const run = (promise) => world.runUntil(promise);
  const submit = (count, input) => run(type.submitAll(Array.from({ length: count }, () => ({ input }))));
  return { world, process, q, type, worker, load, run, submit };
}

for (const [kind, start] of Object.entries(KINDS)) {
  test(`${kind}: a paused worker finishes its tasks, and leaves the others to its peers`, async () => {
    const { world, type, worker, load, run, submit } = setUp(start, 2);
    await submit(20, 1_000);
    await world.advance(500);
    const [before] = await run(type.workers());
    await assert.rejects(run(worker.pause({ timeoutMs: 100 })), { code: "TIMEOUT" });
    const [during] = await run(type.workers());
    assert.deepEqual([during.paused, during.running, during.startedAt], [true, 2, before.startedAt]);
    await run(worker.pause());
    assert.deepEqual(await run(type.length()), { blocked: 0, waiting: 18, running: 0 });
    assert.deepEqual([worker.isPaused(), await run(type.workerCount())], [true, 0]);

    const peer = new Quorate(world.client().store).tasks.type("t").work(() => null);
    await world.advance(1_000);
    assert.deepEqual([load.started, peer.counts.done], [2, 18]);
    await run(peer.drain());
    worker.resume();
    await run((await run(type.submit(0))).result());
    assert.equal((await run(type.workers()))[0].paused, undefined);
    await run(worker.drain());
    assert.deepEqual(await run(type.workers()), []);
  });

  test(`${kind}: the concurrency rises at once, and falls as tasks finish`, async () => {
    const { world, type, worker, load, run, submit } = setUp(start, 8);
    await submit(100, 0);
    await world.advance(1_000);
    worker.setConcurrency(1);
    await submit(30, 1_000);
    for (const [concurrency, ms, running] of [
      [1, 100, 1],
      [5, 100, 5],
      [2, 100, 5],
      [2, 1_200, 2],
    ]) {
      worker.setConcurrency(concurrency);
      await world.advance(ms);
      assert.deepEqual([load.running, (await run(type.workers()))[0].concurrency], [running, concurrency]);
    }
    await run(worker.drain());
    assert.deepEqual([load.running, load.excess], [0, 0]);
  });

  test(`${kind}: a pause outlasts the type's pause and the session, and lets the worker drain`, async () => {
    const { world, process, type, worker, load, run, submit } = setUp(start, 1);
    await run(type.pause());
    await submit(3, 0);
    await world.advance(100);
    await run(worker.pause());
    await run(type.resume());
    const [before] = await run(type.workers());
    worker.setConcurrency(3);
    process.pause();
    await world.advance(60_000);
    process.resume();
    await world.advance(5_000);
    const [after] = await run(type.workers());
    assert.notEqual(after.session, before.session);
    assert.deepEqual([after.paused, after.concurrency, load.started], [true, 3, 0]);
    await run(worker.drain());
    worker.resume();
    await run(worker.pause());
    assert.deepEqual(await run(type.workers()), []);
  });

  test(`${kind}: random changes neither lose a task nor use an attempt`, async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const { world, q, type, worker, load, run } = setUp(start, 3, { seed, attempts: 1 + (seed % 2), fair: seed > 2 });
      const below = (count) => world.random.uint32() % count;
      const submitted = [];
      const pauses = [];
      const changes = [
        () => pauses.push(worker.pause()),
        () => worker.resume(),
        () => worker.setConcurrency(1 + below(6)),
      ];
      for (let step = 0; step < 80; step++) {
        submitted.push(type.submit(below(3) * 5, seed > 2 ? { key: `k${below(3)}` } : {}));
        if (below(2) === 0) await world.advance(below(20));
        changes[below(3)]();
      }
      worker.resume();
      await run(Promise.all(pauses));
      for (const handle of await run(Promise.all(submitted))) {
        await run(handle.result());
        assert.equal((await run(handle.status())).attempts, 1);
      }
      assert.equal(load.started, 80);
      await run(Promise.all([worker.pause(), q.close()]));
    }
  });
}

test("an invalid concurrency changes nothing", () => {
  const { worker } = setUp((type) => type.workBatch(() => undefined, { size: 1_000 }), 1);
  for (const value of [0, 1.5, Number.NaN, undefined, 11, 1_001]) {
    assert.throws(() => worker.setConcurrency(value), { code: "INVALID_ARGUMENT", message: /concurrency/ });
  }
  assert.equal(worker.concurrency, 1);
});

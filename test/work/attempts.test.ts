/** Tests that only an attempt that started and failed, or crashed, is counted: for tasks, queues, groups and topics. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient } from "./program.ts";
import { KINDS, untilAborted } from "./work-kinds.ts";

const sorted = (values: string[]) => values.toSorted();
const numbers = (length) => Array.from({ length }, (_, n) => `${n}`);

for (const [name, kind] of Object.entries(KINDS)) {
  describe(name, () => {
    for (const attempts of [1, 2]) {
      test(`close() aborts a handler and hands its work back uncounted, with ${attempts} attempts`, async () => {
        const world = new MemoryWorld();
        await world.runUntil(kind(addClient(world).q, { attempts }).send(["a"]));
        const runs = [];
        for (let round = 0; round < 3; round++) {
          const { q } = addClient(world);
          kind(q, { attempts }).work(async (_, { attempt, signal }) => {
            await untilAborted(signal).catch(({ code }) => runs.push(`${attempt} ${code}`));
            throw new Error("aborted");
          });
          await world.advance(500);
          await world.runUntil(q.close());
        }
        assert.deepEqual(runs, Array(3).fill("1 SESSION_CLOSED"));
      });
    }

    test("a second close() does not cut the hand-back short", async () => {
      const world = new MemoryWorld();
      const subject = kind(addClient(world).q, { attempts: 1 });
      await world.runUntil(subject.send(["a"]));
      const { q } = addClient(world);
      kind(q, { attempts: 1 }).work((_, { signal }) => untilAborted(signal));
      await world.advance(500);
      await world.runUntil(Promise.all([q.close(), q.close()]));
      const runs = [];
      subject.work(async (_, { attempt }) => void runs.push(attempt));
      await world.advance(2_000);
      assert.deepEqual(runs, [1]);
    });

    test("a handler can await close()", async () => {
      const world = new MemoryWorld();
      const { q } = addClient(world);
      const subject = kind(q, {});
      await world.runUntil(subject.send(["a"]));
      let isClosed = false;
      subject.work(() => q.close().then(() => (isClosed = true)));
      await world.advance(1_000);
      assert.ok(isClosed);
    });

    test("a drain that times out hands the work back uncounted", async () => {
      const world = new MemoryWorld();
      const subject = kind(addClient(world).q, { attempts: 2 });
      await world.runUntil(subject.send(["a"]));
      const runs = [];
      for (let round = 0; round < 3; round++) {
        const worker = subject.work((_, { attempt, signal }) => (runs.push(attempt), untilAborted(signal)));
        await world.advance(500);
        await assert.rejects(world.runUntil(worker.drain({ timeoutMs: 100 })), { code: "TIMEOUT" });
        await world.runUntil(worker.ended);
      }
      assert.deepEqual(runs, [1, 1, 1]);
    });

    test("no handler starts after a drain has timed out during its start write", async () => {
      const world = new MemoryWorld();
      const { q, store } = addClient(world);
      const subject = kind(q, { attempts: 1 });
      await world.runUntil(subject.send(["a", "b", "c", "d"]));
      store.faults.latencyMs = () => 50;
      const first = Promise.withResolvers();
      let runs = 0;
      const worker = subject.work(
        (_, { signal }) => {
          runs += 1;
          first.resolve();
          return untilAborted(signal);
        },
        { concurrency: 4 },
      );
      await world.runUntil(first.promise);
      await assert.rejects(world.runUntil(worker.drain({ timeoutMs: 10 })), { code: "TIMEOUT" });
      const runsAtTimeout = runs;
      await world.runUntil(worker.ended);
      assert.equal(runs, runsAtTimeout);
      assert.deepEqual(await world.runUntil(subject.failures()), []);
    });

    test("close() returns within seconds if the store is unreachable", async () => {
      const world = new MemoryWorld();
      const { q, store } = addClient(world);
      await world.runUntil(kind(q, {}).send(["a"]));
      let aborted = false;
      kind(q, {}).work((_, { signal }) => untilAborted(signal).finally(() => (aborted = true)));
      await world.advance(500);
      store.faults.refuse(600_000);
      const before = store.clock.now();
      await world.runUntil(q.close());
      assert.ok(aborted && store.clock.now() - before <= 4_100, `${store.clock.now() - before} ms`);
    });

    /** Crashes a worker in its handler for the `crashAt`th item, and lets another finish. */
    async function crashOnce(attempts, concurrency, crashAt) {
      const world = new MemoryWorld(crashAt);
      const subject = kind(addClient(world).q, { attempts });
      await world.runUntil(subject.send(numbers(60)));
      const { q, process } = addClient(world);
      const [before, after] = [[], []];
      kind(q, { attempts }).work(
        async (value) => {
          // The simulated process still runs its microtasks after the kill.
          if (before.length < crashAt && before.push(value) === crashAt) process.kill();
        },
        { concurrency },
      );
      await world.advance(1_000);
      subject.work(async (value, { attempt }) => void after.push({ value, attempt }), { concurrency });
      await world.advance(12_000);
      return { before, after };
    }

    test("with one attempt, a crash neither fails unstarted work nor repeats started work", async () => {
      for (const crashAt of [1, 2, 39]) {
        const { before, after } = await crashOnce(1, 4, crashAt);
        assert.deepEqual(sorted([...before, ...after.map(({ value }) => value)]), sorted(numbers(60)));
      }
    });

    test("work that a crashed worker had only prefetched starts at attempt 1", async () => {
      const { before, after } = await crashOnce(3, 1, 39);
      const unstarted = after.filter(({ value }) => !before.includes(value));
      assert.deepEqual(
        unstarted.map(({ attempt }) => attempt),
        Array(21).fill(1),
      );
    });

    /** Returns the attempt numbers with which the poison item ran, after checking that only it has failed. */
    async function poisonRuns(values, crashAfterMs = 0) {
      const world = new MemoryWorld();
      const subject = kind(addClient(world).q, { attempts: 3 });
      await world.runUntil(subject.send(values));
      const runs = [];
      for (let round = 0; round < 6; round++) {
        const { q, process, sleep } = addClient(world);
        kind(q, { attempts: 3 }).work(async (value, { attempt }) => {
          if (value !== "poison") return;
          runs.push(attempt);
          if (crashAfterMs > 0) await sleep(crashAfterMs);
          process.kill();
          await new Promise(() => undefined);
        });
        await world.advance(7_000);
      }
      assert.equal((await world.runUntil(subject.failures())).length, 1);
      return runs;
    }

    test("a poison item that starts at once runs exactly `attempts` times", async () => {
      assert.deepEqual(await poisonRuns(["poison"]), [1, 2, 3]);
    });

    test("a prefetched poison item runs at most once more", async () => {
      assert.match((await poisonRuns([...numbers(40), "poison"])).join(), /^(1,)?1,2,3$/);
    });

    if (name !== "message groups") {
      test("a prefetched item that runs for a while before it crashes its worker is counted", async () => {
        assert.deepEqual(await poisonRuns([...numbers(40), "poison"], 100), [1, 2, 3]);
      });
    }

    if (name === "tasks" || name === "queues") {
      test("a poison item whose first run is not counted does not fail the item that runs beside it", async () => {
        for (const attempts of [2, 3]) {
          const world = new MemoryWorld();
          const subject = kind(addClient(world).q, { attempts });
          const done = [];
          for (let round = 0; round < 6; round++) {
            const { q, process, sleep } = addClient(world);
            const handle = async (value) => {
              if (value === "poison") {
                await sleep(20);
                process.kill();
              }
              if (value === "slow") await sleep(1_000).then(() => done.push(value));
            };
            kind(q, { attempts }).work(handle, { concurrency: 2 });
            await world.advance(300);
            if (round === 0) await world.runUntil(subject.send(["slow", ...numbers(60), "poison"]));
            await world.advance(12_000);
          }
          assert.deepEqual(done, ["slow"], `${attempts} attempts`);
        }
      });
    }

    test("the failure of a prefetched item is counted", async () => {
      const world = new MemoryWorld();
      const subject = kind(addClient(world).q, { attempts: 2, retry: { baseMs: 10 } });
      await world.runUntil(subject.send(numbers(30)));
      const runs = [];
      subject.work(async (value, { attempt }) => {
        runs.push(`${value} ${attempt}`);
        throw new Error("no");
      });
      await world.advance(3_000);
      const expected = numbers(30).flatMap((value) => [`${value} 1`, `${value} 2`]);
      assert.deepEqual(sorted(runs), sorted(expected));
    });
  });
}

test("after close(), the next run of a task loads its checkpoint, ignores queueMs, and leaves no state", async () => {
  for (const attempts of [1, 5]) {
    const world = new MemoryWorld();
    const [first, second] = [addClient(world), addClient(world)];
    const type = second.q.tasks.type("job", { attempts });
    const task = await world.runUntil(type.submit(null, { queueMs: 1_000 }));
    first.q.tasks.type("job", { attempts }).work(async (_, { checkpoint, signal }) => {
      await checkpoint("half");
      await untilAborted(signal);
    });
    await world.advance(500);
    await world.runUntil(first.q.close());
    assert.equal((await world.runUntil(task.status())).attempts, 0);
    const [count] = await world.runUntil(Array.fromAsync(second.q.kv.range({ prefix: "task/job//a/" })));
    assert.equal(Number(count.value), attempts === 1 ? 0 : 1, "the count that earlier releases read");
    await world.advance(10_000);
    type.work((_, { attempt, state }) => [attempt, state]);
    assert.deepEqual(await world.runUntil(task.result()), [1, "half"]);
    assert.equal(await world.runUntil(second.q.kv.count({ prefix: "task/job//h/" })), 0);
  }
});

test("a task's own limit of one attempt is not used by a claim alone", async () => {
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.type("job");
  await world.runUntil(type.submitAll(numbers(4).map((input) => ({ input, attempts: 1 }))));
  const { q, process } = addClient(world);
  const runs = [];
  q.tasks
    .type("job")
    .work((input) => void (runs.length === 0 && (runs.push(input), process.kill())), { concurrency: 4 });
  await world.advance(1_000);
  type.work((input) => void runs.push(input));
  await world.advance(10_000);
  assert.deepEqual(sorted(runs), numbers(4));
  assert.equal((await world.runUntil(type.counts())).failed, 1);
});

test("a task that exceeds runMs while its worker drains uses an attempt", async () => {
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.type("job", { attempts: 1, runMs: 1_000 });
  const task = await world.runUntil(type.submit(null));
  const worker = type.work((_, { signal }) => untilAborted(signal));
  await world.advance(500);
  await world.runUntil(worker.drain());
  assert.equal((await world.runUntil(task.status())).state, "failed");
});

test("close() hands back the messages that consumer() has delivered, and receive() then throws CLOSED", async () => {
  const world = new MemoryWorld();
  for (const open of [(q) => q.queue("mail", { attempts: 1 }), (q) => q.topic("news").group("g", { attempts: 1 })]) {
    const sender = addClient(world).q;
    await world.runUntil(Promise.all([sender.queue("mail").send("a"), sender.topic("news").publish("a")]));
    for (let round = 0; round < 3; round++) {
      const { q } = addClient(world);
      const consumer = open(q).consumer();
      const [message] = await world.runUntil(consumer.receive({ timeoutMs: 500 }));
      await world.runUntil(q.close());
      assert.deepEqual([message.attempt, message.held], [1, false]);
      await assert.rejects(world.runUntil(consumer.receive()), { code: "CLOSED" });
    }
  }
});

test("a queue handler that ignores its signal keeps its message after a drain times out", async () => {
  const world = new MemoryWorld();
  const { q, sleep } = addClient(world);
  const queue = q.queue("mail");
  await world.runUntil(queue.send("a"));
  const processor = queue.process(() => sleep(2_000));
  await world.advance(500);
  await assert.rejects(world.runUntil(processor.drain({ timeoutMs: 100 })), { code: "TIMEOUT" });
  await world.runUntil(processor.ended);
  assert.equal((await world.runUntil(queue.length())).ready, 0);
});

test("tasks with one attempt that wait to start do not bunch up beyond perKey.rate", async () => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const type = q.tasks.type("job", { attempts: 1, perKey: { rate: { limit: 2, windowMs: 1_000 } } });
  const starts = [];
  store.faults.latencyMs = () => 10;
  await world.runUntil(type.submitAll(numbers(200).map(() => ({ input: "other" }))));
  type.work((input) => void (input === "limited" && starts.push(store.clock.now())), { concurrency: 300 });
  await world.advance(500);
  await world.runUntil(type.submitAll(numbers(12).map(() => ({ input: "limited", key: "tenant" }))));
  await world.advance(30_000);
  assert.equal(starts.length, 12);
  // Two fixed windows can meet, but five starts span a whole window.
  for (let at = 4; at < starts.length; at++) assert.ok(starts[at] - starts[at - 4] > 900, starts.join());
});

test("close() does not wait for the start writes of tasks with one attempt", async () => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const type = q.tasks.type("job", { attempts: 1 });
  await world.runUntil(type.submitAll(numbers(200).map((input) => ({ input }))));
  store.faults.latencyMs = () => 10;
  type.work((_, { signal }) => untilAborted(signal), { concurrency: 200 });
  await world.advance(500);
  const before = store.clock.now();
  await world.runUntil(q.close());
  assert.ok(store.clock.now() - before < 300, `${store.clock.now() - before} ms`);
});

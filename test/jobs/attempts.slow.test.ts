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

test("a task's own limit of one attempt is not used by a claim alone", async () => {
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.type("job");
  await world.runUntil(type.submitAll(numbers(4).map((input) => ({ input, attempts: 1 }))));
  const { q, process } = addClient(world);
  const runs = [];
  q.tasks.type("job").work(
    (input) => {
      if (runs.length === 0) {
        runs.push(input);
        process.kill();
      }
    },
    { concurrency: 4 },
  );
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

test("tasks with one attempt that wait to start do not bunch up beyond perKey.rate", async () => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const type = q.tasks.type("job", { attempts: 1, perKey: { rate: { limit: 2, windowMs: 1_000 } } });
  const starts = [];
  store.faults.latencyMs = () => 10;
  await world.runUntil(type.submitAll(numbers(200).map(() => ({ input: "other" }))));
  type.work(
    (input) => {
      if (input === "limited") starts.push(store.clock.now());
    },
    { concurrency: 300 },
  );
  await world.advance(500);
  await world.runUntil(type.submitAll(numbers(12).map(() => ({ input: "limited", key: "tenant" }))));
  await world.advance(30_000);
  assert.equal(starts.length, 12);
  // Two fixed windows can meet, but five starts span a whole window.
  for (let at = 4; at < starts.length; at++) assert.ok(starts[at] - starts[at - 4] > 900, starts.join());
});

/** What the notices of a running workflow cost its workers, and that saving those reads delays no resumption. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../jobs/program.ts";
import { onWrite, storedUnder } from "./store-faults.ts";

/** The ID of a task decides which worker acts first on its notices. Several give the holder different ranks. */
const IDS = ["a", "b", "c", "d", "e", "f"];

/** Runs a workflow on one of `count` workers. A step prevents its suspension until `body` calls `release`. */
async function start(id: string, count: number, body) {
  const world = new MemoryWorld();
  const run = <T>(promise: Promise<T>): Promise<T> => world.runUntil(promise);
  const seen = { reads: 0, holder: undefined };
  for (let worker = 0; worker < count; worker++) {
    const client = { ...addClient(world), missesNotices: false };
    const { q, store, sleep } = client;
    const watch = store.watch.bind(store);
    store.watch = (request, call) => {
      const batches = watch(request, call);
      async function* filter() {
        for await (const batch of batches) if (!client.missesNotices || request.key !== "task/parent//g/") yield batch;
      }
      return Object.assign(filter(), { ready: batches.ready });
    };
    const child = q.tasks.define("child", (n) => sleep(10).then(() => n));
    child.start();
    const parent = q.tasks.define("parent", async (_, task) => {
      seen.holder = client;
      const { promise, resolve } = Promise.withResolvers<void>();
      const holding = task.step("hold", () => promise);
      return await body(task, { child, slow: q.tasks.type("slow"), release: () => (resolve(), holding) });
    });
    parent.start();
    const txn = store.txn.bind(store);
    store.txn = (request, call) => {
      if (request.success.some((op) => op.type === "range" && op.request.key === `task/parent//t/${id}`)) seen.reads++;
      return txn(request, call);
    };
  }
  await world.advance(2_000);
  const sender = addClient(world);
  const task = await run(sender.q.tasks.type("parent").submit(null, { id }));
  const notices = () => storedUnder(world, "task/parent//g/w/").length;
  const assertClean = async () => {
    await world.advance(2_000);
    assert.deepEqual([...storedUnder(world, "task/parent//steps/"), ...storedUnder(world, "task/parent//g/w/")], []);
  };
  /** Returns the time from a message to the task's result. */
  const finish = async () => {
    const sentAt = sender.store.clock.now();
    await run(task.send("end"));
    await run(task.result());
    return sender.store.clock.now() - sentAt;
  };
  return { world, run, seen, task, notices, assertClean, finish };
}

const loops = {
  children: {
    body: async (task, { child }, turns: number) => {
      for (let n = 0; n < turns; n++) assert.equal(await task.call("child", child, n), n);
    },
    feed: ({ world }) => world.advance(10),
  },
  messages: {
    body: async (task, _, turns: number) => {
      for (let n = 0; n < turns; n++) await task.receive("next");
    },
    feed: ({ world, run, task }) => run(task.send("next")).then(() => world.advance(10)),
  },
};

for (const [name, { body, feed }] of Object.entries(loops)) {
  // A check takes two reads. Each of the other workers makes one in 500 ms, and one after each deletion of the notices.
  for (const [count, budget] of [
    [1, 0],
    [3, 20],
  ]) {
    test(`with ${count} worker(s), 100 ${name} in a second cost at most ${budget} reads of the task, and leave few notices`, async () => {
      for (const id of IDS.slice(0, count)) {
        let isDone = false;
        const f = await start(id, count, async (task, parts) => {
          await body(task, parts, 100);
          isDone = true;
          await parts.release();
        });
        for (let turn = 0; turn < 200; turn++) {
          if (isDone) break;
          await feed(f);
          assert.ok(f.notices() <= 64, `${f.notices()} notices`);
        }
        await f.run(f.task.result());
        assert.ok(f.seen.reads <= budget, `${f.seen.reads} reads`);
        await f.assertClean();
      }
    });
  }

  /** Runs a loop in which the other workers find the task claimed, and returns as soon as it is suspended. */
  const afterLoop = async (id: string) => {
    const f = await start(id, 3, async (task, parts) => {
      await body(task, parts, 25);
      await parts.release();
      await task.receive("end");
    });
    if (name === "messages") for (let turn = 0; turn < 25; turn++) await feed(f);
    while (storedUnder(f.world, "task/parent//d/").length === 0) await f.world.advance(5);
    return f;
  };

  test(`after a loop of ${name}, a message resumes the suspended task at once`, async () => {
    for (const id of IDS) {
      const f = await afterLoop(id);
      const ms = await f.finish();
      assert.ok(ms < 50, `${ms} ms`);
      await f.assertClean();
    }
  });

  test(`after a loop of ${name}, a message resumes the task although its last holder has stopped`, async () => {
    for (const id of IDS) {
      const f = await afterLoop(id);
      f.seen.holder.process.kill();
      const ms = await f.finish();
      assert.ok(ms < 250, `${ms} ms`);
    }
  });
}

test("the deletion of children's notices keeps one that the holder has not read", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const f = await start("a", 1, async (task, { child, slow, release }) => {
    const last = Promise.resolve(task.call("slow", slow, null));
    for (let n = 0; n < 64; n++) await task.call("child", child, n);
    await release();
    return await last;
  });
  const { q, sleep } = addClient(f.world);
  q.tasks.type("slow").work(() => promise.then(() => "late"));
  await f.world.advance(100);
  const { holder } = f.seen;
  // The slow child ends while the deletion is in flight, and only the suspension can find its notice.
  onWrite(holder.store, (writes) => {
    if (holder.missesNotices || !writes.some(({ key }) => key === "task/parent//g/w/a/c/")) return undefined;
    holder.missesNotices = true;
    resolve();
    return sleep(50);
  });
  assert.equal(await f.run(f.task.result()), "late");
});

test("a message resumes a task whose holder has suspended it without having seen its notice, and then stopped", async () => {
  for (const id of IDS) {
    const { promise, resolve } = Promise.withResolvers<void>();
    const f = await start(id, 3, async (task, { release }) => {
      await task.step("busy", () => promise);
      await task.receive("first", { timeoutMs: 60_000 });
      await release();
      await task.receive("end");
    });
    await f.world.advance(500);
    const { holder } = f.seen;
    holder.missesNotices = true;
    await f.run(f.task.send("first"));
    await f.world.advance(250);
    resolve();
    while (storedUnder(f.world, "task/parent//d/").length === 0) await f.world.advance(5);
    holder.process.kill();
    assert.equal(f.notices(), 1, "the suspension has left the notice");
    const ms = await f.finish();
    assert.ok(ms < 750, `${ms} ms`);
  }
});

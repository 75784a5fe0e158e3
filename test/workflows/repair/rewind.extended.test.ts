/** Rewinds under faults, in every stage, with large histories and encryption, and beside workers of the latest release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate, snooze } from "../../../src/core.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { PlainValues } from "../../../src/integrations/encryption/plain-values.ts";
import { addClient } from "../../jobs/program.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../../upgrades/releases.ts";
import { setUp } from "../fixture.ts";
import { killAtWrite, onWrite, storedUnder } from "../store-faults.ts";

const FIX = { from: "quote", messages: "keep", id: "fix" } as const;

/** A task whose result is the set of quotes that its steps have seen. With `count`, its rewind needs a journal. */
async function setUpOrder({ count = 70, isRunning = false, Worker = Quorate, options = {} } = {}) {
  const f = setUp();
  let quotes = 0;
  const hang = Promise.withResolvers<void>();
  const handler = async (isChild, task) => {
    if (isChild) return await task.receive("go");
    task.onCancel("undo", () => null);
    const quote = await task.step("quote", () => ++quotes);
    const child = count > 0 ? await task.spawn("child", type, true) : null;
    const seen = await Promise.all(Array.from({ length: count }, (_, n) => task.step(`s${n}`, () => quote)));
    const approval = await task.receive("approve");
    seen.push(await task.step("hang", () => (isRunning && quote === 1 ? hang.promise.then(() => quote) : quote)));
    await task.receive("end");
    await child?.send("go");
    await child?.result();
    return [approval, ...new Set([quote, ...seen])];
  };
  const type = new Worker(f.world.client().store).tasks.define("job", handler, {
    perKey: { concurrency: 1 },
    ...options,
  });
  type.start({ concurrency: 4 });
  const task = await f.run(type.submit(false, { id: "a", key: "k" }));
  await f.run(task.send("approve", "yes"));
  await f.world.advance(1_000);
  const operator = () => {
    const client = addClient(f.world);
    return { ...client, handle: client.q.tasks.type("job").handle("a") };
  };
  /** Returns false if the call has fewer writes. */
  const killAt = async (at) => {
    const client = operator();
    return (await f.run(Promise.race([killAtWrite(client, at), client.handle.rewind(FIX)]))) === "killed";
  };
  const finish = async () => {
    hang.resolve();
    const result = await f.run(task.send("end").then(() => task.result({ timeoutMs: 60_000 })));
    await f.assertClean("job");
    return result;
  };
  return { ...f, task, operator, killAt, finish };
}

test("if the caller dies at any write, the workers apply all of the rewind or none", async () => {
  const results = [];
  for (let at = 0, isKilled = true; isKilled; at++) {
    const { run, operator, killAt, finish } = await setUpOrder({ isRunning: true });
    isKilled = await killAt(at);
    const result = await finish();
    const { outcome } = await run(operator().handle.rewind(FIX));
    assert.deepEqual(result, ["yes", outcome === "duplicate" ? 2 : 1]);
    results.push(result[1]);
  }
  assert.match(results.join(""), /^1{4,}2{4,}$/);
});

test("beside a released worker, a repeated call rewinds once wherever the first has died", {
  skip: missingHistory(LATEST),
}, async () => {
  const released = await importEntryPoint(checkOut(LATEST, ["src", "package.json"]), "./core");
  for (const count of [0, 70]) {
    for (let at = 0, isKilled = true; isKilled; at++) {
      const { world, run, operator, killAt, finish } = await setUpOrder({
        count,
        isRunning: true,
        Worker: released.Quorate,
      });
      isKilled = await killAt(at);
      await world.advance(at % 2 === 0 ? 70_000 : 0);
      await run(operator().handle.rewind(FIX));
      assert.deepEqual(await finish(), ["yes", 2]);
    }
  }
});

test("a caller whose clock is behind the workers' rewinds a running task", async () => {
  for (const behindMs of [10_000, 50 * 60_000]) {
    const { run, operator, finish } = await setUpOrder({ count: 0, isRunning: true });
    const { store, handle } = operator();
    const wallClock = store.clock.wallClock.bind(store.clock);
    store.clock.wallClock = () => wallClock() - behindMs;
    assert.equal((await run(handle.rewind({ ...FIX, timeoutMs: 10_000 }))).outcome, "rewound");
    assert.deepEqual(await finish(), ["yes", 2]);
  }
});

test("a lost response at any write rewinds once, even without an id", async () => {
  for (const outcome of ["lost", "applied", { lateMs: 30 }] as const) {
    for (const count of [0, 1]) {
      for (let at = 0, writes = 1; at < writes; at++) {
        const { run, operator, finish } = await setUpOrder({ count, isRunning: true });
        const { store, handle } = operator();
        writes = 0;
        onWrite(store, () => {
          if (writes++ === at) store.faults.nextWrites(outcome);
        });
        assert.equal((await run(handle.rewind({ from: "quote", messages: "keep" }))).outcome, "rewound");
        assert.deepEqual(await finish(), ["yes", 2]);
      }
    }
  }
});

test("one of several concurrent calls with an id rewinds", async () => {
  for (const shape of [{}, { count: 0 }, { isRunning: true }]) {
    const { run, operator, finish } = await setUpOrder(shape);
    const calls = Array.from({ length: 12 }, operator).map(({ sleep, handle }, at) =>
      sleep(at * 2).then(() => handle.rewind(FIX)),
    );
    const outcomes = Map.groupBy(await run(Promise.all(calls)), ({ outcome }) => outcome);
    assert.deepEqual([outcomes.get("rewound").length, outcomes.get("duplicate").length], [1, 11]);
    assert.deepEqual(await finish(), ["yes", 2]);
  }
});

test("a locked task can be cancelled", async () => {
  for (const at of [2, 3, 6]) {
    const { run, task, killAt, assertClean } = await setUpOrder();
    assert.ok(await killAt(at));
    await assert.rejects(run(task.cancel().then(() => task.result({ timeoutMs: 30_000 }))), { code: "TASK_CANCELLED" });
    await assertClean("job");
  }
});

test("a client without keys rewinds an encrypted task, and its journal has no plain value", async () => {
  const options = { codec: encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, 1) }] }) };
  const { world, run, operator, killAt, finish } = await setUpOrder({ options });
  await killAt(3);
  assert.equal(storedUnder(world, "task/job//steps/a/~rewind/").length, 2);
  const counts = { plain: 0, encrypted: 0, copied: 0, unreadable: 0 };
  const values = new PlainValues("task/job", () => counts);
  for (const { key, value } of storedUnder(world, "task/job//")) values.add(key.slice("task/job//".length), value);
  values.end();
  assert.deepEqual([counts.plain, counts.unreadable], [0, 0]);
  await run(operator().handle.rewind(FIX));
  assert.deepEqual(await finish(), ["yes", 2]);
});

test("megabytes of messages are kept, and large results are deleted", async () => {
  const { world, q, run } = setUp();
  let quotes = 0;
  const child = q.tasks.define("child", () => "x".repeat(2_000_000));
  const type = q.tasks.define("job", async (_, task) => {
    if ((await task.step("quote", () => ++quotes)) === 1) {
      await task.call("awaited", child, null);
      await task.spawn("unawaited", child, null);
    }
    let bytes = 0;
    for (let n = 0; n < 12; n++) bytes += (await task.receive<string>("m")).length;
    await task.receive("end");
    return bytes;
  });
  for (const each of [child, type]) each.start();
  const task = await run(type.submit(null, { id: "a" }));
  for (let n = 0; n < 12; n++) await run(task.send("m", "y".repeat(250_000)));
  await world.advance(2_000);
  await run(task.rewind(FIX));
  assert.equal(storedUnder(world, "task/job//steps/a/z/").length, 0);
  assert.equal(await run(task.send("end").then(() => task.result())), 3_000_000);
});

for (const stage of ["ready", "delayed", "backingOff", "blockedByKey", "running"]) {
  test(`a task that is ${stage} is rewound within its key's limit`, async () => {
    for (const count of [0, 70]) {
      const { world, q, run, assertClean } = setUp();
      const blocker = Promise.withResolvers<void>();
      let quotes = 0;
      const handler = async (blocks, task) => {
        if (blocks) return await blocker.promise;
        if ((await task.step("quote", () => ++quotes)) === 2) return task.attempt;
        await Promise.all(Array.from({ length: count }, (_, n) => task.step(`s${n}`, () => n)));
        if (stage === "backingOff") throw new Error("injected");
        if (stage === "delayed") snooze(3_600_000);
        // It changes faster than a rewind can read it.
        if (stage === "running") for (;;) await task.step("spin", () => null);
        return await task.receive("m");
      };
      const type = q.tasks.define("job", handler, { perKey: { concurrency: 1 }, retry: () => 3_600_000 });
      type.start({ concurrency: 2 }).on("failed", () => undefined);
      const task = await run(type.submit(false, { key: "k" }));
      await world.advance(300);
      if (stage === "ready") await run(type.pause());
      if (stage === "blockedByKey") await run(type.submit(true, { key: "k" }));
      await world.advance(100);
      await run(task.wake());
      await world.advance(100);
      assert.equal((await run(task.status())).stage, stage);
      await run(task.rewind(FIX).then(() => type.resume()));
      await world.advance(1_000);
      assert.equal(quotes, stage === "blockedByKey" ? 1 : 2);
      blocker.resolve();
      assert.equal(await run(task.result({ timeoutMs: 1_000 })), 1);
      await assertClean("job");
    }
  });
}

import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeWorld } from "../../src/client/drivers/testing/fake-backend.ts";
import { saga, snooze, unavailable } from "../../src/core.ts";
import { never, setUpHandler } from "./handler-fixture.ts";

/** Each returns a lock, and one that conflicts with it. */
const KINDS = {
  mutex: (q) => [q.lock("a"), q.lock("a")],
  "reentrant mutex": (q) => [q.lock("a", { reentrant: true }), q.lock("a")],
  "read lock": (q) => [q.readWriteLock("a").read, q.readWriteLock("a").write],
  "write lock": (q) => [q.readWriteLock("a").write, q.readWriteLock("a").read],
  semaphore: (q) => [q.semaphore("a", { permits: 1 }), q.semaphore("a", { permits: 1 })],
  "multi-lock": (q) => [q.multiLock(["a", "b"]), q.multiLock(["a", "b"])],
};

const FORMS = {
  run: (lock, use) => lock.run(use),
  async acquire(lock, use) {
    await using hold = await lock.acquire();
    return await use(hold);
  },
  async tryAcquire(lock, use) {
    const hold = await lock.tryAcquire();
    return await use(hold).finally(() => hold.release());
  },
};

const REFUSAL = /cannot begin while the handler holds the .*"a".*perKey.*detached: true/;
const isFree = (lock) => lock.run(async () => true, { timeoutMs: 0 });

for (const [form, holding] of Object.entries(FORMS)) {
  for (const [kind, create] of Object.entries(KINDS)) {
    test(`a wait under a ${kind} from ${form}() fails the task before it begins, and the holder releases it`, async () => {
      const { q, run, world, start, pause, timeline } = setUpHandler();
      const [lock, rival] = create(q);
      const seen = [];
      const { task: handle } = await start(async (_, task) => {
        await pause(1);
        await holding(lock, async (hold) => {
          await task.step("read", () => null);
          await task.receive("go").catch((error) => {
            seen.push(error.code, hold.held);
            return task.step("compensate", () => seen.push("compensated"));
          });
        });
      });
      await assert.rejects(run(handle.result()), REFUSAL);
      await world.advance(100);
      assert.deepEqual(
        [seen, await timeline(handle), await run(isFree(rival))],
        [["ABORTED", true], ["read done"], true],
      );
    });
  }

  test(`a driver's lock from ${form}() counts too`, async () => {
    const drivers = new FakeWorld();
    const { start, run, world } = setUpHandler();
    const { q } = drivers.connect();
    const { task: handle } = await start((_, task) => holding(q.lock("a"), () => task.sleep("s", 60_000)));
    for (const each of [world, drivers, world, drivers]) await each.advance(500);
    await assert.rejects(run(handle.result()), REFUSAL);
    assert.equal(drivers.holder("a"), null);
  });

  for (const [cause, error] of Object.entries({ snooze: () => snooze(5_000), outage: () => unavailable("down") })) {
    test(`a step's ${cause} under ${form}() ends the run as a drain does, and uses no attempt`, async () => {
      const { q, run, world, start, warnings } = setUpHandler();
      const seen = [];
      const call = () => {
        if (seen.length === 0) throw error();
        return "done";
      };
      const use = (task) => (hold) => task.step("call", call).finally(() => seen.push(hold.held));
      const { task: handle } = await start((_, task) => holding(q.lock("a"), use(task)), { attempts: 1 });
      await world.advance(1_000);
      assert.deepEqual([seen, await run(isFree(q.lock("a")))], [[true], true]);
      assert.equal(await run(handle.result()), "done");
      assert.deepEqual(seen, [true, true]);
      assert.doesNotMatch(warnings().join(), /HELD_ACROSS_WAIT|WORK_OUTSIDE_STEP/);
    });
  }
}

test("every kind of wait is refused, but a spawn is none", async () => {
  const { q, resultOf } = setUpHandler();
  const child = q.tasks.type("child");
  await resultOf((_, task) =>
    q.lock("a").run(async () => {
      await task.spawn("c", child, null);
    }),
  );
  for (const wait of [
    (task) => task.sleep("w", 1),
    (task) => task.receiveRequest("w"),
    (task, type) => task.call("w", type, null),
  ]) {
    const f = setUpHandler();
    const type = f.q.tasks.type("child");
    await assert.rejects(
      f.resultOf((_, task) => f.q.lock("a").run(() => wait(task, type))),
      REFUSAL,
    );
    assert.equal(await f.run(type.count()), 0);
  }
});

test("a stored wait is not refused: its run unwinds, and the task finishes", async () => {
  const { q, run, world, start, define, warnings } = setUpHandler();
  const waits = (task) => Promise.all([task.sleep("s", 5_000), task.receive("go")]);
  const { task: handle, worker } = await start((_, task) => waits(task));
  await world.advance(1_000);
  await run(worker.drain());
  let runs = 0;
  define((_, task) => q.lock("a").run(() => (runs++, waits(task)))).start();
  await world.advance(60_000);
  assert.deepEqual([runs, await run(isFree(q.lock("a")))], [1, true]);
  assert.match(warnings().join(), /QUORATE_HELD_ACROSS_WAIT.*lock "a"/);
  await run(handle.send("go", 1));
  assert.equal((await run(handle.result()))[1], 1);
});

test("a run() counts only for the calls in its callback", async () => {
  const { q, resultOf, pause } = setUpHandler();
  const handler = (_, task) =>
    Promise.all([
      q.lock("a").run(() => task.step("locked", () => pause(3_000, "a"))),
      pause(1_000).then(() => task.sleep("s", 60_000).then(() => "b")),
    ]);
  assert.deepEqual(await resultOf(handler, { attempts: 1 }), ["a", "b"]);
});

test("a refusal leaves the other entries of a shared reentrant lock", async () => {
  const { q, run, world, start } = setUpHandler();
  const lock = q.lock("a", { reentrant: true });
  const outer = await run(lock.acquire());
  await start((_, task) => lock.run(() => lock.run(() => task.receive("go"))));
  await world.advance(2_000);
  assert.notEqual((await run(lock.status())).holder, null);
  await run(outer.release());
  assert.equal((await run(lock.status())).holder, null);
});

test("a lock that is released before the wait causes no warning", async () => {
  const { q, resultOf, warnings } = setUpHandler();
  await resultOf((_, task) =>
    q
      .lock("a")
      .run(async () => undefined)
      .then(() => task.sleep("s", 60_000)),
  );
  assert.deepEqual(warnings(), []);
});

for (const combinator of ["all", "allSettled"]) {
  test(`Promise.${combinator}: an acquisition that is pending at the suspension resumes the task`, async () => {
    const { q, run, world, start, name } = setUpHandler();
    const blocker = await run(q.lock("a").acquire());
    const { task: handle, type } = await start(async (_, task) => {
      const request = () => task.step("request", () => type.handle(task.id).send("reply"));
      await Promise[combinator]([(async () => await task.receive("reply"))(), q.lock("a").run(request)]);
      return name;
    });
    await world.advance(2_000);
    await run(blocker.release());
    assert.equal(await run(handle.result({ timeoutMs: 60_000 })), name);
    assert.equal((await run(q.lock("a").status())).holder, null);
  });
}

for (const [owner, begin] of Object.entries({
  "a step": (_, acquire, task) => task.step("acquire", acquire),
  "another task": (q, acquire) => {
    const type = q.tasks.define("other", () => acquire().then(never));
    type.start();
    return type.submit(null);
  },
  "a queue processor": (q, acquire) => {
    q.queue("jobs").process(acquire);
    return q.queue("jobs").send("job");
  },
  "a saga": (q, acquire) => q.sagas.define("other", saga().step("acquire", { run: acquire })).start(null),
  keepLeading: (q, acquire) => void q.election("leader").keepLeading(acquire),
})) {
  test(`a suspension leaves the lock of ${owner} that the handler has started`, async () => {
    const { q, run, world, start } = setUpHandler();
    const { promise, resolve } = Promise.withResolvers();
    let signal;
    await start(async (_, task) => {
      signal = task.signal;
      await begin(q, () => q.lock("a").acquire().then(resolve), task);
      await promise;
      await task.receive("go");
    });
    await world.advance(2_000);
    assert.match(signal.reason.message, /suspended/);
    assert.equal((await run(promise)).held, true);
  });
}

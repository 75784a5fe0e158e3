import assert from "node:assert/strict";
import { test } from "node:test";
import { HoldScope } from "../../../src/client/context/hold-scope.ts";
import { released } from "../../../src/client/coordination/errors.ts";
import { FakeWorld } from "../../../src/client/drivers/testing/fake-backend.ts";
import { saga } from "../../../src/core.ts";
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

for (const [form, holding] of Object.entries(FORMS)) {
  for (const [kind, create] of Object.entries(KINDS)) {
    test(`a suspension releases a ${kind} from ${form}(), and the next run acquires it again`, async () => {
      const { q, run, world, start, pause, warnings } = setUpHandler();
      const [lock, rival] = create(q);
      const signals = [];
      const { task: handle } = await start(async (_, task) => {
        await pause(1);
        return await holding(lock, async (hold) => {
          signals.push(hold.signal);
          await task.receive("go");
          return hold.held;
        });
      });
      await world.advance(form === "run" ? 2_000 : 6_000);
      assert.match(signals[0].reason.message, /suspended/);
      assert.match(warnings().join(), /"a"/);
      await run(rival.run(async () => undefined, { timeoutMs: 0 }));
      await run(handle.send("go"));
      assert.equal(await run(handle.result({ timeoutMs: 10_000 })), true);
    });
  }

  test(`a scope releases a driver's lock from ${form}()`, async () => {
    const world = new FakeWorld();
    const { q } = world.connect();
    const reported = [];
    const scope = new HoldScope();
    void scope.run(() => holding(q.lock("a"), () => never(scope.recordWait("wait"))));
    await world.advance(100);
    assert.notEqual(world.holder("a"), null);
    scope.release({
      clock: world.clock,
      delayMs: 50,
      reason: released("the scope"),
      isBlocking: () => true,
      onReleased: (description) => reported.push(description),
    });
    await world.advance(100);
    assert.deepEqual([world.holder("a"), reported], [null, ['lock "a"']]);
  });
}

test("a suspension releases only the handler's entries of a shared reentrant lock", async () => {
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

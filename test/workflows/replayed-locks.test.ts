/** A run that has replayed a step under a lock starts no further step under that acquisition. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUpHandler } from "./handler-fixture.ts";

const REFUSAL =
  /"write" cannot start, because the .*"a".* was released after the step "read".*retry\(\{ from: .*"read"/;

const FORMS = {
  run: (lock, use) => lock.run(use),
  async acquire(lock, use) {
    await using _hold = await lock.acquire();
    return await use();
  },
};

/** Drains the worker while the step "write" backs off, and starts another. */
async function deployDuring(handler) {
  const f = setUpHandler();
  const calls = [];
  const work = (name) => () => {
    calls.push(name);
    if (name === "write" && calls.indexOf(name) === calls.length - 1) throw new Error("503");
  };
  const steps = (task) => (name) => task.step(name, work(name));
  const started = await f.start((_, task) => handler(f.q, steps(task), task), { retry: () => 5_000 });
  await f.world.advance(1_000);
  await f.run(started.worker.drain());
  started.type.start().on("failed", () => undefined);
  return { ...f, calls, handle: started.task };
}

const both = (step) => () => step("read").then(() => step("write"));
const permit = (q) => q.semaphore("p", { permits: 2 });

for (const [form, holding] of Object.entries(FORMS)) {
  for (const [kind, around] of Object.entries({
    "a lock": (q, use) => holding(q.lock("a"), use),
    "a read lock": (q, use) => holding(q.readWriteLock("a").read, use),
    "a multi-lock": (q, use) => holding(q.multiLock(["a", "b"]), use),
    "a lock around a permit": (q, use) => holding(q.lock("a"), () => permit(q).run(use)),
    "a lock inside a permit": (q, use) => permit(q).run(() => holding(q.lock("a"), use)),
  })) {
    test(`a drain under ${kind} from ${form}() fails the task, until it is retried from its first step`, async () => {
      const { run, handle, calls } = await deployDuring((q, step) =>
        around(q, both(step)).catch(() => step("compensate")),
      );
      await assert.rejects(run(handle.result()), REFUSAL);
      await run(handle.retry());
      await assert.rejects(run(handle.result()), REFUSAL);
      assert.deepEqual(calls, ["read", "write"]);
      await run(handle.retry({ from: "read" }));
      await run(handle.result());
      assert.deepEqual(calls, ["read", "write", "read", "write"]);
    });
  }

  for (const [name, handler] of Object.entries({
    "a permit": (q, step) => holding(permit(q), both(step)),
    "a lock around each step": (q, step) => both((name) => holding(q.lock("a"), () => step(name)))(),
    "a lock around the first step": (q, step) => holding(q.lock("a"), () => step("read")).then(() => step("write")),
    "a lock around the last step": (q, step) => step("read").then(() => holding(q.lock("a"), () => step("write"))),
    "parallel branches with a lock each": (q, step) =>
      Promise.all(["read", "write"].map((name) => holding(q.lock(name), () => step(name)))),
  })) {
    test(`a task continues after a drain with ${name} from ${form}()`, async () => {
      const { run, handle, calls } = await deployDuring(handler);
      await run(handle.result());
      assert.deepEqual(calls, ["read", "write", "write"]);
    });
  }

  test(`a section under ${form}() that has ended is replayed, even with the loser of a race`, async () => {
    const { run, handle, calls } = await deployDuring(async (q, step, task) => {
      await holding(q.lock("a"), async () => {
        await step("read");
        await task.race({ slow: step("write"), fast: step("other") });
      });
      await task.sleep("later", 2_000);
    });
    await run(handle.result());
    assert.deepEqual(calls, ["read", "write", "other"]);
  });

  test(`a task that was refused under ${form}() can be cancelled, and runs its cleanup`, async () => {
    let refunds = 0;
    const { run, handle } = await deployDuring((q, step, task) => {
      task.onCancel("refund", () => ++refunds);
      return holding(q.lock("a"), both(step));
    });
    await assert.rejects(run(handle.result()), REFUSAL);
    await run(handle.cancel());
    await assert.rejects(run(handle.result()), { code: "TASK_CANCELLED" });
    assert.equal(refunds, 1);
  });
}

test("parallel steps under one run() are refused too", async () => {
  const { run, handle } = await deployDuring((q, step) =>
    q.lock("a").run(() => Promise.all(["write", "read"].map(step))),
  );
  await assert.rejects(run(handle.result()), REFUSAL);
});

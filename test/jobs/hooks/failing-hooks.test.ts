/** Hooks that throw, hang, snooze, or misuse `next()`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError, snooze } from "../../../src/core.ts";
import { never, setUp } from "./fixture.ts";

for (const kind of ["run", "step"] as const) {
  /** Starts a task in which the hook encloses `work`. */
  const startWith = async (hook, work, options = {}) => {
    const client = setUp({ [kind]: hook });
    const handler = kind === "run" ? (_, task) => work(task) : (_, task) => task.step("s", work);
    return { ...client, ...(await client.start(handler, options)) };
  };

  test(`the outcome is stored after the ${kind} hook has returned`, async () => {
    const commit = Promise.withResolvers<void>();
    const { world, run, handle, result } = await startWith(
      (_, next) => next().then(() => commit.promise),
      () => "own",
    );
    await world.advance(10_000);
    assert.equal((await run(handle.status())).state, "running");
    commit.resolve();
    assert.equal(await result(), "own");
  });

  for (const [how, end] of Object.entries({ throws: () => assert.fail("COMMIT has failed"), hangs: never })) {
    test(`a ${kind} hook that ${how} after a success fails the attempt, without its effects but with its log`, async () => {
      let [commits, calls] = [0, 0];
      const work = (context) => {
        context.effect(`mail/${++calls}`, "sent");
        context.log("call", calls);
        return calls;
      };
      const hook = (_, next) => next().then(() => (++commits === 1 ? end() : "ignored"));
      const { q, run, handle, result } = await startWith(hook, work);
      assert.equal(await result(), 2);
      assert.deepEqual(await run(Array.fromAsync(q.kv.range({ prefix: "mail/" }), ({ key }) => key)), ["mail/2"]);
      assert.deepEqual(
        (await run(handle.logs())).lines.map(({ message }) => message),
        ["call 1", "call 2"],
      );
    });
  }

  for (const [how, hook, message] of [
    ["skips next()", () => undefined, /hook has returned without calling next\(\)/],
    ["throws first", () => assert.fail("no tenant"), /no tenant/],
    ["hangs first", never, /1000 ms/],
  ] as const) {
    test(`a ${kind} hook that ${how} fails the attempt`, async () => {
      let calls = 0;
      const { result } = await startWith(hook, () => ++calls, { attempts: 1, runMs: 1_000 });
      await assert.rejects(result(), { message });
      assert.equal(calls, 0);
    });
  }

  test(`a ${kind} hook that calls next() after its attempt has ended starts nothing`, async () => {
    const connection = Promise.withResolvers<void>();
    const seen = [];
    const hook = async (call, next) => {
      await connection.promise;
      await next().catch(() => seen.push(call.outcome));
    };
    const { world, run, handle } = await startWith(hook, () => seen.push("called"));
    await world.advance(1_000);
    await run(handle.cancel());
    await world.advance(1_000);
    connection.resolve();
    await world.advance(1_000);
    assert.deepEqual(seen, ["cancelled"]);
  });

  test(`a ${kind} hook can fail its task for good`, async () => {
    let calls = 0;
    const { result } = await startWith(() => Promise.reject(new NonRetryableError(`no tenant ${++calls}`)), never);
    await assert.rejects(result(), { message: /no tenant 1/ });
  });

  test(`a ${kind} hook gets the work's error, and can neither swallow nor replace it`, async () => {
    const own = new Error("own");
    const seen = [];
    const hook = (call, next) =>
      next().catch((error) => seen.push(error) === 2 && assert.fail(`ROLLBACK of ${call.id} has failed`));
    const { result, warnings } = await startWith(hook, () => Promise.reject(own), { attempts: 2 });
    await assert.rejects(result(), { message: /own/ });
    assert.ok(seen.length === 2 && seen.every((error) => error === own));
    assert.match(warnings.join(), /hook has failed after the outcome "failed", which stands: .*ROLLBACK of t1/);
  });

  test(`a ${kind} hook that calls next() again fails the attempt, even if it ignores that`, async () => {
    let calls = 0;
    const hook = async (_, next) => {
      await next();
      await next().catch(() => undefined);
    };
    const { result } = await startWith(hook, () => ++calls, { attempts: 1 });
    await assert.rejects(result(), { message: /called next\(\) twice/ });
    assert.equal(calls, 1);
  });

  test(`a ${kind} hook that does not await next() is reported`, async () => {
    const work = Promise.withResolvers<string>();
    const { world, result, warnings } = await startWith(
      (_, next) => void next(),
      () => work.promise,
    );
    await world.advance(1_000);
    work.resolve("own");
    assert.equal(await result(), "own");
    assert.match(warnings.join(), /hook has ended before next\(\) settled/);
  });

  test(`a ${kind} hook holds a workflow with snooze(), which keeps its attempts, steps and messages`, async () => {
    let [isHeld, snoozes] = [false, 0];
    const hook = (_, next) => (isHeld && ++snoozes > 0 ? snooze(10_000) : next());
    const { world, run, start, warnings } = setUp({ [kind]: hook });
    const calls = [];
    const { handle, result } = await start(
      async (_, task) => {
        await task.step("a", () => calls.push("a"));
        const answer = await task.receive("answer", { timeoutMs: 20_000 });
        await task.step("b", () => calls.push("b"));
        return [answer, task.attempt];
      },
      { attempts: 1 },
    );
    await world.advance(5_000);
    isHeld = true;
    await run(handle.send("answer", 42));
    await world.advance(95_000);
    assert.deepEqual([calls, snoozes], [["a"], 10]);
    isHeld = false;
    assert.deepEqual([await result(), calls, warnings], [[42, 1], ["a", "b"], []]);
  });

  test(`a cleanup waits for the snooze of a ${kind} hook`, async () => {
    let [isHeld, snoozes] = [false, 0];
    const { world, run, start } = setUp({ [kind]: (_, next) => (isHeld && ++snoozes > 0 ? snooze(10_000) : next()) });
    let refunds = 0;
    const { handle, result } = await start(async (_, task) => {
      task.onCancel("refund", () => ++refunds);
      await task.receive("never");
    });
    await world.advance(5_000);
    isHeld = true;
    await run(handle.cancel());
    await world.advance(35_000);
    assert.deepEqual([refunds, snoozes], [0, 4]);
    isHeld = false;
    await assert.rejects(result(), { code: "TASK_CANCELLED" });
    assert.equal(refunds, 1);
  });

  test(`a ${kind} hook that hangs after next() does not keep the client from closing`, async () => {
    const { world, q, run } = await startWith(
      (_, next) => next().then(never),
      () => 1,
    );
    await world.advance(1_000);
    const startedAt = q.store.clock.now();
    await run(q.close());
    assert.ok(q.store.clock.now() - startedAt < 10_000);
  });
}

test("a workflow that its run hook has failed keeps its steps and messages for a retry", async () => {
  let isBroken = false;
  const { world, run, start } = setUp({ run: (_, next) => (isBroken ? assert.fail("no connection") : next()) });
  let charges = 0;
  const { handle, result } = await start(async (_, task) => [
    await task.step("charge", () => ++charges),
    await task.receive("answer"),
  ]);
  await world.advance(5_000);
  isBroken = true;
  await run(handle.send("answer", 42));
  await assert.rejects(result(), { message: /no connection/ });
  isBroken = false;
  await run(handle.retry());
  assert.deepEqual(await result(), [1, 42]);
});

test("a run hook that fails after a continuation or a cleanup repeats the run, but no step", async () => {
  const failed = new Set();
  const { world, run, start } = setUp({
    async run(call, next) {
      await next();
      if (call.outcome !== "suspended" && !failed.has(call.outcome)) assert.fail([...failed.add(call.outcome)].join());
    },
  });
  const calls = [];
  const { handle, result } = await start(async (round, task) => {
    await task.step("work", () => calls.push(round));
    if (round === 1) await task.continueWith(2);
    task.onCancel("undo", () => calls.push("undo"));
    await task.receive("never");
  });
  await world.advance(5_000);
  await run(handle.cancel());
  await assert.rejects(result(), { code: "TASK_CANCELLED" });
  assert.deepEqual(
    [calls, [...failed]],
    [
      [1, 2, "undo"],
      ["continued", "done"],
    ],
  );
});

test("a slow run hook does not disturb a replay or a cleanup", async () => {
  const { world, run, sleep, start, warnings } = setUp({
    async run(_, next) {
      await sleep(15_000);
      await next();
    },
  });
  const calls = [];
  const { handle, result } = await start(async (_, task) => {
    task.onCancel("undo", () => calls.push("undo"));
    await task.step("a", () => calls.push("a"));
    await task.sleep("nap", 5_000);
    await task.step("b", () => calls.push("b"));
    await task.receive("never");
  });
  await world.advance(60_000);
  await run(handle.cancel());
  await assert.rejects(result(), { code: "TASK_CANCELLED" });
  assert.deepEqual([calls, warnings], [["a", "b", "undo"], []]);
});

test("a run hook may hold a lock around a workflow, and releases it at a suspension", async () => {
  const { world, q, run, start } = setUp({ run: ({ id }, next) => q.lock(id).run(next) });
  const { handle, result } = await start((_, task) => task.receive("answer"));
  await world.advance(5_000);
  await run(q.lock("t1").run(() => undefined, { timeoutMs: 1_000 }));
  await run(handle.send("answer", 42));
  assert.equal(await result(), 42);
});

test("hooks are checked, and may be the methods of an instance", async () => {
  assert.throws(() => setUp({ run: true }), { code: "INVALID_ARGUMENT", message: /hooks\.run/ });
  assert.throws(() => setUp({ steps: () => undefined }), { code: "INVALID_ARGUMENT", message: /steps/ });
  class Counting {
    runs = 0;
    run(_, next) {
      this.runs += 1;
      return next();
    }
  }
  const hooks = new Counting();
  await (await setUp(hooks).start(() => 1)).result();
  assert.equal(hooks.runs, 1);
});

/** Each ambiguous form is refused, and its explicit form gives the right result. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { putRequest, rangeRequest } from "../../src/client/kv/requests.ts";
import { addClient } from "../jobs/program.ts";
import { setUp } from "./fixture.ts";

process.removeAllListeners("warning");

function scene() {
  const { world, q, run } = setUp();
  const operator = addClient(world).q;
  const calls: string[] = [];
  const keys = new Set<string>();
  const state = { isBroken: true };
  const define = (name, handler, options = {}) => {
    const type = q.tasks.define(name, handler, { attempts: 1, ...options });
    type.start().on("failed", () => undefined);
    return type;
  };
  const work =
    (label: string, fails = false) =>
    ({ key }) => {
      calls.push(label);
      keys.add(key);
      if (fails && state.isBroken) throw new Error("broken");
      return label;
    };
  const start = async (handler, options = {}) => {
    await run(define("job", handler, options).submit(null, { id: "1" }));
    return operator.tasks.type("job").handle("1");
  };
  const failed = async (handler, options = {}) => {
    const handle = await start(handler, options);
    await assert.rejects(run(handle.result()), /broken/);
    state.isBroken = false;
    return handle;
  };
  const pause = (ms: number) => new Promise<void>((resolve) => void q.store.clock.after(ms, resolve));
  const withFinally = async (_, task) => {
    try {
      return await task.step("ship", work("ship", true));
    } finally {
      await task.step("unlock", work("unlock"));
    }
  };
  return { world, q, operator, run, calls, keys, state, define, work, start, failed, pause, withFinally };
}

const refused = (message: RegExp) => ({ code: "FAILED_PRECONDITION", message });
const adviceIn = ({ message }) => ({ from: JSON.parse(/from: (\{.*?\})/.exec(message)[1]) });

test("a retry after finally needs keepSteps, which keeps the steps and keys", async () => {
  const { run, failed, withFinally, calls, keys } = scene();
  const handle = await failed(withFinally);
  await assert.rejects(run(handle.retry()), refused(/"unlock" followed the failure of "ship".*keepSteps: true/));
  await run(handle.retry({ keepSteps: true }));
  assert.equal(await run(handle.result()), "ship");
  assert.deepEqual([calls, keys.size], [["ship", "unlock", "ship"], 2]);
});

test("a retry after a compensation repeats the undone step with from", async () => {
  const { run, failed, work, calls } = scene();
  const handle = await failed(async (_, task) => {
    await task.step("charge", work("charge"));
    try {
      await task.step("ship", work("ship", true));
    } catch (error) {
      await task.step("refund", work("refund"));
      throw error;
    }
  });
  await assert.rejects(run(handle.retry()), refused(/"refund"/));
  await run(handle.retry({ from: "charge" }));
  await run(handle.result());
  assert.deepEqual(calls, ["charge", "ship", "refund", "charge", "ship"]);
});

for (const options of [{}, { attempts: 1 }]) {
  test(`Promise.all of branches takes a plain retry, with step options ${JSON.stringify(options)}`, async () => {
    const { run, failed, work, calls } = scene();
    const handle = await failed((_, task) =>
      Promise.all(
        [0, 1, 2].map(async (item) => {
          await task.step(`pack ${item}`, work(`pack ${item}`, item === 1), options);
          return await task.step(`ship ${item}`, work(`ship ${item}`), options);
        }),
      ),
    );
    await run(handle.retry());
    assert.deepEqual(await run(handle.result()), ["ship 0", "ship 1", "ship 2"]);
    assert.equal(calls.length, 7);
  });
}

for (const [when, nameOf] of [
  ["the stored steps", () => "ship"],
  ["the next run", (item) => `pack ${item}`],
] as const) {
  test(`keepSteps is refused for a shared name in ${when}, and the advice resolves it`, async () => {
    const { run, failed, work } = scene();
    const handle = await failed(async (_, task) => {
      const [results, errors] = [[], []];
      for (const item of [0, 1]) {
        try {
          await task.step(nameOf(item), work(`pack ${item}`, item === 0));
          results.push(await task.step("ship", work(`ship ${item}`)));
        } catch (error) {
          errors.push(error);
        }
      }
      if (errors.length > 0) throw errors[0];
      return results;
    });
    const error = await run(handle.retry({ keepSteps: true }).then(() => handle.result())).catch((thrown) => thrown);
    assert.match(error.message, /several calls share the name "ship"/);
    await run(handle.retry(adviceIn(error)));
    assert.deepEqual(await run(handle.result()), ["ship 0", "ship 1"]);
  });
}

test("a bulk retry continues after a refusal", async () => {
  const { run, define, withFinally, work, state, world, operator } = scene();
  const type = define("job", (id, task) => (id === "a" ? withFinally(id, task) : task.step("x", work("x", true))));
  for (const id of ["a", "b"]) await run(type.submit(id, { id }));
  await world.advance(2_000);
  state.isBroken = false;
  assert.equal(await run(operator.tasks.type("job").retryFailed()), 1);
  assert.equal((await run(type.handle("a").status())).state, "failed");
  assert.equal(await run(operator.tasks.type("job").retryFailed({ keepSteps: true })), 1);
  assert.equal(await run(type.handle("a").result()), "ship");
});

test("a child's refusal reaches no catch of its parent, and keepSteps is passed on", async () => {
  const { run, define, failed, withFinally, calls } = scene();
  const child = define("child", withFinally);
  const parent = (_, task) =>
    task.call("child", child, null).catch((error) => {
      calls.push("catch");
      throw error;
    });
  const handle = await failed(parent);
  await assert.rejects(run(handle.retry().then(() => handle.result())), refused(/its child.*"unlock"/));
  await run(handle.retry({ keepSteps: true }));
  assert.equal(await run(handle.result()), "ship");
  assert.deepEqual(calls, ["ship", "unlock", "catch", "ship"]);
});

test("a child that a refusal has failed fails its parent, whose retry continues both", async () => {
  const { run, define, start, state, calls } = scene();
  const child = define("child", (_, task) => task.step("x", (step) => (state.isBroken ? task : step).effect("k", "v")));
  const handle = await start((_, task) => task.call("child", child, null).catch(() => calls.push("catch")));
  await assert.rejects(run(handle.result()), /step\.effect/);
  state.isBroken = false;
  await run(handle.retry());
  await run(handle.result());
  assert.deepEqual(calls, []);
});

test("a refusal that 0.12 has stored with its own suffix is shown with the current one", async () => {
  const { q, run, define, start } = scene();
  const child = define("child", (_, task) => task.step("x", () => task.effect("k", "v")));
  const handle = await start((_, task) => task.call("child", child, null).catch(() => null));
  const error = await run(handle.result().catch((error) => error));
  assert.match(error.message, /step\.effect.* \(the handler cannot catch this error\)$/);
  const { kvs } = await run(q.store.range(rangeRequest("task/", { rangeEnd: "task0" })));
  const records = kvs.filter(({ value }) => value.startsWith('{"state":"failed"'));
  assert.equal(records.length, 2);
  for (const { key, value } of records) {
    const old = value.replaceAll("(the handler cannot catch this error)", '(onAmbiguity is \\"refuse\\")');
    assert.notEqual(old, value);
    await run(q.store.put(putRequest(key, old)));
  }
  const status = await run(handle.status());
  assert.match(status.reason, / \(the handler cannot catch this error\)$/);
  assert.doesNotMatch(inspect(status, { depth: null }), /onAmbiguity/);
});

for (const isRace of [true, false]) {
  test(`after a retry, ${isRace ? "the loser of a race does not take" : "an open receive takes"} a late message`, async () => {
    const { run, start, work, world, state } = scene();
    const handle = await start(async (_, task) => {
      await task.step("first", work("first"));
      const approval = task.receive("approval");
      const result = isRace ? await task.race([approval, task.sleep("deadline", 100)]) : undefined;
      await task.sleep("later", 5_000);
      await task.step("last", work("last", true));
      return isRace ? (result ?? "expired") : await approval;
    });
    await world.advance(2_000);
    await run(handle.send("approval", "approved"));
    await assert.rejects(run(handle.result()), /broken/);
    state.isBroken = false;
    await run(handle.retry({ from: "first" }));
    assert.equal(await run(handle.result()), isRace ? "expired" : "approved");
  });
}

test("a receive that overtakes another is refused, but not one that follows a lost race", async () => {
  const { run, start, calls } = scene();
  const handle = await start(async (_, task) => {
    for (const _round of [0, 1]) await task.race([task.receive("tick"), task.sleep("limit", 10)]);
    const branches = [10, 20].map((ms) => task.sleep(`wait ${ms}`, ms).then(() => task.receive("approval")));
    await Promise.all(branches).catch(() => calls.push("catch"));
  });
  await assert.rejects(run(handle.result()), /receive\("approval"\).*different message names/);
  assert.deepEqual(calls, []);
});

for (const method of ["effect", "publish", "append"]) {
  const forms = {
    "inside a step": (task) => task.step("slow", () => task[method]("key", "value")),
    "beside a step": async (task, pause) => {
      const slow = task.step("slow", () => pause(500));
      await task.step("quick", () => undefined);
      await task[method]("key", "value");
      await slow;
    },
    "after the handler's return": (task, pause) =>
      void task.step("slow", () => pause(500).then(() => task[method]("key", "value"))),
  };
  for (const [where, form] of Object.entries(forms)) {
    test(`task.${method} ${where} fails the task without a compensation`, async () => {
      const { run, start, pause, work, calls, world } = scene();
      const handler = async (_, task) => {
        calls.push("run");
        try {
          await form(task, pause);
        } catch (error) {
          if (error.code !== "ABORTED") calls.push(error.message);
          await task.step("refund", work("refund"));
        }
      };
      const handle = await start(handler, { attempts: 3 });
      await assert.rejects(run(handle.result()), new RegExp(`step "slow".*step\\.${method}\\(`));
      await world.advance(1_000);
      assert.deepEqual(calls, ["run"]);
    });
  }
}

test("explicit forms, and the handler's own writes between steps, commit even beside a function that has timed out", async () => {
  const { q, run, start, pause, calls } = scene();
  const handle = await start(async (_, task) => {
    await Promise.all([task.step("slow", () => pause(500)), task.step("own", (step) => step.effect("e/step", "1"))]);
    const hang = () => new Promise(() => calls.push("hang"));
    await task.step("hang", hang, { timeoutMs: 100, attempts: 1 }).catch(() => undefined);
    task.effect("e/handler", "1");
    await task.append("events", "late");
  });
  await run(handle.result());
  assert.deepEqual(await run(Array.fromAsync(q.kv.range({ prefix: "e/" }), ({ key }) => key)), ["e/handler", "e/step"]);
  assert.deepEqual(await run(Array.fromAsync(handle.stream("events"), ({ value }) => value)), ["late"]);
  assert.deepEqual(calls, ["hang"]);
});

for (const attempts of [1, 3]) {
  test(`with ${attempts} attempts, a handler can write after it has caught the timeout of a step without own attempts`, async () => {
    const { q, run, start, calls } = scene();
    const handler = async (_, task) => {
      for (const name of ["first", "second"]) {
        const hang = () => new Promise(() => calls.push(name));
        await task.step(name, hang, { timeoutMs: 100 }).catch(() => task.effect(`e/${name}`, "1"));
      }
      return task.attempt;
    };
    assert.equal(await run((await start(handler, { attempts })).result()), 1);
    assert.deepEqual(await run(Array.fromAsync(q.kv.range({ prefix: "e/" }), ({ key }) => key)), [
      "e/first",
      "e/second",
    ]);
    assert.deepEqual(
      calls,
      ["first", "second"].flatMap((name) => Array(attempts).fill(name)),
    );
  });
}

test("a write that a timed-out function makes through a limiter is never committed", async () => {
  const { q, run, start, pause } = scene();
  const queued = Promise.withResolvers<() => void>();
  void queued.promise.then((write) => write());
  const handle = await start(async (_, task) => {
    const late = () => pause(200).then(() => new Promise(() => queued.resolve(() => task.effect("e/late", "1"))));
    await task.step("late", late, { timeoutMs: 100 }).catch(() => undefined);
    await pause(300);
    return "done";
  });
  assert.equal(await run(handle.result()), "done");
  assert.deepEqual(await run(Array.fromAsync(q.kv.range({ prefix: "e/" }))), []);
});

/** A failed attempt of a step reaches the worker's listeners, the metrics and the dashboard. */
// Needs its own process: counters belong to the process, and name only its first 100 task types.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { putRequest } from "../../src/client/kv/requests.ts";
import { NonRetryableError, snooze, unavailable } from "../../src/core.ts";
import { getActivity } from "../../src/dashboard/server/routes/activity.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { createMonitor } from "../../src/integrations/monitoring/index.ts";
import { setUp } from "./fixture.ts";
import { storedUnder } from "./store-faults.ts";

const ignore = () => undefined;
const fail = () => Promise.reject(new RangeError("HTTP 503"));
const failTwice = ({ attempt }) => attempt > 2 || fail();
let types = 0;

function serve(handler, options = {}) {
  const { world, q, run, store } = setUp();
  const name = `reported-${++types}`;
  const type = q.tasks.define(name, handler, options);
  const [events, taskFailures] = [[], []];
  const worker = type
    .start()
    .on("stepFailed", (event) => events.push(event))
    .on("failed", (event) => taskFailures.push(event));
  const series = async () =>
    (await run(createMonitor(q).metrics()))
      .split("\n")
      .filter((line) => line.startsWith("quorate_step_") && line.includes(`"${name}"`))
      .map((line) => line.replace(`quorate_task_type="${name}",`, "").replaceAll("quorate_step_", ""));
  const view = async () => {
    await world.advance(61_000);
    return await run(getActivity.run({ type: name, period: "hour" }, { q, call: {} }));
  };
  const rows = async () => (await view()).failingSteps.rows.map((row) => [row.name, row.failures, row.last.reason]);
  const complete = () => run(type.submit(null).then((handle) => handle.result()));
  const stored = () => storedUnder(world, `task/${name}//activity`)[0].value;
  return { world, run, store, type, worker, events, taskFailures, series, view, rows, complete, stored };
}

for (const [stage, attempts] of [
  ["waits for a retry", 2],
  ["has failed", 1],
]) {
  test(`a mail address in the name of a step that ${stage} is in no metric or statistics, and the error is still shown`, async () => {
    const options = { attempts, retry: () => 3_600_000 };
    const handler = (_, task) => task.step("invite pkg@1.2.3 to ada.l+x@example.co.uk;bø@bücher.de", fail, options);
    const { run, type, series, rows, stored } = serve(handler);
    await run(type.submit(null));
    assert.deepEqual(await rows(), [["invite pkg@*.*.* to *;*", 1, "RangeError: HTTP 503"]]);
    assert.doesNotMatch(stored() + (await series()).join(), /ada|example|cher/);
  });
}

for (const localBackoffMs of [0, 60_000]) {
  test(`each failed attempt counts once despite replays, with localBackoffMs ${localBackoffMs}`, async () => {
    const handler = async (_, task) => {
      await task.step("reserve", ignore);
      await task.step("mail", fail, { attempts: 1 }).catch(ignore);
      await task.step("ship 17", failTwice, { attempts: 3, retry: () => 5_000 });
      await task.sleep("replay", 10_000);
    };
    const { worker, events, taskFailures, series, view, rows, complete } = serve(handler, {
      steps: { localBackoffMs },
    });
    await complete();
    assert.deepEqual(
      events.map(({ step, attempt, willRetry }) => [step, attempt, willRetry].join(", ")),
      ["mail, 1, false", "ship 17, 1, true", "ship 17, 2, true"],
    );
    assert.ok(events.every(({ error }) => error instanceof RangeError));
    assert.deepEqual(await series(), [
      'failures_total{name="mail",error_type="RangeError"} 1',
      'failures_total{name="ship *",error_type="RangeError"} 2',
      'successes_total{name="mail"} 0',
      'successes_total{name="ship *"} 1',
    ]);
    assert.deepEqual(await rows(), [
      ["ship *", 2, null],
      ["mail", 1, "RangeError: HTTP 503"],
    ]);
    assert.deepEqual([taskFailures, worker.counts], [[], { done: 1, failed: 0, cancelled: 0, retried: 0 }]);
    assert.ok((await view()).buckets.every(({ failed, retried }) => failed + retried === 0));
  });
}

test("timeouts, final errors and inherited attempts count", async () => {
  const { events, series, complete } = serve(async (_, task) => {
    await task.step("slow", () => new Promise(ignore), { attempts: 1, timeoutMs: 100 }).catch(ignore);
    await task.step("final", () => Promise.reject(new NonRetryableError("no")), { attempts: 3 }).catch(ignore);
    await task.step("plain", failTwice);
  });
  await complete();
  assert.deepEqual(
    events.map(({ step, willRetry }) => willRetry || step),
    ["slow", "final", true, true],
  );
  assert.equal((await series())[0], 'failures_total{name="slow",error_type="TIMEOUT"} 1');
});

test("a snooze, an outage and a cancellation do not count, but a failing cleanup does", async () => {
  const calls = [() => snooze(1_000), () => unavailable("restarting")];
  const { world, run, type, events } = serve(async (_, task) => {
    await task.step("wait", () => calls.shift()?.());
    task.onCancel("undo", failTwice, { attempts: 3 });
    await task.step("work", ({ signal }) => once(signal, "abort").then(fail), { attempts: 3 });
  });
  const handle = await run(type.submit(null));
  await world.advance(60_000);
  await run(handle.cancel());
  await world.advance(60_000);
  assert.deepEqual(
    events.map(({ step }) => step),
    ["onCancel: undo", "onCancel: undo"],
  );
});

test("a listener that throws causes only a warning, and can be removed", async () => {
  const { worker, complete } = serve((_, task) => task.step("ship", failTwice, { attempts: 3 }));
  const codes = [];
  const onWarning = ({ code }) => codes.push(code);
  process.on("warning", onWarning);
  let calls = 0;
  worker.on("stepFailed", function listener() {
    calls++;
    worker.off("stepFailed", listener);
    throw new Error("a bug");
  });
  assert.deepEqual([await complete(), calls], [true, 1]);
  await new Promise(setImmediate);
  process.off("warning", onWarning);
  assert.ok(codes.includes("QUORATE_LISTENER_ERROR"));
});

test("many names and long errors stay bounded, and lose no failure", async () => {
  const named = ({ attempt }) => Promise.reject(Object.assign(new Error("x"), { name: `E${attempt}` }));
  const long = () => Promise.reject(Object.assign(new Error("é".repeat(1_000)), { name: "N".repeat(100) }));
  const { series, rows, complete, stored } = serve(async (_, task) => {
    await task.step("__proto__", named, { attempts: 8, retry: () => 0 }).catch(ignore);
    for (let n = 0; n < 250; n++) await task.step(`user${n}`, long, { attempts: 1 }).catch(ignore);
    await task.step("late", failTwice, { attempts: 3 });
  });
  await complete();
  const failures = (await series()).filter((line) => line.startsWith("failures"));
  assert.equal(failures.length, 6 + 19 + 2);
  assert.ok(failures.includes('failures_total{name="__proto__",error_type="_OTHER"} 3'));
  assert.ok(failures.includes('failures_total{name="_OTHER",error_type="_OTHER"} 231'));
  const shown = await rows();
  assert.equal(shown.length, 11);
  assert.deepEqual(
    shown.slice(0, 3).map(([name, count]) => `${name} ${count}`),
    ["null 242", "__proto__ 8", "late 2"],
  );
  assert.ok(stored().length < 8_192);
});

test("the statistics have no error text, which is read from the task and goes with it", async () => {
  for (const options of [{ attempts: 1 }, undefined]) {
    const { run, type, rows, complete, stored } = serve((_, task) => task.step("ship", fail, options), { attempts: 1 });
    await assert.rejects(complete());
    assert.deepEqual(await rows(), [["ship", 1, "RangeError: HTTP 503"]]);
    assert.doesNotMatch(stored(), /HTTP|RangeError/);
    await run(type.removeFailed());
    assert.deepEqual(await rows(), [["ship", 1, null]]);
  }
});

test("a step that uses its task's attempts shows its error during the backoff", async () => {
  const { run, type, rows } = serve((_, task) => task.step("ship", fail), { retry: () => 600_000 });
  await run(type.submit(null));
  assert.deepEqual(await rows(), [["ship", 1, "RangeError: HTTP 503"]]);
});

for (const [cause, act] of Object.entries({
  "a removal": ({ run, type }) => run(type.handle("1").remove()),
  "a purge": ({ run, type }) => run(type.purge({ state: "failed" })),
  "a worker's next write": ({ complete }) => assert.rejects(complete()),
})) {
  test(`${cause} deletes the error texts of release 0.10, and keeps the counts`, async () => {
    const served = serve((_, task) => task.step("ship", fail), { attempts: 1 });
    const { world, run, store, type, rows, stored } = served;
    await run(type.submit(null, { id: "1" }));
    await rows();
    const [{ key, value, lease }] = storedUnder(world, `task/${type.name}//activity`);
    const old = value.replace('"step":"ship"', '$&,"reason":"Error: ada@example.com"');
    await run(store.put(putRequest(key, old, lease)));
    assert.match(stored(), /ada@/);
    await act(served);
    assert.equal((await rows()).length, 1);
    assert.doesNotMatch(stored(), /ada@/);
    assert.equal(storedUnder(world, key)[0].lease, lease);
  });
}

test("an encrypted type stores neither the error nor a ciphertext of it", async () => {
  const codec = encrypted({ keys: [{ id: "a", secret: new Uint8Array(32).map((_, n) => n) }] });
  const { events, rows, complete, stored } = serve((_, task) => task.step("ship", failTwice, { attempts: 3 }), {
    codec,
  });
  await complete();
  assert.deepEqual([await rows(), events[0].reason], [[["ship", 2, null]], "RangeError: HTTP 503"]);
  assert.doesNotMatch(stored(), /HTTP|RangeError|quorate\.enc/);
});

test("failures are written before any task ends, outlast a failed write, and are dropped after an hour", async (t) => {
  const ship = ({ attempt }) => attempt > 1 || fail();
  const { world, run, store, type, rows, stored } = serve((_, task) =>
    task.step("ship", ship, { attempts: 2, retry: () => 200_000 }),
  );
  await run(type.submit(null));
  const range = store.range.bind(store);
  const refusing = t.mock.method(store, "range", (request, options) =>
    request.key.endsWith("//activity") ? fail() : range(request, options),
  );
  await world.advance(90_000);
  refusing.mock.restore();
  assert.deepEqual(await rows(), [["ship", 1, "RangeError: HTTP 503"]]);
  const wallClock = store.clock.wallClock.bind(store.clock);
  store.clock.wallClock = () => wallClock() + 3_600_000;
  assert.deepEqual(await rows(), []);
  await world.advance(61_000);
  assert.doesNotMatch(stored(), /steps/);
});

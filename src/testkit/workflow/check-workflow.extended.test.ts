import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { checkWorkflow } from "../index.ts";

const DAY = 86_400_000;
const check = (handler, options = {}, typeOptions = {}) =>
  checkWorkflow((q, record) => q.tasks.define("job", (_, task) => handler(task, record), typeOptions), {
    input: 1,
    ...options,
  });
const differs = (checking, message) => assert.rejects(checking, { code: "WORKFLOW_DIFFERS", message });
class Declined extends Error {}
const decline = () => Promise.reject(new Declined("no"));

test("passes a workflow with random steps, a child, a message and a long sleep, and lists what ran twice", async () => {
  const report = await checkWorkflow(
    (q, record) => {
      const child = q.tasks.define("child", (id, task) => task.step("ship", () => [id, Math.random()]));
      return q.tasks.define("order", async (_, task) => {
        record("log");
        const id = await task.step("charge", ({ key }) => {
          record("payment", key);
          return Math.random();
        });
        await task.sleep(`wait ${id}`, 300 * DAY);
        return [await task.receive("approval", { timeoutMs: 2 * DAY }), await task.call("child", child, id)];
      });
    },
    { input: 1, drive: (handle, sleep) => sleep(301 * DAY).then(() => handle.send("approval", "yes")) },
  );
  assert.equal(report.outcome.result[0], "yes");
  assert.deepEqual([report.crashes.length, report.notes], [9, []]);
  const crash = 'after step "charge" of order(1) ran, before that was stored';
  assert.deepEqual(report.repeated.slice(0, 3), [
    { name: "log", kind: "outside", crash: null },
    { name: "payment", kind: "inside", crash },
    { name: "charge", kind: "step", crash },
  ]);
});

test("passes parallel branches that share names and finish in another order", async () => {
  let delays = [0, 20];
  const branch = async (task, n) => {
    await task.step("a", () => setTimeout(delays[n]));
    return await task.step("b", () => n);
  };
  const { outcome } = await check((task) => Promise.all([0, 1].map((n) => branch(task, n))), {
    beforeRun: () => (delays = delays.toReversed()),
  });
  assert.deepEqual(outcome, { state: "done", result: [0, 1] });
});

test("finds random numbers and the time outside steps", async (t) => {
  await differs(
    check(() => Math.random()),
    /even without a crash: its outcome was/,
  );
  t.mock.method(
    Date,
    "now",
    (
      (now) => () =>
        now++
    )(Date.now()),
  );
  await differs(
    check((task) => task.step(`at ${Date.now()}`, () => 1)),
    /it reached step "at \d+"/,
  );
});

test("finds an idempotency key that was made outside a step", async () => {
  const handler = (task, record) => {
    const key = Math.random();
    return task.step("charge", () => record("payment", key));
  };
  await differs(check(handler), /"payment" in step "charge" of job\(1\) ran with the key .*\nRan twice: "payment"/);
});

test("finds a variable that a step sets", async () => {
  const handler = async (task) => {
    let total = 0;
    await task.step("add", () => void (total += 5));
    return total;
  };
  await differs(check(handler), /crash before job\(1\) ends: .*result: 0.* instead of .*result: 5/);
});

const branchOnClass = (task) =>
  task.step("charge", decline).catch((error) => task.step(error instanceof Declined ? "notify" : "alert", () => 1));

test("finds instanceof on a class that is not listed, which only the first run keeps", async () => {
  await differs(
    check(branchOnClass),
    /crash before step "notify" .* it reached step "alert".*list your error classes/s,
  );
});

test("finds a step that cannot run twice", async () => {
  let rows = 0;
  const handler = (task) => task.step("insert", () => assert.equal(rows++, 0, "duplicate row"));
  await differs(check(handler, { beforeRun: () => (rows = 0) }), /after step "insert" .*duplicate row/);
});

test("explains that a task with one attempt does not survive a crash", async () => {
  const { notes } = await check((task) => task.step("a", () => 1), {}, { attempts: 1 });
  assert.match(notes.join("\n"), /after step "a" .* uses the last attempt; raise `attempts`/);
});

test("says why a workflow does not end", async () => {
  const endless = async (task) => {
    for (;;) await task.step("again", () => 1);
  };
  for (const [handler, options, message] of [
    [(task) => task.receive("approval"), {}, /job is waiting for receive "approval"; send/],
    [endless, { maxSteps: 5 }, /maxSteps \(5\) at step "again" #5/],
    [() => new Promise(() => undefined), { timeoutMs: 50 }, /after timeoutMs \(50\)/],
    [() => 1, { drive: decline }, /drive\(\) threw Error: no/],
  ])
    await assert.rejects(check(handler, options), { code: "TIMEOUT", message });
});

test("refuses a definition that it cannot trace", async () => {
  await assert.rejects(
    checkWorkflow((q) => q.tasks.type("job"), { input: 1 }),
    /must return the result of q.tasks.define/,
  );
  await assert.rejects(
    checkWorkflow((q) => q.tasks.define("job", () => 1).start(), { input: 1 }),
    /only define the type/,
  );
});

test("passes instanceof on a listed class", async () => {
  const { steps } = await check(branchOnClass, {}, { errors: [Declined] });
  assert.equal(steps.at(-1), 'step "notify" of job(1)');
});

test("passes a step with retries and a long backoff in a race", async () => {
  let calls = 0;
  const handler = (task) =>
    task.race([
      task.receive("stop"),
      task.step("flaky", () => (++calls < 2 ? decline() : calls), { retry: () => DAY }),
    ]);
  const { outcome, notes } = await check(handler, { beforeRun: () => (calls = 0) });
  assert.deepEqual([outcome.result, notes], [2, []]);
});

test("crashes around a continuation and a cleanup step", async () => {
  const handler = async (round, task) => {
    if (round === 1) await task.continueWith(2);
    task.onCancel("undo", () => undefined);
    await task.receive("never");
  };
  const drive = (handle, sleep) => sleep(DAY).then(() => handle.cancel());
  const { outcome, repeated, notes } = await checkWorkflow((q) => q.tasks.define("job", handler), { input: 1, drive });
  assert.deepEqual([outcome.state, repeated.map(({ name }) => name), notes], ["cancelled", ["undo"], []]);
});

test("keeps the process alive while a step waits for its timeout", async () => {
  const hang = ({ signal }) => once(signal, "abort");
  const { outcome } = await check((task) => task.step("a", hang, { timeoutMs: 200 }).catch(({ code }) => code));
  assert.equal(outcome.result, "TIMEOUT");
});

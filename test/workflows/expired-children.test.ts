import assert from "node:assert/strict";
import { test } from "node:test";
import { NonRetryableError } from "../../src/core.ts";
import { setUp } from "./fixture.ts";

/** Longer than a retention of one second, with its margin. */
const EXPIRY_MS = 90_000;

/** Employee 0 has no bank account until `bank.isFixed`. The others are paid after the payroll has failed. */
async function failPayroll({ staff = 3, salary: options = {}, result = (n) => n, before = async (_task) => {} } = {}) {
  const f = setUp();
  const bank = { isFixed: false, paid: [] };
  const salary = f.q.tasks.define(
    "salary",
    async (n, task) => {
      if (n === 0) await before(task);
      else if (n % 2 === 1) await task.sleep("clearing", 1_000);
      await task.step("transfer", () => {
        if (n === 0 && !bank.isFixed) throw new NonRetryableError("no bank account");
        bank.paid.push(n);
      });
      return result(n);
    },
    { keepMsByState: { done: 1_000 }, ...options },
  );
  const all = Array.from({ length: staff }, (_, n) => n);
  const payroll = f.q.tasks.define("payroll", (_, task) =>
    Promise.all(all.map((n) => task.call(`pay ${n}`, salary, n))),
  );
  const [, worker] = [salary, payroll].map((type) => type.start({ concurrency: 4 }).on("failed", () => undefined));
  const handle = await f.run(payroll.submit(null, { id: "a" }));
  await assert.rejects(f.run(handle.result()), /no bank account/);
  bank.isFixed = true;
  const retry = (given?) => f.run(handle.retry(given).then(() => handle.result()));
  return { ...f, all, salary, payroll, worker, handle, retry, paid: () => bank.paid.toSorted((a, b) => a - b) };
}

for (const hasWorker of [true, false]) {
  test(`a retry uses the results of expired children, ${hasWorker ? "with" : "without"} a worker meanwhile`, async () => {
    const { world, q, run, all, salary, payroll, worker, retry, paid, assertClean } = await failPayroll({ staff: 140 });
    if (!hasWorker) await run(worker.drain());
    await world.advance(EXPIRY_MS);
    assert.equal((await run(salary.counts())).done, 0);
    if (hasWorker) await assertClean("payroll");
    else payroll.start();
    assert.deepEqual(await retry(), all);
    assert.deepEqual(paid(), all);
    await assertClean("payroll");
    assert.equal(await run(q.kv.count({ prefix: "task/payroll//archive/a/c:" })), 0);
  });
}

test("a child that an operator has retried does not run again with its parent", async () => {
  const { world, run, all, salary, retry, paid } = await failPayroll();
  assert.equal(await run(salary.retryFailed()), 1);
  await world.advance(EXPIRY_MS);
  assert.deepEqual([await retry(), paid()], [all, all]);
});

test("an expired child that had finished no step is replaced", async () => {
  const { world, all, retry, paid } = await failPayroll({ salary: { keepMs: 1_000 } });
  await world.advance(EXPIRY_MS);
  assert.deepEqual([await retry(), paid()], [all, all]);
});

for (const continues of [false, true]) {
  test(`an expired child with a finished step in ${continues ? "an earlier" : "its last"} run is replaced only by name`, async () => {
    let fees = 0;
    const before = async (task) => {
      if (continues && fees === 1) return;
      await task.step("fee", () => {
        fees++;
      });
      if (continues) await task.continueWith(0);
    };
    const { world, run, all, payroll, retry, paid } = await failPayroll({ salary: { keepMs: 1_000 }, before });
    await world.advance(EXPIRY_MS);
    await assert.rejects(retry(), { code: "FAILED_PRECONDITION", message: /retry\(\{ from: \{"name":"pay 0"/ });
    const rewind = payroll.handle("a").rewind({ from: "pay 2", messages: "keep", includeFailed: true });
    await assert.rejects(run(rewind), { code: "FAILED_PRECONDITION" });
    assert.deepEqual([await run(payroll.retryFailed()), fees], [0, 1]);
    assert.deepEqual([await retry({ from: "pay 0" }), paid()], [all, all]);
  });
}

test("a child that expires between the retry and its run is not replaced", async () => {
  let fees = 0;
  const before = (task) =>
    task.step("fee", () => {
      fees++;
    });
  const { world, run, payroll, handle } = await failPayroll({ salary: { keepMs: 1_000 }, before });
  await run(payroll.pause());
  assert.equal(await run(handle.retry()), true);
  await world.advance(EXPIRY_MS);
  await run(payroll.resume());
  await assert.rejects(run(handle.result()), /no longer exists/);
  assert.equal(fees, 1);
});

test("a child whose large result has expired is not run again", async () => {
  const { world, all, retry, paid } = await failPayroll({ staff: 2, result: () => "x".repeat(9_000) });
  await world.advance(EXPIRY_MS);
  await assert.rejects(retry(), /no longer exists/);
  await world.advance(1_000);
  await assert.rejects(retry(), { code: "FAILED_PRECONDITION", message: /"pay 1"/ });
  assert.deepEqual(paid(), all);
});

test("a grandparent's retry is refused if that of its child is, and a bulk retry continues", async (t) => {
  const { world, q, run } = setUp();
  t.mock.method(process, "emitWarning", () => undefined);
  let fees = 0;
  const fail = () => Promise.reject(new NonRetryableError("down"));
  const leaf = q.tasks.define("leaf", (_, task) => task.step("fee", () => fees++).then(fail), { keepMs: 1_000 });
  const middle = q.tasks.define("middle", (calls, task) => (calls ? task.call("leaf", leaf, null) : fail()));
  const root = q.tasks.define("root", (_, task) => task.call("middle", middle, true));
  for (const type of [leaf, middle, root]) type.start().on("failed", () => undefined);
  const handle = await run(root.submit(null));
  await run(middle.submit(false, { id: "z" }));
  await world.advance(EXPIRY_MS);
  await assert.rejects(run(handle.retry()), {
    code: "FAILED_PRECONDITION",
    message: /"middle" first.*no longer exists/,
  });
  assert.deepEqual([await run(middle.retryFailed()), fees], [1, 1]);
});

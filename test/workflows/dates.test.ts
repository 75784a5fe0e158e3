/** Dates in place of delays, and the due time of a scheduled task, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { exportHistory, replayWorkflow, testCluster } from "../../src/testkit/index.ts";

const HOUR = 3_600_000;
const START = Date.UTC(2031, 0, 1);
const ONCE = { attempts: 1 };
const at = (hours: number): Date => new Date(START + hours * HOUR);
const hour = (): number => Math.floor((Date.now() - START) / HOUR);
const ignore = (): void => undefined;

async function setUp(t) {
  const cluster = await testCluster({ members: 1, clock: "manual", startDate: at(0) });
  t.after(() => cluster.close());
  const q = await cluster.connect();
  const run = (promise) => cluster.play(promise);
  const until = (hours: number) => cluster.advance(Number(at(hours)) - Number(cluster.date()));
  const dueAt = async (handle) => (await run(handle.status({ details: true }))).dueAt;
  const start = (handler, options = {}, name = "t") => {
    const type = q.tasks.define(name, handler, options);
    type.start().on("failed", ignore);
    return type;
  };
  return { cluster, q, run, until, dueAt, start };
}

test("a sleep ends at its date, and at once for a date in the past", async (t) => {
  const { run, until, dueAt, start } = await setUp(t);
  const type = start(async (_, task) => {
    const hours = [];
    for (const date of [at(2), at(1), new Date(0), new Date(-1), runInNewContext(`new Date(${Number(at(5))})`)]) {
      await task.sleep("until", date);
      hours.push(await task.step("hour", hour));
    }
    return hours;
  });
  const handle = await run(type.submit(null));
  await until(1);
  assert.equal(await dueAt(handle), Number(at(2)));
  await until(6);
  assert.deepEqual(await run(handle.result()), [2, 2, 2, 2, 5]);
});

test("a replay with another date keeps the end of a sleep and of a timeout", async (t) => {
  const { run, until, start } = await setUp(t);
  let date = at(3);
  const type = start(async (_, task) => {
    const [slept, received] = [task.sleep("s", date), task.receive("m", { timeoutAt: date })];
    return await Promise.all([slept, received].map((wait, index) => wait.then(() => task.step(`h${index}`, hour))));
  });
  const handle = await run(type.submit(null));
  for (const [hours, changed] of [
    [1, at(0)],
    [2, new Date(Date.UTC(2999, 0))],
  ] as const) {
    await until(hours);
    date = changed;
    assert.equal(await run(handle.wake()), true);
  }
  await until(5);
  assert.deepEqual(await run(handle.result()), [3, 3]);
});

for (const method of ["receive", "receiveRequest"]) {
  test(`${method} times out at its date, and after that takes only a message that is there`, async (t) => {
    const { run, until, start } = await setUp(t);
    const type = start(async (_, task) => {
      const seen = [];
      for (const [name, hours] of [
        ["a", 2],
        ["a", 3],
        ["b", 1],
        ["b", 1],
      ] as const) {
        const message = await task[method](name, { timeoutAt: at(hours) });
        seen.push([message?.value ?? message, await task.step("hour", hour)]);
      }
      return seen;
    });
    const handle = await run(type.submit(null));
    await until(1.5);
    await run(handle.send("a", "early"));
    await run(handle.send("b", "waiting"));
    await until(5);
    assert.deepEqual(await run(handle.result()), [
      ["early", 1],
      [null, 3],
      ["waiting", 3],
      [null, 3],
    ]);
  });
}

for (const [kind, waitUntil] of [
  ["sleep", (task, date) => task.sleep("due", date)],
  ["timeout", (task, date) => task.receive("due", { timeoutAt: date })],
] as const) {
  test(`a waiting message wins a race against a ${kind} whose date has passed, in any order`, async (t) => {
    const { run, until, start } = await setUp(t);
    const type = start(async (isMessageFirst, task) => {
      await task.sleep("busy", at(3));
      const winners = [];
      for (let round = 0; round < 3; round++) {
        const members = isMessageFirst
          ? { paid: task.receive("paid"), due: waitUntil(task, at(2)) }
          : { due: waitUntil(task, at(2)), paid: task.receive("paid") };
        winners.push((await task.race(members)).winner);
      }
      return winners;
    });
    const handles = [await run(type.submit(true)), await run(type.submit(false))];
    await until(1);
    for (const handle of [...handles, ...handles]) await run(handle.send("paid", 1));
    await until(4);
    for (const handle of handles) assert.deepEqual(await run(handle.result()), ["paid", "paid", "due"]);
  });
}

test("a message that is sent after a race's date loses, although no worker has resumed the task", async (t) => {
  const { q, run, until } = await setUp(t);
  const type = q.tasks.define("t", async (_, task) => {
    const { winner } = await task.race({ paid: task.receive("paid"), due: task.sleep("due", at(2)) });
    return [winner, await task.receive("paid")];
  });
  const worker = type.start();
  const handle = await run(type.submit(null));
  await until(1);
  await run(worker.drain());
  await until(3);
  await run(handle.send("paid", "late"));
  type.start();
  assert.deepEqual(await run(handle.result()), ["due", "late"]);
});

test("each kind of submission is due at runAt, and at once if that has passed", async (t) => {
  const { q, run, until, dueAt, start } = await setUp(t);
  const type = start(hour, { perKey: { concurrency: 5 } });
  const parent = start((runAt, task) => task.call("child", type, null, { runAt }), {}, "parent");
  const submitEach = async (runAt: Date, id: string) => {
    await type.handle(id).send("m", 1, { start: { runAt } });
    return [
      type.handle(id),
      await type.submit(null, { runAt }),
      await type.submit(null, { runAt, key: "k" }),
      await type.submit(null, { runAt, queueMs: 60_000 }),
      await type.submit(null, { runAt, unique: { key: id, until: "finished" } }),
      ...(await type.submitAll([1, 2].map((input) => ({ input, runAt })))),
      await q.transactions.run((tx) => tx.on(type).submit(null, { runAt })),
    ];
  };
  const [later, past] = [await run(submitEach(at(2), "later")), await run(submitEach(at(-2), "past"))];
  for (const handle of later) assert.equal(await dueAt(handle), Number(at(2)));
  for (const [handles, runAt] of [
    [later, at(2)],
    [past, at(-2)],
  ] as const) {
    handles.push(await run(parent.submit(runAt)));
    handles.push(await run(type.submit(null, { runAt, debounce: { key: String(runAt), windowMs: 1_000 } })));
  }
  await until(4);
  for (const handle of later) assert.equal(await run(handle.result()), 2);
  for (const handle of past) assert.equal(await run(handle.result()), 0);
});

test("neither a wait for capacity nor a modified Date moves runAt, but a debounce window does", async (t) => {
  const { cluster, q, run, dueAt } = await setUp(t);
  const type = q.tasks.type("t", { maxLength: 1 });
  const [first, runAt] = [await run(type.submit(null)), at(2)];
  const submitting = type.submit(null, { runAt, timeoutMs: HOUR });
  runAt.setTime(0);
  await cluster.advance(5_000);
  await run(first.cancel());
  assert.equal(await dueAt(await run(submitting)), Number(at(2)));
  const debounced = q.tasks.type("d").submit(null, { runAt: at(1), debounce: { key: "k", windowMs: 3 * HOUR } });
  assert.ok((await dueAt(await run(debounced))) >= Number(at(3)));
});

test("reschedule moves a task or a step's backoff to a date, and to now for one in the past", async (t) => {
  const { run, until, dueAt, start } = await setUp(t);
  const type = start(hour);
  const [moved, past] = await run(type.submitAll([1, 2].map((input) => ({ input, runAt: at(9), queueMs: HOUR }))));
  const failsOnce = ({ attempt }) => (attempt === 1 ? assert.fail("down") : hour());
  const workflow = start((_, task) => task.step("s", failsOnce, { retry: () => 9 * HOUR }), {}, "workflow");
  const backingOff = await run(workflow.submit(null));
  await until(1);
  assert.equal(await run(moved.reschedule({ runAt: at(3) })), true);
  assert.equal(await run(past.reschedule({ runAt: at(0) })), true);
  assert.equal(await run(backingOff.reschedule({ runAt: at(2) })), false);
  assert.equal(await run(backingOff.reschedule({ runAt: at(2), steps: true })), true);
  assert.deepEqual([await dueAt(moved), await dueAt(backingOff)], [Number(at(3)), Number(at(2))]);
  await until(5);
  assert.deepEqual(await run(Promise.all([moved, past, backingOff].map((handle) => handle.result()))), [3, 1, 2]);
});

test("an invalid date, a distant date, another type and two times are refused", async (t) => {
  const { q, run, start } = await setUp(t);
  const [invalid, distant] = [new Date("soon"), new Date(Date.UTC(2062, 0))];
  const type = q.tasks.type("idle");
  const handle = await run(type.submit(null));
  const optionsOf = (date: string, ms: string) =>
    [
      [{ [date]: invalid }, `${date} is an invalid Date`],
      [{ [date]: distant }, `${date} is 2062-01-01T00:00:00.000Z: give a date that is at most 30 years`],
      [{ [date]: "2031-02-01" }, `${date} is "2031-02-01": give a Date`],
      [{ [date]: START }, `${date} is ${START}: give a Date`],
      [{ [date]: at(1), [ms]: 0 }, `${ms} and ${date} are both set`],
      [{ [ms]: at(1) }, `give a Date as ${date}`],
    ] as const;
  const inHandler = [
    [(task) => task.sleep("s", invalid), "date is an invalid Date"],
    [(task) => task.sleep("s", distant), "at most 30 years"],
    [(task) => task.sleep("s", START), "for a point in time, give a Date"],
    ...optionsOf("timeoutAt", "timeoutMs").map(([options, text]) => [(task) => task.receive("m", options), text]),
  ];
  for (const [options, text] of optionsOf("runAt", "delayMs")) {
    const refusal = { code: "INVALID_ARGUMENT", message: new RegExp(text) };
    await assert.rejects(run(type.submit(null, options)), refusal);
    await assert.rejects(run(type.submitAll([{ input: 1 }, { input: 2, ...options }])), refusal);
    await assert.rejects(run(type.handle("new").send("m", 1, { start: options })), refusal);
    await assert.rejects(run(handle.reschedule(options)), refusal);
    if (!("delayMs" in options && !("runAt" in options)))
      inHandler.push([(task) => task.call("child", type, null, options), text]);
  }
  const workflow = start((index, task) => inHandler[index][0](task), ONCE);
  for (const [index, [, text]] of inHandler.entries()) {
    const failing = await run(workflow.submit(index));
    await assert.rejects(run(failing.result()), { code: "TASK_FAILED", message: new RegExp(text) });
  }
  assert.equal(await run(type.count()), 1);
});

test("scheduledAt is the due time in a late run, after a retry and a continuation, and in a replay", async (t) => {
  const { q, run, until, start } = await setUp(t);
  const seen = [];
  const handler = async (input, task) => {
    const { scheduledAt } = task.info();
    if (seen.push(scheduledAt) === 1) throw new Error("down");
    if (input === "first") return await task.continueWith("second");
    await task.step(`report ${scheduledAt}`, ignore);
    return await task.receive("end");
  };
  await run(q.schedules.put("nightly", { task: "t", input: "first", cron: "0 2 * * *", timeZone: "UTC" }));
  await until(5);
  q.schedules.run().catch(ignore);
  const handle = start(handler, ONCE).handle(`nightly@${Number(at(2))}`);
  await until(6);
  assert.equal(await run(handle.retry()), true);
  await until(7);
  assert.deepEqual(seen, Array(3).fill(Number(at(2))));
  const history = await run(exportHistory(handle));
  assert.equal((await replayWorkflow((client) => client.tasks.define("t", handler), history)).verdict, "same");
  assert.deepEqual(seen, Array(4).fill(Number(at(2))));
});

test("scheduledAt is the time of a trigger, and is absent for a task whose ID only looks scheduled", async (t) => {
  const { cluster, q, run, start } = await setUp(t);
  const type = start((_, task) => task.info());
  for (const overlap of ["allow", "skip"] as const) {
    await run(q.schedules.put(overlap, { task: "t", everyMs: 24 * HOUR, overlap }));
    const before = Number(cluster.date());
    const { scheduledAt, submittedAt } = await run((await run(q.schedules.trigger(overlap))).result());
    assert.ok(before <= scheduledAt && scheduledAt <= submittedAt);
  }
  const other = await run(type.submit(null, { id: `allow@${START}`, runAt: at(0) }));
  assert.equal("scheduledAt" in (await run(other.result())), false);
});

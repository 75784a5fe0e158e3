import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../../src/client/connection/errors.ts";
import { NonRetryableError } from "../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { etcdErrors } from "../../src/shared/wire/etcd-errors.ts";
import { addClient } from "../jobs/program.ts";
import { setUp } from "./fixture.ts";
import { onWrite, puts, setFull, storedUnder, writesOf } from "./store-faults.ts";

async function receiveAll({ receive }, name = "m") {
  const values = [];
  for (let value; (value = await receive(name, { timeoutMs: 3_000 })) !== null;) values.push(value);
  return values;
}

test("a message reaches a task in every stage before its receive", async () => {
  const { world, q, store, run, assertClean } = setUp();
  const pause = (ms) => new Promise((resolve) => store.clock.after(ms, resolve));
  const handler = async (stage, { step, sleep, receive, attempt }) => {
    if (stage === "running") await pause(2_000);
    if (stage === "in a step") await step("slow", () => pause(2_000));
    if (stage === "asleep") await sleep("pause", 2_000);
    if (stage === "backoff" && attempt === 1) throw new Error("again");
    return await receive("go");
  };
  const options = { retry: () => 2_000, perKey: { concurrency: 1 } };
  const type = q.tasks.define("job", handler, options);
  const dependency = await run(q.tasks.define("other", () => null).submit(null));
  const stages = {
    running: { key: "busy" },
    limits: { key: "busy" },
    delayed: { delayMs: 2_000 },
    "delayed with a key": { delayMs: 2_000, key: "k" },
    debounced: { debounce: { key: "d", windowMs: 2_000 } },
    dependencies: { after: [dependency] },
    "in a step": {},
    asleep: {},
    suspended: {},
    "suspended with a key": { key: "other" },
    backoff: {},
  };
  const tasks = await run(type.submitAll(Object.entries(stages).map(([input, own]) => ({ input, ...own }))));
  type.start({ concurrency: 8 });
  await world.advance(1_000);
  await run(Promise.all(tasks.map((task, at) => task.send("go", at))));
  q.tasks.type("other").work(() => null);
  assert.deepEqual(await run(Promise.all(tasks.map((task) => task.result()))), [...tasks.keys()]);
  await assertClean("job");
});

test("a send to a finished or unknown task is refused, and stores nothing", async () => {
  const { q, run, assertClean } = setUp();
  const type = q.tasks.define("job", (isBad) => assert.ok(!isBad), { attempts: 1 });
  const [done, failed, cancelled] = await run(type.submitAll([false, true, false].map((input) => ({ input }))));
  await run(cancelled.cancel());
  type.start();
  await run(Promise.allSettled([done.result(), failed.result()]));
  await assert.rejects(run(done.send("m")), { code: "TASK_FINISHED", message: /is done/ });
  await assert.rejects(run(failed.send("m")), { code: "TASK_FINISHED", message: /retry\(\) it first/ });
  await assert.rejects(run(cancelled.send("m")), { code: "TASK_FINISHED", message: /is cancelled/ });
  await assert.rejects(run(type.handle("typo").send("m")), { code: "TASK_UNKNOWN" });
  await assertClean("job");
});

test("200 concurrent sends from five clients each arrive once, in each client's order", async () => {
  const { world, q, run, assertClean } = setUp();
  const type = q.tasks.define("job", (_, task) => receiveAll(task));
  type.start();
  const task = await run(type.submit(null));
  const handles = Array.from({ length: 5 }, () => addClient(world).q.tasks.type("job").handle(task.id));
  const numbers = [...Array(40).keys()];
  await run(Promise.all(handles.flatMap((handle, from) => numbers.map((n) => handle.send("m", [from, n])))));
  const received = await run(task.result());
  for (const sender of handles.keys()) {
    assert.deepEqual(
      received.filter(([from]) => from === sender).map(([, n]) => n),
      numbers,
    );
  }
  await assertClean("job");
});

test("the limits on messages are checked before anything is stored", async () => {
  const { world, q, run } = setUp();
  const task = await run(q.tasks.type("job").submit(null, { id: "a" }));
  const refuses = async (value, message) => {
    const before = storedUnder(world, "task/");
    await assert.rejects(run(task.send("m", value)), { code: "INVALID_ARGUMENT", message });
    assert.deepEqual(storedUnder(world, "task/"), before);
  };
  const setTotals = (totals) => run(q.kv.put("task/job//steps/a/in/totals", JSON.stringify(totals)));
  await refuses("x".repeat(262_143), /262145 bytes, limit is 262144/);
  await run(task.send("m", "x".repeat(262_142)));
  await setTotals({ messages: 9_999, bytes: 0 });
  await run(task.send("m", 1, { id: "last" }));
  await refuses(1, /10001 messages/);
  assert.deepEqual(await run(task.send("m", 1, { id: "last" })), { duplicate: true });
  await setTotals({ messages: 100, bytes: 16 << 20 });
  await refuses(1, /16777217 bytes/);
});

test("a send whose response is lost delivers its message once", async () => {
  const { world, q, run } = setUp();
  const type = q.tasks.define("job", (_, task) => receiveAll(task));
  type.start();
  const task = await run(type.submit(null));
  const sender = addClient(world);
  for (const [at, outcome] of ["lost", "applied", { lateMs: 1.2 }, { lateMs: 500 }].entries()) {
    sender.store.faults.nextWrites(outcome);
    assert.deepEqual(await run(sender.q.tasks.type("job").handle(task.id).send("m", at)), { duplicate: false });
  }
  assert.deepEqual(await run(task.result()), [0, 1, 2, 3]);
});

test("a send that cannot find out what became of its write reports an unknown outcome", async () => {
  const { q, store, run } = setUp();
  const task = await run(q.tasks.type("job").submit(null));
  store.faults.nextWrites("applied");
  onWrite(store, () => void store.clock.after(0.1, () => store.faults.refuse(60_000)));
  await assert.rejects(run(task.send("m")), { code: "OUTCOME_UNKNOWN" });
});

test("a send to a full store fails with NO_SPACE", async () => {
  const { world, q, run } = setUp();
  const task = await run(q.tasks.type("job").submit(null));
  setFull(world, true);
  await assert.rejects(run(task.send("m")), { code: "NO_SPACE" });
});

test("a worker that starts late resumes a task whose awaited message is older than another", async () => {
  const { world, q, run } = setUp();
  const handler = (_, task) => task.receive("wanted");
  const worker = q.tasks.type("job").work(handler);
  const task = await run(q.tasks.type("job").submit(null));
  await world.advance(1_000);
  await run(worker.drain());
  await run(task.send("wanted", 1));
  await run(task.send("ignored", 2));
  addClient(world).q.tasks.type("job").work(handler);
  assert.equal(await run(task.result()), 1);
});

test("a message resumes its task although the worker's watch was compacted", async () => {
  const { world, q, run, assertClean } = setUp();
  const worker = addClient(world);
  worker.q.tasks.type("job").work((_, task) => task.receive("m"));
  const task = await run(q.tasks.type("job").submit(null));
  await world.advance(1_000);
  worker.store.faults.refuse(500);
  worker.store.faults.cutWatches(new QuorateError("COMPACTED", GrpcStatus.outOfRange, "compacted"));
  await run(task.send("m", 1));
  world.server.compact();
  assert.equal(await run(task.result()), 1);
  await assertClean("job");
});

test("a message that arrives while its task is being suspended resumes it", async () => {
  const { world, q, run } = setUp();
  const worker = addClient(world);
  const task = await run(q.tasks.type("job").submit(null));
  let sending = null;
  onWrite(worker.store, (writes) =>
    sending === null && puts(writes, /\/\/d\//)
      ? (sending = task.send("m", 1).then(() => worker.sleep(50)))
      : undefined,
  );
  worker.q.tasks.type("job").work((_, { receive }) => receive("m"));
  assert.equal(await run(task.result()), 1);
});

test("a message that arrives while a task fails is kept for its retry, even between the pages of a read", async () => {
  const { world, q, run, assertClean } = setUp();
  const task = await run(q.tasks.type("job").submit(null));
  await run(Promise.all(Array.from({ length: 520 }, () => task.send("unread"))));
  const worker = addClient(world);
  let [isBroken, sending] = [true, null];
  const txn = worker.store.txn.bind(worker.store);
  worker.store.txn = async (request, options) => {
    if (/\/in\/m\/unread\/.*\0$/.test(request.success[0]?.request.key)) await (sending ??= task.send("m", "late"));
    return await txn(request, options);
  };
  worker.q.tasks.type("job").work((_, context) => {
    if (isBroken) throw new NonRetryableError("broken");
    return receiveAll(context);
  });
  await assert.rejects(run(task.result()), /broken/);
  assert.deepEqual(await run(sending), { duplicate: false });
  isBroken = false;
  await run(task.retry());
  assert.deepEqual(await run(task.result()), ["late"]);
  await assertClean("job");
});

for (const cause of ["its handler", "a dependency"]) {
  test(`a stream of messages does not keep a task from failing through ${cause}`, async () => {
    const { world, q, run, assertClean } = setUp();
    const dependency = await run(q.tasks.type("other").submit(null));
    const task = await run(q.tasks.type("job").submit(null, { after: cause === "its handler" ? [] : [dependency] }));
    await run(dependency.cancel());
    const worker = addClient(world);
    worker.store.faults.latencyMs = () => 3;
    worker.q.tasks.type("job", { attempts: 1 }).work(() => assert.fail("broken"));
    let sent = 0;
    const stream = async () => {
      for (; sent < 300; sent++) await task.send("m");
    };
    await assert.rejects(run(stream()), { code: "TASK_FINISHED" });
    assert.equal((await run(task.status({ details: true }))).pendingMessages.length, sent);
    await assertClean("job");
  });
}

test("a send waits only briefly for a task whose worker has crashed while it was failing it", async () => {
  const { q, store, run } = setUp();
  const task = await run(q.tasks.type("job").submit(null, { id: "a" }));
  await run(q.kv.put("task/job//steps/a/in/failing", ""));
  for (const n of [1, 2, 3]) await run(task.send("m", n));
  assert.ok(store.clock.now() < 4_000);
});

test("a task that failed through a dependency keeps its messages for its retry", async () => {
  const { q, run, assertClean } = setUp();
  let isBroken = true;
  const first = q.tasks.define("first", () => assert.ok(!isBroken), { attempts: 1 });
  const type = q.tasks.define("job", (_, task) => task.receive("m"));
  const dependency = await run(first.submit(null));
  const task = await run(type.submit(null, { after: [dependency] }));
  await run(task.send("m", 1));
  for (const each of [first, type]) each.start();
  await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
  isBroken = false;
  await run(dependency.retry());
  await run(task.retry());
  assert.equal(await run(task.result()), 1);
  await assertClean("job");
});

test("a task with a reused ID gets no message of the earlier one, even if the worker stopped at once", async () => {
  const { world, q, run, assertClean } = setUp();
  const type = q.tasks.type("job", { keepMs: 1_000 });
  const task = await run(type.submit(null, { id: "a" }));
  await run(task.send("m", "old", { id: "same" }));
  const worker = addClient(world);
  worker.q.tasks
    .type("job", { keepMs: 1_000 })
    .work(() => null)
    .on("completed", () => worker.process.kill());
  await run(task.result());
  await assertClean("job");
  await world.advance(70_000);
  assert.equal((await run(type.submit(null, { id: "a" }))).duplicate, false);
  assert.deepEqual(await run(task.send("m", "new", { id: "same" })), { duplicate: false });
  type.work((_, context) => receiveAll(context));
  assert.deepEqual(await run(task.result()), ["new"]);
});

for (const shiftMs of [-3_600_000, 3_600_000]) {
  test(`a message that arrives in time is received if its sender's clock is off by ${shiftMs} ms`, async () => {
    const { world, q, run } = setUp();
    const type = q.tasks.define("job", (_, task) => task.receive("m", { timeoutMs: 10_000 }));
    type.start();
    const task = await run(type.submit(null));
    await world.advance(1_000);
    const sender = addClient(world);
    sender.rate.wallShiftMs = shiftMs;
    await run(sender.q.tasks.type("job").handle(task.id).send("m", 1));
    assert.equal(await run(task.result()), 1);
  });
}

test("a send for which etcd returns NOSPACE is rejected only if it was not applied", async () => {
  const { world, q, run } = setUp();
  const type = q.tasks.define("job", (_, task) => receiveAll(task));
  const task = await run(type.submit(null));
  const sender = addClient(world);
  const txn = sender.store.txn.bind(sender.store);
  let isApplied = true;
  sender.store.txn = async (request, options) => {
    if (writesOf(request).length === 0) return await txn(request, options);
    if (isApplied) await txn(request, options);
    throw storeErrors.outcomeUnknown("txn", etcdErrors.noSpace());
  };
  const handle = sender.q.tasks.type("job").handle(task.id);
  assert.deepEqual(await run(handle.send("m", "applied")), { duplicate: false });
  isApplied = false;
  await assert.rejects(run(handle.send("m", "rejected")), { code: "NO_SPACE" });
  type.start();
  assert.deepEqual(await run(task.result()), ["applied"]);
});

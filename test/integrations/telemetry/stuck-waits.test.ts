import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { Participants } from "../../../src/client/coordination/testing/participants.ts";
import { FakeWorld } from "../../../src/client/drivers/testing/fake-backend.ts";
import { logOf } from "../../../src/shared/arguments/warning.ts";

const forever = () => new Promise(() => undefined);
const resultOf = async (type, options?) => await (await type.submit(null, options)).result();
const nested = (outer, inner = outer) => outer.run(() => inner.run(forever));
const serve = (q, handler, options?) => {
  const type = q.tasks.define("t", handler);
  type.start(options);
  return type;
};

/** Runs a program for 70 s of virtual time, and returns its client's warnings. */
async function warningsOf(t, program) {
  const world = new Participants();
  const { store } = world.client();
  const q = new Quorate(store);
  const lines: string[] = [];
  t.mock.method(process, "emitWarning", () => undefined);
  const log = ({ code }, message) => void lines.push(`${code} ${message}`);
  t.after(logOf(store.clock).attach({ debug: log, info: log, warn: log, error: log, child: () => undefined }));
  const sleep = (ms) => new Promise<void>((resolve) => void store.clock.after(ms, resolve));
  program(q, sleep).catch((error) => lines.push(`rejected: ${error.stack}`));
  await world.advance(70_000);
  return lines;
}

const STUCK = {
  "results of an unserved type": [
    /NO_WORKER .*type "t" has no worker: start one/,
    (q) => Promise.all([1, 2, 3].map(() => resultOf(q.tasks.type("t")))),
  ],
  "a stream": [/NO_WORKER/, async (q) => (await q.tasks.type("t").submit(null)).stream("s").next()],
  "a published value": [
    /NO_WORKER/,
    async (q) => (await q.tasks.type("t").submit(null)).published("p", { until: true }),
  ],
  "a paused type": [
    /PAUSED .*resume/,
    async (q) => {
      await q.tasks.type("t").pause();
      await resultOf(serve(q, forever));
    },
  ],
  "an unserved child": [
    /which needs .*"child" has no worker/,
    (q) => resultOf(serve(q, (_, task) => task.call("c", q.tasks.type("child"), null))),
  ],
  "an unserved dependency": [
    /which needs .*"first" has no worker/,
    async (q) => resultOf(serve(q, forever), { after: [await q.tasks.type("first").submit(null)] }),
  ],
  "a cleanup without a worker": [
    /NO_WORKER/,
    async (q, sleep) => {
      const type = q.tasks.define("t", async (_, task) => {
        task.onCancel("undo", () => null);
        await task.sleep("s", 3_600_000);
      });
      const [worker, handle] = [type.start(), await type.submit(null)];
      await sleep(3_000);
      await worker.drain();
      await handle.cancel();
      await handle.result();
    },
  ],
  "a full worker": [
    /SELF_WAIT .*every handler/,
    (q) => resultOf(serve(q, () => resultOf(q.tasks.type("t")), { concurrency: 2 })),
  ],
  "a handler's own task": [
    /its own task/,
    (q) => resultOf(serve(q, (_, { id }) => q.tasks.type("t").handle(id).result())),
  ],
  "drain() in a task handler": [
    /drain\(\) of a worker/,
    (q) => {
      const worker = q.tasks.define("t", () => worker.drain()).start();
      return resultOf(q.tasks.type("t"));
    },
  ],
  "drain() in a message handler": [
    /drain\(\) of a processor/,
    (q) => {
      const processor = q.queue("q").process(() => processor.drain());
      return q.queue("q").send("m");
    },
  ],
  "a full queue": [
    /maxLength \(1\), but queue "q" has no consumer/,
    async (q) => {
      for (const n of [1, 2]) await q.queue("q", { maxLength: 1 }).send(`${n}`, { timeoutMs: 600_000 });
    },
  ],
  "a schedule without a scheduler": [
    /NO_SCHEDULER schedule "s"/,
    (q) => q.schedules.put("s", { everyMs: 10_000, task: "t" }),
  ],
  "a schedule without a worker": [
    /NO_WORKER schedule "s"/,
    (q) => Promise.all([q.schedules.put("s", { everyMs: 10_000, task: "t" }), q.schedules.run()]),
  ],
  "a lock acquired twice": [
    /lock "l".*reentrant/,
    (q) =>
      q
        .lock("l")
        .acquire()
        .then(() => q.lock("l").acquire()),
  ],
  "a lock inside a multi-lock": [/lock "b"/, (q) => nested(q.multiLock(["a", "b"]), q.lock("b"))],
  "an upgrade": [/upgraded/, (q) => nested(q.readWriteLock("l").read, q.readWriteLock("l").write)],
  "nested permits": [
    /2 permits this client holds 2/,
    (q) => Promise.all([1, 2].map(() => nested(q.semaphore("s", { permits: 2 })))),
  ],
  "weighted permits": [
    /3 permits this client holds 2/,
    async (q) => {
      for (const permits of [2, 2]) await q.semaphore("s", { permits: 3 }).acquire({ permits });
    },
  ],
  "a leader's campaign": [/resign/, (q) => nested(q.election("e"))],
  "a double barrier entered twice": [
    /leave/,
    async (q) => {
      for (const parties of [1, 1]) await q.doubleBarrier("b", { parties }).enter();
    },
  ],
  "a latch without a count": [/LATCH_NOT_SET/, (q) => q.latch("l").wait()],
};

for (const [name, [expected, program]] of Object.entries(STUCK)) {
  test(`one warning explains the wait: ${name}`, async (t) => {
    const lines = await warningsOf(t, program);
    assert.equal(lines.length, 1, lines.join("\n"));
    assert.match(lines[0], expected);
  });
}

test("a driver backend reports a nested lock and campaign, but not contention", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  const world = new FakeWorld();
  const { q } = world.connect();
  void nested(q.lock("nested"));
  void nested(q.election("leader"));
  for (const _ of [1, 2]) void q.lock("contended").run(forever);
  await world.advance(70_000);
  const subjects = mock.calls.map((call) => /waits for (.*?),/.exec(call.arguments[0])?.[1]);
  assert.deepEqual(new Set(subjects), new Set(['lock "nested"', 'election "leader"']));
});

const ORDINARY = {
  "a backlog": (q) => Promise.all([resultOf(serve(q, forever)), resultOf(q.tasks.type("t"))]),
  "a delayed task": (q) => resultOf(q.tasks.type("t"), { delayMs: 3_600_000 }),
  "a sleep": (q) => resultOf(serve(q, (_, task) => task.sleep("s", 3_600_000))),
  "a late worker": (q, sleep) =>
    Promise.all([resultOf(q.tasks.type("t")), sleep(15_000).then(() => serve(q, forever))]),
  "a lock of another callback": (q, sleep) =>
    Promise.all([0, 1_000].map((ms) => sleep(ms).then(() => q.lock("l").run(forever)))),
  "concurrent acquisitions": (q) => Promise.all([1, 2, 3].map(() => q.lock("l").acquire())),
  "a lock of another handler": async (q, sleep) => {
    const type = serve(q, () => q.lock("l").acquire().then(forever), { concurrency: 2 });
    await type.submit(null);
    await sleep(1_000);
    await resultOf(type);
  },
  "a standby candidate": (q, sleep) =>
    Promise.all([0, 1_000].map((ms) => sleep(ms).then(() => q.election("e").keepLeading(forever)))),
  "a served schedule": (q) =>
    Promise.all([q.schedules.put("s", { everyMs: 10_000, task: serve(q, () => 1).name }), q.schedules.run()]),
  "a latch with a count": (q) =>
    q
      .latch("l")
      .set(1)
      .then(() => q.latch("l").wait()),
};

for (const [name, program] of Object.entries(ORDINARY)) {
  test(`no warning: ${name}`, async (t) => assert.deepEqual(await warningsOf(t, program), []));
}

test("checks start after 10 s, and their number does not grow with the waits", async (t) => {
  const counts: number[] = [];
  await warningsOf(t, async (q, sleep) => {
    for (let n = 0; n < 100; n++) void resultOf(q.tasks.type("t"), { delayMs: 3_600_000 });
    await sleep(3_000);
    const spies = ["txn", "range"].map((method) => t.mock.method(q.store, method).mock);
    for (const ms of [6_000, 50_000]) {
      await sleep(ms);
      counts.push(spies[0].callCount() + spies[1].callCount());
    }
  });
  assert.equal(counts[0], 0);
  assert.ok(counts[1] > 0 && counts[1] <= 20, `${counts[1]} requests`);
});

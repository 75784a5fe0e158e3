/** Tests the settings that workers store: retention, warnings, deploys, costs and faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { Quorate } from "../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { logOf } from "../../src/shared/arguments/warning.ts";
import { viewSettings } from "../../src/work/tasks/admin/listing/settings-view.ts";
import { storedUnder } from "../workflows/store-faults.ts";

const [MINUTE, DAY] = [60_000, 86_400_000];
const RECORD = "task/job//o/settings";
const LONG = { keepMs: 32 * DAY };
const LATER = { delayMs: DAY };
const ignore = () => undefined;

function setUp() {
  const world = new MemoryWorld();
  const run = (promise) => world.runUntil(promise);
  const warnings: string[] = [];
  const warn = ({ code }, message) => code?.startsWith("QUORATE_SETTINGS") && warnings.push(message);
  const client = () => {
    const { store, process } = world.client();
    const logger = { debug: ignore, info: ignore, error: ignore, warn, child: () => logger };
    const q = new Quorate(store, { sessionTtlMs: 30_000 });
    logOf(store.clock).attach(logger);
    return { store, process, q };
  };
  const { q, store } = client();
  const start = async (options = {}, own = client(), handler = ignore) => {
    const worker = own.q.tasks.define("job", handler, options).start().on("failed", ignore);
    await world.advance(500);
    const stop = () => run(own.q.close()).then(() => world.advance(500));
    return { ...own, worker, stop };
  };
  /** A lease lasts a quarter longer than `keepMs`. */
  const daysKept = async (id = "") => {
    const [{ lease }] = storedUnder(world, `task/job//t/${id}`);
    return Math.round(((await run(store.leaseState(lease, false))).grantedTtlSeconds * 800) / DAY);
  };
  const cancelOne = async (type = q.tasks.type("job")) => {
    const task = await run(type.submit(null, LATER));
    await run(task.cancel());
    return await daysKept(task.id);
  };
  const record = () => storedUnder(world, RECORD)[0];
  return { world, run, q, store, client, start, warnings, daysKept, cancelOne, record };
}

function denyRecord(store, kind: RegExp): void {
  const txn = store.txn.bind(store);
  const touches = ({ success }) =>
    success.some(({ type, request }) =>
      type === "txn" ? touches(request) : kind.test(type) && request.key === RECORD,
    );
  store.txn = (request, options) =>
    touches(request)
      ? Promise.reject(new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "denied"))
      : txn(request, options);
}

const ENDINGS = {
  cancel: async (type) => await (await type.submit(null, LATER)).cancel(),
  cancelAll: (type) => type.submit(null, LATER).then(() => type.cancelAll()),
  "a debounced task's cancellation": async (type) =>
    await (await type.submit(null, { debounce: { key: "k", windowMs: MINUTE } })).cancel(),
  async "a parent's cancellation"(type, q) {
    const parent = q.tasks.define("parent", (_, task) => task.call("child", type, null));
    parent.start();
    const task = await parent.submit(null);
    await new Promise((done) => q.store.clock.after(3_000, done));
    await task.cancel();
  },
};

for (const [name, end] of Object.entries(ENDINGS)) {
  test(`${name} keeps a task for its type's time, in a client without options and while no worker runs`, async () => {
    const { world, run, q, start, daysKept, warnings } = setUp();
    await (await start(LONG)).stop();
    await run(end(q.tasks.type("job"), q));
    await world.advance(5_000);
    assert.deepEqual([await daysKept(), warnings], [32, []]);
  });
}

test("a worker without keepMs follows the others for results, deadlines and failed dependencies", async () => {
  const { world, run, q, client, start, daysKept } = setUp();
  await run((await start(LONG)).worker.pause());
  const { stop } = await start({ deadlineMs: 1_000 }, client(), (isSlow, task) => isSlow && task.sleep("nap", DAY));
  const type = q.tasks.type("job");
  await run(type.submit(false, { id: "done" }));
  await run(type.submit(false, { id: "dependent", after: [await run(type.submit(true, { id: "late" }))] }));
  await world.advance(10_000);
  for (const id of ["done", "late", "dependent"]) assert.equal(await daysKept(id), 32, id);
  await stop();
  await start({ keepMs: 4 * DAY });
  await run(type.submit(false, { id: "own" }).then((task) => task.result()));
  assert.equal(await daysKept("own"), 4);
});

test("long-lived handles follow each deploy, and never shorten their own time", async () => {
  const { q, start, cancelOne } = setUp();
  const [bare, outdated] = [q.tasks.type("job"), q.tasks.type("job", { keepMs: 8 * DAY })];
  for (const [days, ...expected] of [
    [8, 8, 8],
    [32, 32, 32],
    [4, 4, 8],
    [0.001, 1, 8],
  ]) {
    const { stop } = await start({ keepMs: days * DAY });
    assert.deepEqual([await cancelOne(bare), await cancelOne(outdated)], expected);
    await stop();
  }
});

test("a rolling deploy or rollback writes the record once, keeps the longer time, and gives no warning", async () => {
  const { world, run, client, start, warnings, record, cancelOne } = setUp();
  const replicas = [await start(), await start(), await start()];
  const plain = JSON.parse(record().value);
  const { "keepMsByState.failed": _, ...withKeepMs } = plain;
  for (const [options, days] of [
    [{ ...LONG, attempts: 2 }, 32],
    [{ attempts: 3 }, 32],
    [{}, 1],
  ] as const) {
    const { version } = record();
    for (const [at, old] of replicas.entries()) {
      const own = client();
      await run(own.q.tasks.define("job", ignore, options).submit(null));
      replicas[at] = await start(options, own);
      assert.equal(await cancelOne(client().q.tasks.type("job", options)), days);
      await old.stop();
      await world.advance(MINUTE);
    }
    const expected = { ...("keepMs" in options ? withKeepMs : plain), ...options };
    assert.deepEqual([record().version - version, JSON.parse(record().value)], [1, expected]);
  }
  await world.advance(3 * MINUTE);
  assert.deepEqual(warnings, []);
});

test("workers that keep differing warn once, and the record returns when a canary dies", async () => {
  const { world, run, q, start, warnings, record } = setUp();
  await start();
  const plain = record().value;
  const canary = await start(LONG);
  canary.worker.setConcurrency(3);
  await world.advance(7 * MINUTE);
  assert.deepEqual(warnings.map((text): string => text.split(" (")[0]).sort(), [
    'task "job": keepMs is 2764800000 in this worker, but 86400000 in another',
    'task "job": keepMs is 86400000 in this worker, but 2764800000 in another',
  ]);
  const view = await run(viewSettings(q.tasks.type("job").childType.typeContext, {}));
  assert.deepEqual(
    view.differingWorkers.map(({ settings }) => settings),
    [{ keepMs: DAY, "keepMsByState.failed": 14 * DAY }],
  );
  canary.process.kill();
  await world.advance(MINUTE);
  assert.deepEqual([record().version, record().value], [3, plain]);
});

test("workers that come and go do not hide a difference for ever", async () => {
  const { world, start, warnings } = setUp();
  const { worker } = await start({ attempts: 1 });
  const paused = worker.pause();
  const second = await start();
  await world.runUntil(Promise.all([paused, second.worker.pause()]));
  for (let round = 0; round < 19; round++) {
    assert.deepEqual(warnings, []);
    await (await start()).stop();
    if (round < 18) await world.advance(100_000);
  }
  assert.equal(warnings.length, 2);
});

for (const [producer, worker, expected] of [
  [{ attempts: 3 }, {}, "attempts is 3 in this client, but 5"],
  [{ attempts: 1 }, {}, null],
  [{ maxLength: 50 }, { maxLength: 90 }, "maxLength is 50 in this client, but 90"],
  [{ attempts: 5 }, { maxLength: 90 }, "maxLength is unlimited in this client, but 90"],
  [{ perKey: { concurrency: 2 } }, {}, "perKey.concurrency is 2 in this client, but unlimited"],
  [{ retry: { baseMs: 7 } }, { retry: () => 1 }, "retry.baseMs is 7 in this client, but function"],
  [{ whenEnded: { failed: "alert" } }, {}, "whenEnded.failed is alert in this client, but not set"],
  [{}, { attempts: 1, maxLength: 90 }, null],
  [{ maxLength: 50 }, { attempts: 1 }, null],
  [
    { attempts: 5, runMs: Number.POSITIVE_INFINITY, startMs: 900, retry: { maxMs: 9 } },
    { heartbeatMs: 900, retry: { maxMs: 9 } },
    null,
  ],
] as const) {
  test(`a producer with ${JSON.stringify(producer)} gets ${expected === null ? "no" : "one"} warning`, async () => {
    const { run, q, start, warnings } = setUp();
    await start(worker);
    for (const input of [1, 2]) {
      await run(q.tasks.type("job", producer).submit(input));
      assert.deepEqual(
        warnings.map((text) => text.split(";")[0]),
        expected === null ? [] : [`task "job": ${expected} in its workers`],
      );
    }
  });
}

test("a producer is warned about workers that start later, and about a later deploy", async () => {
  const { world, run, q, start, warnings } = setUp();
  const type = q.tasks.type("job", { attempts: 3 });
  await run(type.submitAll([{ input: 1 }]));
  const { stop } = await start();
  await world.advance(3 * MINUTE);
  await stop();
  await world.advance(8 * MINUTE);
  await start({ attempts: 2 });
  for (let input = 0; input < 10; input++) await run(type.submit(input));
  assert.equal(warnings.length, 1);
  await world.advance(3 * MINUTE);
  assert.deepEqual(
    warnings.map((text) => /but (\d)/.exec(text)[1]),
    ["5", "2"],
  );
});

test("the record adds no request to a submission, a run or a cancellation", async () => {
  const { world, run, client, start } = setUp();
  const counted = () => {
    const own = { ...client(), requests: [] };
    for (const method of ["txn", "range"]) {
      const send = own.store[method].bind(own.store);
      own.store[method] = (request, options) => {
        own.requests.push(JSON.stringify(request, ["success", "request", "key"]));
        return send(request, options);
      };
    }
    return own;
  };
  const [worker, producer] = [await start(LONG, counted()), counted()];
  for (let input = 0; input < 20; input++) {
    await run(producer.q.tasks.type("job", LONG).submit(input));
    await world.advance(2_000);
  }
  assert.equal(
    producer.requests.filter((keys) => !keys.includes("//t/") && /settings|format|worker\//.test(keys)).length,
    1,
  );
  // Its registration.
  assert.equal(worker.requests.filter((keys) => keys.includes(RECORD)).length, 1);
  const task = await run(producer.q.tasks.type("job").submit(null, LATER));
  producer.requests.length = 0;
  await run(task.cancel());
  assert.deepEqual(
    producer.requests.filter((keys) => keys.includes(RECORD)).map((keys) => keys.includes(task.id)),
    [true],
  );
});

test("clients that may not read or write the record work without it", async () => {
  const { run, q, store, client, start, cancelOne, record, warnings } = setUp();
  denyRecord(store, /range/);
  const type = q.tasks.type("job", { attempts: 5 });
  for (const denied of [/put|range/, /put/]) {
    const own = client();
    denyRecord(own.store, denied);
    const { stop } = await start(LONG, own);
    await run(type.submit(null).then((task) => task.result()));
    await stop();
  }
  assert.equal(record(), undefined);
  await start(LONG);
  assert.deepEqual([await cancelOne(type), warnings.length], [1, 1]);
  assert.match(warnings[0], /cannot store its settings/);
});

test("a damaged or newer record is ignored, and the next worker replaces it", async () => {
  const { run, q, start, cancelOne, warnings } = setUp();
  await start(LONG);
  const invalid = ["1e999", "1e15", "-1", '"x"', "null"].map((keepMs) => `{"version":1,"keepMs":${keepMs}}`);
  for (const value of ["", "{", "null", "[]", '{"version":2,"keepMs":864000000}', ...invalid]) {
    await run(q.kv.put(RECORD, value));
    assert.equal(await cancelOne(), 1, value);
  }
  assert.equal(warnings.length, 1);
  await start(LONG);
  assert.equal(await cancelOne(), 32);
  await run(q.kv.put(RECORD, '{"version":1,"keepMs":864000000,"later":{}}'));
  assert.equal(await cancelOne(), 10);
});

test("the record of a later release stays while its worker runs", async () => {
  const { run, q, start, record } = setUp();
  const settings = '{"version":2}';
  await run(q.kv.put("task/job//worker/later", JSON.stringify({ settings })));
  await run(q.kv.put(RECORD, settings));
  await start(LONG);
  assert.equal(record().value, settings);
});

test("a client forgets the record of a cluster that was restored to an earlier revision", async () => {
  const { run, q, store, start } = setUp();
  await (await start(LONG)).stop();
  const view = () => run(viewSettings(q.tasks.type("job").childType.typeContext, {}));
  assert.equal((await view()).settings.keepMs, LONG.keepMs);
  await run(q.kv.put(RECORD, '{"version":1}'));
  const txn = store.txn.bind(store);
  store.txn = async (request) => ({ ...(await txn(request)), header: { revision: 1 } });
  store.clusterGeneration = 1;
  assert.equal((await view()).settings.keepMs, DAY);
});

test("a type is not listed for its record alone", async () => {
  const { run, q, start, record } = setUp();
  const types = () => run(Array.fromAsync(q.tasks.types()));
  const { stop } = await start(LONG);
  assert.deepEqual(await types(), ["job"]);
  await stop();
  assert.deepEqual([await types(), record().version], [[], 1]);
  await run(q.tasks.type("job").pause());
  assert.deepEqual(await types(), ["job"]);
});

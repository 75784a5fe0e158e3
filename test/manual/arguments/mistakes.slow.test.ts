/** A mistake is refused before it has an effect, and the healthy calls that resemble it are not. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect as connectRedis } from "../../../src/backends/redis/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { RESERVED_PREFIXES } from "../../../src/client/kv/key-range.ts";
import { connect, httpCheck, httpParticipant, remove, saga, tcc } from "../../../src/index.ts";
import { addClient } from "../../jobs/program.ts";
import { assertInvalid, captureWarnings } from "./support.ts";

const YEAR_MS = 365 * 86_400_000;
const noop = async () => undefined;

function setUp(t: TestContext) {
  const world = new MemoryWorld(1);
  const { q } = addClient(world);
  const run = (promise) => world.runUntil(Promise.resolve(promise));
  const refused = (call, text: string) => assertInvalid(() => run(call()), text);
  return { world, q, run, refused, warnings: captureWarnings(t) };
}

test("unknown, misplaced and invalid options are refused with what was meant", async (t) => {
  const { q, run, refused } = setUp(t);
  const [type, queue, session] = [q.tasks.type("a"), q.queue("a"), await run(q.session())];
  const debounce = { key: "k", windowMs: 1_000 };
  const calls = {
    "the options are signal, timeoutMs": () => q.lock("a").run(noop, { traceId: 1 }),
    "use codec": () => q.tasks.type("b", { codecs: {} }),
    "use delayMs": () => type.submit(1, { delayMs: 1, delay: 2 }),
    "pass timeoutMs to the call that waits": () => q.lock("a", { timeoutMs: 1 }),
    "ttlMs cannot be combined with session": () => q.lock("a", { session, ttlMs: 5_000 }),
    "options is a Session": () => q.lock("a", session),
    '"attempts": set attempts': () => queue.process(noop, { attempts: 1 }),
    '"retry.attempts": set attempts': () => queue.process(noop, { retry: { attempts: 1 } }),
    'unique is "k"': () => type.submit(1, { unique: "k" }),
    "use debounce.windowMs": () => queue.send("a", { debounce: { key: "k", window: 1 } }),
    "cannot be combined with debounce": () => type.submit(1, { id: "a", debounce }),
    "start is true": () => type.handle("a").send("m", 1, { start: true }),
    "steps needs delayMs": () => type.handle("a").reschedule({ priority: 1, steps: true }),
    'options is "single"': () => q.counter("a", "single"),
    "a key expires with its lease": () => q.kv.put("a", "1", { ttl: 5 }),
  };
  for (const [text, call] of Object.entries(calls)) await refused(call, text);
  assert.equal(await run(type.count()), 0);
  await run(type.submit(1, { traceId: undefined, delay: null, unique: false, debounce: undefined }));
  assert.equal(await run(type.count()), 1);
});

test("a context supplies only its signal, and its spread is refused", async (t) => {
  const { q, run, refused, warnings } = setUp(t);
  const target = q.tasks.type("target");
  const twice = async (context) => {
    await Promise.all([target.submit(1, context), target.submit(2, context)]);
  };
  const lock = await run(q.lock("a").acquire());
  for (const context of [lock, await run(q.session()), new AbortController()]) await run(twice(context));
  const handler = async (_, task) => {
    await twice(task);
    await task.step("s", twice);
  };
  const type = q.tasks.define("type", handler);
  type.start();
  await run((await run(type.submit(null))).result());
  await run((await run(q.sagas.define("s", saga().step("a", { run: (_, step) => twice(step) })).start(null))).result());
  const service = { try: (_, step) => twice(step), confirm: (_, step) => twice(step), cancel: noop };
  await run((await run(q.tcc.define("t", tcc().service("a", service)).start(null))).result());
  await run(q.queue("a").send("a", { id: "m", key: "k" }));
  const [message] = await run(q.queue("a").consumer().receive());
  await run(twice(message));
  const tasks = await run(Array.fromAsync(target.list()));
  assert.deepEqual(new Set(tasks.map(({ key }) => key ?? null)), new Set([null]));
  assert.equal(tasks.length, 18);
  assert.deepEqual(warnings, []);
  await refused(() => target.submit(1, { signal: lock.signal, fence: lock.fence }), 'unknown option "fence"');
});

test("the options in an instance of the application's class apply beside its signal", async (t) => {
  const { q, run } = setUp(t);
  class Options {
    signal = new AbortController().signal;
    id = "mine";
  }
  assert.equal((await run(q.tasks.type("a").submit(1, new Options()))).id, "mine");
});

test("a bulk change refuses an unset filter field, and a listing or count does not", async (t) => {
  const { q, run, refused } = setUp(t);
  const type = q.tasks.type("a");
  await run(type.submit(1));
  for (const filter of [{ prefix: undefined }, { prefix: "" }, { stage: null }, { prefx: undefined }]) {
    await refused(() => type.purge({ state: "waiting", ...filter }), Object.keys(filter)[0]);
    for (const method of ["cancelAll", "retryFailed", "removeFailed"])
      await refused(() => type[method](filter), Object.keys(filter)[0]);
  }
  await refused(() => q.queue("a").purge({ state: undefined }), "state is undefined");
  assert.equal(await run(type.count({ prefix: "", state: undefined })), 1);
  assert.equal((await run(Array.fromAsync(type.list({ prefix: "", state: undefined })))).length, 1);
  assert.equal(await run(type.purge({ state: "waiting", signal: undefined, limit: undefined })), 1);
});

test("a deletion that contains a whole reserved prefix needs includeReserved", async (t) => {
  const { q, run, refused } = setUp(t);
  const type = q.tasks.type("a");
  await run(type.submit(1));
  const guard = q.guard(await run(q.lock("a").acquire()));
  for (const keys of [{ prefix: "" }, { prefix: "t" }, { prefix: "task/" }, { from: "tas" }, { to: "z" }]) {
    await refused(() => q.kv.delete(keys), "includeReserved");
    await refused(() => q.kv.if().then(remove(keys)).commit(), "includeReserved");
    await refused(() => guard.delete(keys), "includeReserved");
  }
  await refused(() => q.kv.namespace("task/").delete({ prefix: "" }), '"task/"');
  for (const keys of ["task/", { prefix: "task/b" }, { prefix: "tasks/" }, { from: "w" }, { to: "b" }])
    await run(q.kv.delete(keys));
  await run(q.kv.namespace("app/").delete({ prefix: "" }));
  assert.equal(await run(type.count()), 1);
  const meant = { includeReserved: true };
  assert.ok((await run(guard.delete({ prefix: "task/" }, meant))) > 0);
  await run(
    q.kv
      .if()
      .then(remove({ prefix: "queue/" }, meant))
      .commit(),
  );
  assert.ok((await run(q.kv.delete({ prefix: "" }, meant))).deleted > 0);
});

test("the manual lists the reserved prefixes", () => {
  const page = readFileSync(new URL("../../../docs/data/kv.md", import.meta.url), "utf8");
  const rows = page
    .split("## Reserved key prefixes")[1]
    .split("\n## ")[0]
    .match(/^\| `.*? \|/gm);
  assert.deepEqual(
    rows
      .join()
      .match(/[\w-]+\//g)
      .toSorted(),
    RESERVED_PREFIXES.toSorted(),
  );
});

test("a schedule refuses extra fields, invalid values and abbreviated time zones", async (t) => {
  const { q, run, refused } = setUp(t);
  const put = (options) => q.schedules.put("s", { task: "a", cron: "0 9 * * *", ...options });
  await refused(() => put({ paused: true }), "schedules.pause");
  await refused(() => put({ endDate: new Date() }), "use bounds");
  await refused(() => put({ overlap: "never" }), "overlap is");
  await refused(() => put({ priority: 10 }), "priority is");
  await refused(() => put({ bounds: { end: 1 } }), '"bounds.end"');
  await refused(() => put({ cron: undefined, everyMs: 1_000, timeZone: "UTC" }), "no effect with everyMs");
  for (const timeZone of ["BST", "est", "CEST"]) await refused(() => put({ timeZone }), "IANA name");
  for (const timeZone of ["UTC", "gmt", "Europe/London", "Etc/GMT+1", "Japan", "Iran"]) await run(put({ timeZone }));
});

test("a schedule that an earlier release stored runs, and put() accepts it as listed", async (t) => {
  const { world, q, run, refused } = setUp(t);
  const old = { task: "a", cron: "* * * * *", timeZone: "BST", owner: { team: "ops" }, priority: "high", bounds: 3 };
  await run(q.kv.put("schedule//s/s", JSON.stringify({ ...old, missed: "once", next: 0 })));
  const [listed] = await run(q.schedules.list());
  await refused(() => q.schedules.put("s", { ...listed, paused: true }), "schedules.pause");
  await refused(() => q.schedules.put("copy", { ...listed, timeZone: "IST" }), "IANA name");
  await run(q.schedules.put("s", JSON.parse(JSON.stringify({ ...listed, missed: "skip" }))));
  await run(q.schedules.delete("s"));
  await run(q.schedules.put("s", listed));
  assert.partialDeepStrictEqual(await run(q.schedules.list()), [old]);
  const stop = new AbortController();
  const running = q.schedules.run({ signal: stop.signal });
  await world.advance(130_000);
  stop.abort();
  await run(running);
  assert.ok((await run(q.tasks.type("a").count())) >= 2);
});

test("a delay of over 30 years is refused", async (t) => {
  const { q, run, refused } = setUp(t);
  const [type, delayMs] = [q.tasks.type("a"), 31 * YEAR_MS];
  await refused(() => type.submit(1, { delayMs }), "give a Date as runAt");
  await refused(() => type.submit(1, { debounce: { key: "k", windowMs: delayMs } }), "30 years");
  await refused(() => q.queue("a").send("a", { delayMs }), "30 years");
  const handle = await run(type.submit(1, { delayMs: 30 * YEAR_MS }));
  await refused(() => handle.reschedule({ delayMs }), "30 years");
});

test("a generator is refused as a handler", async (t) => {
  const { q, refused } = setUp(t);
  for (const handler of [function* () {}, async function* () {}, async function* () {}.bind(null)]) {
    await refused(() => q.tasks.define("a", handler), "generator");
    await refused(() => q.tasks.type("a").workBatch(handler), "generator");
    await refused(() => q.queue("a").process(handler), "generator");
    await refused(() => saga().step("a", { run: handler }), "generator");
    await refused(() => tcc().service("a", { try: handler, confirm: noop, cancel: noop }), "generator");
  }
});

/** Each call is made either correctly, or with a mistake that release 0.10 ignored. */
const STEP_MISTAKES = {
  "retry.attempts": (task, isWrong) => task.step("s", noop, { retry: isWrong ? { attempts: 2 } : {} }),
  generator: (task, isWrong) => task.step("s", isWrong ? async function* () {} : noop),
  "task.sleep: ms": (task, isWrong) => task.sleep("s", isWrong ? 55 * YEAR_MS : 1),
  "task.sleep: unknown": (task, isWrong) => task.sleep("s", 1, isWrong ? { jitter: 1 } : {}),
  "task.receive: timeoutMs": (task, isWrong) => task.receive("s", { timeoutMs: isWrong ? 55 * YEAR_MS : 1 }),
  "task.call: unknown": (task, isWrong, child) => task.call("s", child, null, isWrong ? { id: "a" } : task),
  "task.spawn: delayMs": (task, isWrong, child) =>
    task.spawn("s", child, null, { delayMs: isWrong ? 55 * YEAR_MS : 0 }),
  "task.onCancel: unknown": (task, isWrong) => task.onCancel("s", noop, { retry: isWrong ? { attempts: 2 } : {} }),
};

for (const [text, call] of Object.entries(STEP_MISTAKES)) {
  test(`${text} fails a new step's task without compensation, but not a stored step's`, async (t) => {
    const { world, q, run } = setUp(t);
    const child = q.tasks.define("child", noop);
    let [isWrong, compensations, runs] = [false, 0, 0];
    const type = q.tasks.define("a", async (_, task) => {
      runs++;
      try {
        await call(task, isWrong, child);
      } catch {
        await task.step("undo", () => {
          compensations++;
        });
      }
      return await task.receive("go");
    });
    for (const each of [child, type]) each.start().on("failed", () => undefined);
    const stored = await run(type.submit(null));
    await world.advance(60_000);
    [isWrong, runs] = [true, 0];
    await run(stored.send("go", "done"));
    assert.equal(await run(stored.result()), "done");
    assert.ok(runs > 0, "the handler was not replayed");
    runs = 0;
    const failed = await run(type.submit(null));
    await assert.rejects(run(failed.result()), { code: "TASK_FAILED", message: new RegExp(text) });
    await world.advance(60_000);
    assert.deepEqual({ compensations, runs }, { compensations: 0, runs: 1 });
  });
}

test("a second definition of a task's name starts only with replace, or after the first has stopped", async (t) => {
  const { world, q, run, refused } = setUp(t);
  const define = (result: string) => q.tasks.define("a", () => result);
  const resultOf = async () => await run((await run(q.tasks.type("a").submit(null))).result());
  const first = define("first");
  const workers = [first.start(), first.start()];
  await refused(() => define("second").start(), "replace: true");
  assert.equal(await resultOf(), "first");
  await run(addClient(world).q.tasks.define("a", noop).start().drain());
  await run(first.work(noop).drain());
  for (const worker of workers) await run(worker.drain());
  q.tasks.define("a", noop).start();
  q.tasks.define("a", noop).start();
  define("third").start({ replace: true });
  await world.advance(1_000);
  assert.equal(await resultOf(), "third");
});

test("so does a second saga with the same name and step names", async (t) => {
  const { q, run, refused } = setUp(t);
  const plan = (output: string, step = "a") => saga().step(step, { run: () => output });
  const first = q.sagas.define("s", plan("first"));
  await refused(() => q.sagas.define("s", plan("second")), "replace: true");
  q.sagas.define("s", plan("other steps", "b"));
  await run(first.close());
  q.sagas.define("s", saga().step("a", { run: noop }));
  const replaced = q.sagas.define("s", saga().step("a", { run: noop }));
  const third = q.sagas.define("s", plan("third"), { replace: true });
  await run(replaced.ended);
  assert.deepEqual(await run((await run(third.start(null))).result()), { a: "third" });
  const services = () => tcc().service("a", { try: () => 1, confirm: noop, cancel: noop });
  const same = services();
  q.tcc.define("s", same);
  q.tcc.define("s", same);
  await refused(() => q.tcc.define("s", services()), "replace: true");
});

test("no error quotes an address that cannot be parsed", async () => {
  const calls = [
    connect,
    connectPostgres,
    connectRedis,
    httpCheck,
    (url) => httpParticipant("a", url, { secret: "s".repeat(32) }),
  ];
  for (const address of ["host=db password=hunter2", "app hunter2", "db;hunter2", "app:hunter2"]) {
    for (const call of calls) {
      const error = await (async () => await call(address))().catch((thrown) => thrown);
      assert.equal(error.code, "INVALID_ARGUMENT");
      assert.doesNotMatch(inspect(error), /hunter2/);
    }
  }
  await assert.rejects(connect("127.0.0.1:1,hunter2"), /the endpoint \(number 2 of 2\) is not host:port/);
});

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pino } from "pino";
import { Quorate } from "../../../src/api/quorate.ts";
import { start } from "../../../src/api/start.ts";
import { loggerOf } from "../../../src/shared/arguments/log-entry.ts";
import { logOf, warnOnce } from "../../../src/shared/arguments/warning.ts";
import { clientClock } from "../../../src/shared/node/clock.ts";
import { testCluster } from "../../../src/testkit/index.ts";

function recorder() {
  const entries = [];
  const logger = pino({ base: null, timestamp: false }, { write: (line) => void entries.push(JSON.parse(line)) });
  return { logger, of: (code: string) => entries.filter((entry) => entry.code === code) };
}

async function setUp(t: TestContext) {
  const emitted: string[] = [];
  t.mock.method(process, "emitWarning", (_message, { code }) => void emitted.push(code));
  const printed = t.mock.method(console, "error", () => undefined).mock;
  const cluster = await testCluster({ members: 1 });
  t.after(() => cluster.close());
  return { cluster, emitted, printed };
}

function fail(): never {
  throw new Error("mailbox is full", { cause: new Error("quota") });
}

async function failTasks(q: Quorate, name: string, count = 1): Promise<void> {
  const type = q.tasks.define(name, fail, { attempts: 2, retry: () => 0 });
  const worker = type.start();
  for (let i = 0; i < count; i++)
    await assert.rejects((await type.submit(null, { id: `t${i}` })).result(), { code: "TASK_FAILED" });
  await worker.drain();
}

test("each client logs all of its own final failures, with or without a listener", async (t) => {
  const { cluster, printed } = await setUp(t);
  const [a, b] = [recorder(), recorder()];
  const queue = (await cluster.connect({ logger: b.logger })).queue("letters", { attempts: 1 });
  await failTasks(await cluster.connect({ logger: a.logger }), "mail", 12);
  assert.match(printed.calls[0].arguments[0], /mailbox is full/);
  await queue.send("x");
  const { id } = await new Promise((resolve) => queue.process(fail).on("failed", resolve));

  assert.equal(a.of("QUORATE_TASK_FAILED").length, 12);
  const [{ err, ...fields }] = a.of("QUORATE_TASK_FAILED");
  assert.match(err.stack, /logger\.slow\.test\.ts/);
  assert.partialDeepStrictEqual(fields, { level: 50, taskType: "mail", taskId: "t0", attempt: 2 });
  assert.match(fields.reason, /mailbox is full/);
  assert.partialDeepStrictEqual(b.of("QUORATE_DEAD_LETTER"), [{ source: 'queue "letters"', messageId: id }]);
  assert.deepEqual([a.of("QUORATE_DEAD_LETTER"), b.of("QUORATE_TASK_FAILED")], [[], []]);
});

test("a warning is emitted once per process, and logged once by each client that it concerns", async (t) => {
  const { cluster, emitted } = await setUp(t);
  const [a, b, idle] = [recorder(), recorder(), recorder()];
  await cluster.connect({ logger: idle.logger });
  for (const logger of [undefined, a.logger, b.logger]) {
    const queue = (await cluster.connect({ logger })).queue("twice");
    for (const handler of [async () => 1, async () => 2, async () => 3]) {
      queue.process(handler);
      await queue.length();
    }
  }
  const code = "QUORATE_DUPLICATE_WORKER";
  assert.deepEqual(
    [a, b, idle].map(({ of }) => of(code).length),
    [1, 1, 0],
  );
  assert.deepEqual(emitted, [code]);
});

test("a warning without a client reaches open and later loggers once, and not those of closed clients", async (t) => {
  const { cluster } = await setUp(t);
  const [open, later, closed] = [recorder(), recorder(), recorder()];
  await cluster.connect({ logger: open.logger });
  await (await cluster.connect({ logger: closed.logger })).close();
  warnOnce("for all", "ALL");
  for (const { logger } of [open, later]) await cluster.connect({ logger });
  const entry = { level: 40, code: "ALL", scope: "process", msg: "for all" };
  assert.deepEqual(
    [open, later, closed].map(({ of }) => of("ALL")),
    [[entry], [entry], []],
  );
});

test("a warning from the time of connecting is logged", (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const [log, { logger, of }] = [logOf(clientClock()), recorder()];
  log.warn("unsafe settings", "EARLY");
  log.attach(logger);
  assert.equal(of("EARLY").length, 1);
});

test("a winston logger gets one object, whose error survives JSON", async (t) => {
  const { cluster } = await setUp(t);
  const entries = [];
  const logger = {
    ...loggerOf((_level, info) => entries.push(JSON.parse(JSON.stringify(info)))),
    transports: [],
    log() {},
  };
  await failTasks(await cluster.connect({ logger }), "mail");
  assert.match(entries.at(-1).message, /task "t0" failed after 2 attempts/);
  assert.partialDeepStrictEqual(entries.at(-1).err, { message: "mailbox is full", cause: { message: "quota" } });
});

test("a logger that throws or rejects stops neither the member nor a worker", async (t) => {
  const { cluster, emitted } = await setUp(t);
  await failTasks(await cluster.connect({ logger: loggerOf(async () => fail()) }), "mail", 2);
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-logger-"));
  t.after(() => rmSync(dataDir, { recursive: true }));
  await using q = await start({ dataDir, logger: loggerOf(fail) });
  await failTasks(q, "mail", 2);
  assert.equal(emitted.filter((code) => code === "QUORATE_LOGGER_ERROR").length, 1);
});

test("another library's logging options are refused", async (t) => {
  const { store } = await (await setUp(t)).cluster.connect();
  assert.throws(() => new Quorate(store, { logger: true }), /logger is true: give an object with the functions/);
  assert.throws(() => new Quorate(store, { loggers: [] }), /unknown option "loggers": use logger/);
});

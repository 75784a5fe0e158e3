import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { json } from "../../src/client/kv/codec.ts";

const QUICK = { attempts: 2, retry: { baseMs: 10 } };

function fixture(t) {
  const lines = [];
  t.mock.method(console, "error", (line) => void lines.push(line));
  const world = new MemoryWorld();
  return { lines, world, q: new Quorate(world.client().store) };
}

function fail() {
  throw new TypeError("bad\n\x1b[2J", { cause: new Error("refused") });
}

test("a task's final failure is one escaped line with its cause and location, unless there is a listener", async (t) => {
  const { lines, world, q } = fixture(t);
  const type = q.tasks.define("mail", fail, QUICK);
  const worker = type.start();
  const run = async (id) => {
    await world.runUntil(type.submit(null, { id }));
    await world.advance(2_000);
  };
  await run("a\u202e");
  assert.equal(lines.length, 1);
  const [text, location] = lines[0].split("; at ");
  assert.equal(
    text,
    String.raw`quorate: task type "mail": task "a\u202e" failed after 2 attempts: TypeError: bad\n\u001b[2J; caused by Error: refused`,
  );
  assert.match(location, /failure-log\.test\.ts:\d+:\d+/);
  const listener = () => undefined;
  worker.on("failed", listener);
  await run("b");
  worker.off("failed", listener).on("completed", listener);
  await run("c");
  assert.deepEqual(
    lines.slice(1).map((line) => /task "(.)"/.exec(line)[1]),
    ["c"],
  );
});

test("timeouts, failed dependencies, expired queue timeouts and crashes are logged", async (t) => {
  const { lines, world, q } = fixture(t);
  const hang = () => new Promise(() => undefined);
  const doomed = world.client();
  const type = q.tasks.define("t", hang, { attempts: 1, runMs: 100 });
  await world.runUntil(type.submit(null, { id: "crash" }));
  new Quorate(doomed.store).tasks.define("t", hang, { attempts: 1 }).start();
  await world.advance(1_000);
  doomed.process.kill();
  await world.runUntil(type.submit(null, { id: "late", queueMs: 1_000 }));
  const slow = await world.runUntil(type.submit(null, { id: "slow" }));
  await world.runUntil(type.submit(null, { id: "dependent", after: [slow] }));
  await world.advance(20_000);
  type.start();
  await world.advance(20_000);
  const expected = [
    /"crash" failed after 1 attempt: .*crashed/,
    /"dependent" failed before it started: .*slow/,
    /"late" failed before it started: .*queue timeout\)$/,
    /"slow" failed after 1 attempt: .*run timeout/,
  ];
  assert.equal(lines.length, 4, lines.join("\n"));
  for (const [at, line] of lines.toSorted((a, b) => a.localeCompare(b)).entries()) assert.match(line, expected[at]);
});

const CHANNELS = {
  queue: (q) => {
    const queue = q.queue("c", { attempts: 2, codec: json() });
    return { source: queue, send: async (text) => (await q.queue("c").send(text)).messageId };
  },
  topic: (q) => {
    const group = q.topic("c", { codec: json() }).group("g", { attempts: 2, from: "earliest" });
    return { source: group, send: async (text) => (await q.topic("c").publish(text)).offset };
  },
};

for (const [kind, open] of Object.entries(CHANNELS)) {
  test(`a ${kind}'s dead letters go to the listener or the log, except after reject()`, async (t) => {
    const { lines, world, q } = fixture(t);
    const { source, send } = open(q);
    const handle = async (message) => {
      if (message.value === "reject") return await message.reject("no");
      return message.value === "retry" ? await message.retry() : fail();
    };
    const processor = source.process(handle, { retry: QUICK.retry });
    const run = async (text) => {
      const id = await world.runUntil(send(text));
      await world.advance(3_000);
      return id;
    };
    const ids = [await run('"throw"'), await run("{"), await run('"retry"')];
    await run('"reject"');
    assert.equal(lines.length, 3, lines.join("\n"));
    for (const [at, reason] of [
      "2 attempts: TypeError: bad",
      "1 attempt: the message cannot be read",
      "2 attempts: delivered 2 times",
    ].entries())
      assert.ok(lines[at].includes(`${kind} "c": message "${ids[at]}" was dead-lettered after ${reason}`), lines[at]);
    const events = [];
    processor.on("failed", ({ id, attempt, willRetry, error }) =>
      events.push([id, attempt, willRetry, error instanceof Error]),
    );
    const [thrown, unreadable] = [await run('"throw"'), await run("{")];
    await run('"reject"');
    assert.deepEqual(events, [
      [thrown, 1, true, true],
      [thrown, 2, false, true],
      [unreadable, 1, false, true],
    ]);
    assert.equal(lines.length, 3);
    assert.throws(() => processor.on("error", fail), { code: "INVALID_ARGUMENT", message: /failed/ });
  });
}

test("many failures are counted, do not hide another type's, and do not silence later ones", async (t) => {
  const { lines, world, q } = fixture(t);
  const [many, few] = ["many", "few"].map((name) => q.tasks.define(name, fail, { attempts: 1 }));
  many.start({ concurrency: 20 });
  few.start();
  await world.runUntil(many.submitAll(Array.from({ length: 60 }, () => ({ input: null }))));
  await world.advance(1_000);
  await world.runUntil(few.submit(null));
  await world.advance(10_000);
  await world.runUntil(many.submit(null, { id: "later" }));
  await world.advance(1_000);
  assert.equal(lines.length, 13);
  assert.match(lines[10], /"few"/);
  assert.match(lines[11], /"many": 50 more failures were not logged/);
  assert.match(lines[12], /"later"/);
});

test("the count of omitted failures is written when the process exits", async () => {
  const from = (path) => JSON.stringify(import.meta.resolve(`../../src/${path}.ts`));
  const program = `
    import { FailureLog } from ${from("work/handlers/failure-log")};
    const clock = { now: () => 0, after: () => undefined };
    const log = new FailureLog(clock, "queue");
    for (let at = 0; at < 12; at++) log.report("message", { id: "a", attempt: 1, reason: "no" });`;
  const { stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.match(stderr, /2 more failures were not logged.*\n$/);
});

/** What a workflow gets for values that cannot be stored, for converted messages, and for objects that change later. */
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { z } from "zod";
import { structured } from "../../../src/client/codec/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { bytes, NonRetryableError, Quorate, saga, text } from "../../../src/core.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";

function setUp(t) {
  captureWarnings(t);
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const run = (promise) => world.runUntil(promise);
  const define = (name, handler, options = {}) => {
    const type = q.tasks.define(name, handler, options);
    type.start().on("failed", () => undefined);
    return type;
  };
  const resultOf = async (type, input = null) => await run((await run(type.submit(input))).result());
  const dump = async () =>
    JSON.stringify((await run(Array.fromAsync(q.kv.range({ prefix: "" })))).map(({ value }) => value));
  return { world, q, run, define, resultOf, dump };
}

const response = () => ({ token: "the secret", request: { socket: new Socket() } });
const keys = [{ id: "a", secret: Buffer.alloc(32, 1) }];

for (const [title, options] of Object.entries({
  default: {},
  structured: { codec: structured() },
  encrypted: { codec: encrypted({ keys }) },
})) {
  test(`${title}: work whose result cannot be kept is done once, and nothing of the result is stored`, async (t) => {
    const { define, resultOf, dump } = setUp(t);
    let calls = 0;
    const post = () => (++calls, response());
    const child = define("child", post, options);
    const handler = async (_, task) => {
      const first = await task.step("post", post);
      await task.call("child", child, null);
      await task.sleep("replay", 60_000);
      return first;
    };
    await assert.rejects(resultOf(define("parent", handler, options)), { code: "RESULT_NOT_STORED" });
    assert.equal(calls, 2);
    const message = title === "encrypted" ? /its worker has logged why/ : /a Socket at \.request\.socket/;
    await assert.rejects(resultOf(child), { code: "RESULT_NOT_STORED", message });
    assert.doesNotMatch(await dump(), /the secret/);
  });
}

const READS = {
  field: (value) => value.ok,
  copy: (value) => ({ ...value }),
  text: (value) => `${value}`,
  in: (value) => "ok" in value,
  published: (value, task) => task.publish("it", value),
  "in a step": (value, task) => task.step("use", () => value.ok),
};

for (const [title, read] of Object.entries(READS)) {
  test(`reading a placeholder (${title}) fails the task, and no compensation runs`, async (t) => {
    const { world, define, resultOf } = setUp(t);
    const done = [];
    const type = define("order", async (_, task) => {
      try {
        await read(await task.step("charge", () => (done.push("charge"), new Response())), task);
      } catch {
        await task.step("refund", () => done.push("refund"));
      }
    });
    await assert.rejects(resultOf(type), {
      code: "TASK_FAILED",
      message: /the step "charge" was not stored, because it is a Response/,
    });
    await world.advance(60_000);
    assert.deepEqual(done, ["charge"]);
  });
}

test("a retry from the step repairs a task that has read a placeholder", async (t) => {
  const { run, define } = setUp(t);
  const results = [new Response(), { ok: true }];
  const task = await run(
    define("t", async (_, task) => (await task.step("get", () => results.shift())).ok).submit(null),
  );
  await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
  assert.equal((await run(task.status())).attempts, 1);
  await run(task.retry({ from: "get" }));
  assert.equal(await run(task.result()), true);
});

test("an oversized saga output keeps its small fields with their types, unless a field cannot be kept", async (t) => {
  const { q, run } = setUp(t);
  const file = new Uint8Array(15 << 20);
  const plan = saga()
    .step("large", { run: () => ({ file, at: new Date(1), id: 7n }) })
    .step("response", { run: () => ({ file, ...response() }) });
  const outputs = await run((await run(q.sagas.define("s", plan).start(null))).result());
  assert.deepEqual([outputs.large.at, outputs.large.id], [new Date(1), 7n]);
  assert.throws(() => outputs.large.file, { code: "RESULT_NOT_STORED" });
  assert.throws(() => outputs.response, { code: "RESULT_NOT_STORED", message: /\.request\.socket/ });
});

test("a message is converted once, and every replay gets that output", async (t) => {
  const { world, run, define } = setUp(t);
  class Money {
    cents;
    constructor(cents) {
      this.cents = cents;
    }
  }
  let serial = 0;
  const schema = z.object({
    n: z.number().transform((n) => 2 * n),
    price: z.number().transform((cents) => new Money(cents)),
    serial: z.number().default(() => ++serial),
  });
  const seen = [];
  let fails = true;
  const handler = async (_, task) => {
    seen.push(await task.receive("m"));
    await task.sleep("replay", 60_000);
    if (fails) throw new NonRetryableError("not yet");
  };
  const task = await run(define("t", handler, { messages: { m: schema } }).submit(null));
  await run(task.send("m", { n: 1, price: 5, unknown: true }));
  await assert.rejects(run(task.result()));
  fails = false;
  await run(task.retry());
  await run(task.result());
  await world.advance(1_000);
  assert.ok(seen.length >= 3);
  for (const each of seen) assert.deepEqual(each, { n: 2, price: new Money(5), serial: seen[0].serial });
});

const stringifying = { encode: String, decode: (stored) => text.decode(stored) };
const UNSTORABLE_OUTPUTS = {
  "a codec refuses": [text, z.string().trim(), " a ", "a"],
  "a codec distorts": [stringifying, z.string().trim(), " a ", "a"],
  "a codec of bytes refuses": [bytes, z.any().transform((all) => all.slice(1)), Uint8Array.of(1, 2), Uint8Array.of(2)],
  "is too large": [undefined, z.array(z.coerce.string()), Array(50_000).fill(1), Array(50_000).fill("1")],
};

for (const [title, [codec, schema, sent, output]] of Object.entries(UNSTORABLE_OUTPUTS)) {
  test(`a valid message is received and replayed although its schema gives an output that ${title}`, async (t) => {
    const { run, define } = setUp(t);
    const seen = [];
    const handler = async (_, task) => {
      seen.push(await task.receive("m"));
      await task.sleep("replay", 60_000);
    };
    const task = await run(define("t", handler, { codec, messages: { m: schema } }).submit(null));
    await run(task.send("m", sent));
    await run(task.result());
    assert.deepEqual(seen, [output, output]);
  });
}

test("a replay needs no schema for the maps, sets and bytes that it has only checked", async (t) => {
  const { world, q, run, define } = setUp(t);
  const handler = async (_, task) => [await task.receive("m"), await task.receive("go")][0];
  const byDay = z.map(z.date(), z.set(z.bigint()));
  const schema = z.object({ file: z.instanceof(Buffer), byDay, n: z.number().default(1) });
  const type = q.tasks.define("t", handler, { messages: { m: schema } });
  const [worker, task] = [type.start(), await run(type.submit(null))];
  const sent = { file: Buffer.of(1), byDay: new Map([[new Date(1), new Set([2n])]]) };
  await run(task.send("m", sent));
  await world.advance(60_000);
  await run(worker.drain());
  define("t", handler);
  await run(task.send("go"));
  assert.deepEqual(await run(task.result()), { ...sent, n: 1 });
});

test("a schema's conversions inside a map, a set or bytes reach every replay", async (t) => {
  const { run, define } = setUp(t);
  const seen = [];
  const handler = async (_, task) => {
    seen.push(await task.receive("m"));
    await task.sleep("replay", 60_000);
  };
  const links = z.map(
    z.string(),
    z.string().transform((link) => new URL(link)),
  );
  const schema = z.object({ links, ids: z.set(z.coerce.string()), file: z.any().transform((file) => file.fill(0)) });
  const task = await run(define("t", handler, { messages: { m: schema } }).submit(null));
  const link = "https://example.com/";
  await run(task.send("m", { links: new Map([["a", link]]), ids: new Set([1n]), file: Buffer.of(1) }));
  await run(task.result());
  const output = { links: new Map([["a", new URL(link)]]), ids: new Set(["1"]), file: Buffer.of(0) };
  assert.deepEqual(seen, [output, output]);
});

test("null is refused as a message, but no value and a null request are not", async (t) => {
  const { run, define, resultOf } = setUp(t);
  const type = define("t", async (_, task) => {
    const request = await task.receiveRequest("r");
    await request.reply(request.value);
    return [await task.receive("m", { timeoutMs: 60_000 })];
  });
  const task = await run(type.submit(null));
  await assert.rejects(run(task.send("m", null)), { code: "INVALID_ARGUMENT", message: /timeout/ });
  assert.equal(await run(task.request("r", null)), null);
  await run(task.send("m"));
  assert.deepEqual(await run(task.result()), [undefined]);
  let isCompensated = false;
  const parent = define("parent", async (_, task) => {
    const child = await task.spawn("child", type, null);
    await child.send("m", null).catch(() => task.step("undo", () => (isCompensated = true)));
  });
  await assert.rejects(resultOf(parent), { code: "TASK_FAILED", message: /child\.send: value is null/ });
  assert.equal(isCompensated, false);
});

test("every call takes its value before it returns", async (t) => {
  const { q, run, define, resultOf } = setUp(t);
  const schema = z.object({ n: z.number() });
  const reusing = (call) => {
    const value = { n: 1 };
    const called = call(value);
    value.n = 2;
    return called;
  };
  const echo = define("echo", (input) => input, { schema });
  const receiver = define("receiver", async (input, task) => [input, await task.receive("m")]);
  const parent = define("parent", async (input, task) => {
    if (input !== null) return input;
    const child = await reusing((value) => task.spawn("spawn", receiver, value));
    await reusing((value) => child.send("m", value));
    const results = [await reusing((value) => task.call("call", echo, value)), ...(await child.result())];
    return await reusing((value) => task.continueWith([...results, value]));
  });
  const started = receiver.handle("started");
  await run(reusing((value) => started.send("m", value, { start: { input: value } })));
  await run(reusing((input) => q.schedules.put("s", { everyMs: 1e9, task: echo, input })));
  const handles = [
    await run(reusing((value) => echo.submit(value))),
    ...(await run(reusing((input) => echo.submitAll([{ input }, { input }])))),
    await run(q.schedules.trigger("s")),
    started,
  ];
  const results = [await resultOf(parent), ...(await run(Promise.all(handles.map((each) => each.result()))))].flat();
  assert.deepEqual(results, Array(10).fill({ n: 1 }));
});

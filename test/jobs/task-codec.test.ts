/** Tests task types with a codec, alone and beside clients that have none. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deserialize, serialize } from "node:v8";
import { z } from "zod";
import { structured } from "../../src/client/codec/index.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { json, NonRetryableError } from "../../src/core.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { readable } from "../../src/work/tasks/readable.ts";
import { captureWarnings } from "../manual/arguments/support.ts";
import { addClient } from "./program.ts";

const DETAILS = { details: true };
const RICH = { at: new Date(0), id: 2n ** 64n, bytes: Buffer.from("é"), tags: new Set(["a"]), by: new Map([[1, 2]]) };
const codec = structured();
const binary = { encode: serialize, decode: deserialize };
const echo = (input) => input;

function scenario(name, body) {
  test(name, async (t) => {
    const world = new MemoryWorld();
    const warnings = captureWarnings(t);
    await world.runUntil(body({ ...addClient(world), other: addClient(world).q, warnings }));
  });
}

for (const [name, codec] of Object.entries({ structured: structured(), binary })) {
  scenario(`a ${name} codec carries the input, checkpoint, progress and result`, async ({ q, sleep, warnings }) => {
    for (const value of [RICH, { ...RICH, large: Buffer.alloc(2_000, 1) }, new Date(5), 0n, { plain: 1 }]) {
      const handler = async (input, { attempt, state, checkpoint, progress }) => {
        if (attempt > 1) return [input, state];
        await Promise.all([checkpoint(input), progress(input), sleep(500)]);
        throw new Error("once");
      };
      const type = q.tasks.define("t", handler, { codec });
      await using _worker = type.start();
      const task = await type.submit(value);
      assert.deepEqual((await task.progress().next()).value, value);
      const running = await task.status(DETAILS);
      assert.deepEqual([running.input, running.progress], [value, value]);
      assert.deepEqual(await task.result(), [value, value]);
      const done = await task.status(DETAILS);
      assert.deepEqual([done.input, done.result], [value, [value, value]]);
    }
    assert.deepEqual(warnings, []);
  });

  scenario(`a client without the ${name} codec lists and retries its tasks`, async ({ q, other }) => {
    const large = { ...RICH, large: Buffer.alloc(1_500_000, 1) };
    let isBroken = true;
    const seen = [];
    const handler = (input, { attempt }) => {
      seen.push(attempt);
      if (isBroken) throw new Error("broken");
      assert.deepEqual(input, large);
    };
    const type = q.tasks.define("t", handler, { codec });
    const [task] = await type.submitAll([{ input: large, id: "a", attempts: 2, key: "k" }]);
    assert.deepEqual((await other.tasks.type("t").page({ state: "blocked" })).tasks[0].id, "a");
    type.start();
    await assert.rejects(task.result(), { code: "TASK_FAILED" });
    assert.equal(await other.tasks.type("t").retryFailed(), 1);
    await assert.rejects(task.result(), { code: "TASK_FAILED" });
    isBroken = false;
    await other.tasks.type("t").handle("a").retry();
    assert.equal(await task.result(), null);
    assert.deepEqual(seen, [1, 2, 1, 2, 1]);
  });

  scenario(`a worker with the ${name} codec runs plain JSON`, async ({ q, other }) => {
    const type = q.tasks.define("t", echo, { codec });
    type.start();
    for (const input of [{ n: 1 }, "devalue:-1", [1], null]) {
      const { id } = await other.tasks.type("t").submit(input);
      assert.deepEqual(await type.handle(id).result(), input);
    }
    const lookalike = { "$quorate.text": "1" };
    assert.deepEqual(await (await type.submit(lookalike)).result(), lookalike);
  });

  scenario(`a scheduler without the ${name} codec submits an encoded input`, async ({ q, other, sleep }) => {
    const inputs = [];
    const type = q.tasks.define("t", (input) => void inputs.push(input), { codec });
    type.start();
    await q.schedules.put("object", { everyMs: 10_000, task: type, input: RICH });
    await q.schedules.put("name", { everyMs: 10_000, task: "t", input: RICH });
    assert.deepEqual((await q.schedules.list())[0].input, RICH);
    for (const { schedules } of [q, other]) {
      for (const listed of await schedules.list()) await schedules.put(listed.name, listed);
    }
    await (await other.schedules.trigger("name")).result();
    const stop = new AbortController();
    const scheduler = other.schedules.run({ signal: stop.signal });
    while (inputs.length < 3) await sleep(1_000);
    stop.abort();
    await scheduler;
    assert.deepEqual(inputs, [RICH, RICH, RICH]);
  });
}

scenario("a worker without the codec leaves an encoded task to a worker that has it", async ({ q, other }) => {
  const type = q.tasks.define("t", echo, { codec });
  const task = await type.submit(RICH);
  const plain = other.tasks.define("t", () => assert.fail("the handler ran")).start();
  const { reason, willRetry } = await new Promise((resolve) => plain.on("failed", resolve));
  assert.match(reason, /the input was written with a codec.*set the same codec option for the task type "t"/);
  assert.ok(willRetry);
  await plain.drain();
  type.start();
  assert.deepEqual(await task.result(), RICH);
  assert.deepEqual(await other.tasks.type("t").handle(task.id).result(), RICH);
});

scenario("without a custom codec, result() fails and status() shows the stored form", async ({ q, other }) => {
  const type = q.tasks.define("t", echo, { codec: binary });
  type.start();
  const handle = other.tasks.type("t").handle((await type.submit(1n)).id);
  await assert.rejects(handle.result(), { code: "INVALID_VALUE", message: /this client has none/ });
  assert.deepEqual((await handle.status()).result, { "$quorate.bytes": serialize(1n).toString("base64") });
});

scenario("dependencies() decodes each result with its own type's codec", async ({ q, other }) => {
  const types = [
    q.tasks.define("a", echo, { codec: binary }),
    other.tasks.define("b", echo, { codec }),
    q.tasks.define("c", () => "plain"),
  ];
  let results;
  const join = q.tasks.define("join", async (_, { dependencies }) => {
    results = (await dependencies()).map(({ result }) => result);
  });
  for (const type of [...types, join]) type.start();
  const after = await Promise.all(types.map((type) => type.submit(type.name === "c" ? null : RICH)));
  await (await join.submit(null, { after })).result();
  assert.deepEqual(results, [RICH, RICH, "plain"]);
});

scenario("a schema validates what the worker will receive, also for a schedule", async ({ q }) => {
  const schema = z.object({ at: z.date() });
  const input = { at: new Date(7) };
  const type = q.tasks.define("t", ({ at }) => at.getTime(), { schema, codec });
  type.start();
  assert.equal(await (await type.submit(input)).result(), 7);
  const invalid = { code: "INVALID_ARGUMENT", message: /input does not match the schema/ };
  await assert.rejects(q.tasks.type("plain", { schema, codec: json() }).submit(input), invalid);
  await assert.rejects(type.submit({ at: "today" }), invalid);
  await assert.rejects(q.schedules.put("s", { everyMs: 1_000, task: type, input: { at: "today" } }), invalid);
  await assert.rejects(q.schedules.put("s", { everyMs: 1_000, task: type }), invalid);
  await assert.rejects(type.submit({ at: echo }), { code: "INVALID_ARGUMENT", message: /cannot be encoded.* at \.at/ });
  assert.deepEqual(await q.schedules.list(), []);
});

scenario("the reader of a result or checkpoint that cannot be encoded gets an error", async (client) => {
  const { q, warnings } = client;
  const run = async (name, codec, handler) => {
    const type = q.tasks.define(name, handler, { codec });
    type.start();
    return await (await type.submit(null)).result();
  };
  assert.deepEqual(await run("method", codec, () => ({ id: 1, echo })), { id: 1 });
  await assert.rejects(
    run("custom", binary, () => ({ id: 1, echo })),
    { code: "RESULT_NOT_STORED", message: /cannot be encoded/ },
  );
  assert.equal((await run("large", codec, () => Buffer.alloc(1_000_000))).length, 1_000_000);
  const resumed = run("checkpoint", binary, async (_, context) => {
    if (context.attempt > 1) return context.state;
    await context.checkpoint(1n);
    await context.checkpoint({ echo });
    throw new Error("once");
  });
  await assert.rejects(resumed, { code: "TASK_FAILED", message: /last checkpoint of task .* was not stored/ });
  assert.equal(warnings.length, 2);
});

scenario("a failed task with an encoded input shows it in its details", async ({ q, other }) => {
  const type = q.tasks.define("t", () => Promise.reject(new NonRetryableError("no")), { codec });
  type.start();
  const task = await type.submit(RICH);
  await assert.rejects(task.result(), { code: "TASK_FAILED" });
  assert.deepEqual(readable((await other.tasks.type("t").handle(task.id).status(DETAILS)).input), {
    at: "1970-01-01T00:00:00.000Z",
    id: "18446744073709551616",
    bytes: "w6k=",
    tags: ["a"],
    by: [[1, 2]],
  });
});

test("readable() shows the fields of an error, and the bytes of a view", () => {
  const error = Object.assign(new RangeError("too many"), { code: "LIMIT", max: 2n });
  assert.deepEqual(readable([error, new DataView(Uint8Array.of(0, 104, 105).buffer, 1)]), [
    { name: "RangeError", message: "too many", code: "LIMIT", max: "2" },
    "aGk=",
  ]);
});

test("readable() bounds circular and repeated references, and keeps plain JSON", () => {
  const circular = { n: 1 };
  circular.self = circular;
  assert.deepEqual(readable(circular), { n: 1, self: "[Circular]" });
  const doubling = Array.from({ length: 64 }).reduce((inner) => [inner, inner], []);
  assert.ok(JSON.stringify(readable(doubling)).length < 1_000_000);
  const plain = JSON.parse('{"__proto__":{"toJSON":1},"list":[null,"a",1.5]}');
  assert.deepEqual(readable(plain), plain);
});

scenario("json() as a task's codec gives plain JSON, also with encryption", async ({ q, other, warnings }) => {
  other.tasks.define("t", echo).start();
  const at = new Date(0);
  assert.equal(await (await q.tasks.type("t", { codec: json() }).submit(at)).result(), at.toJSON());
  const keys = [{ id: "a", secret: Buffer.alloc(32, 1) }];
  for (const [name, codec] of Object.entries({ plain: json(), encrypted: encrypted({ keys, codec: json() }) })) {
    const type = q.tasks.define(name, (input) => [typeof input, at], { codec });
    type.start();
    assert.deepEqual(await (await type.submit(at)).result(), ["string", at.toJSON()]);
    await assert.rejects(type.submit(1n), /not a JSON value/);
  }
  assert.deepEqual(warnings, []);
});

scenario("json() writes a bigint as the application's BigInt.prototype.toJSON does", async ({ q }) => {
  const type = q.tasks.define("t", () => ({ cents: 5n }), { codec: json() });
  type.start();
  const run = async () => await (await type.submit(null)).result();
  assert.deepEqual(await run(), { cents: "5" });
  Reflect.set(BigInt.prototype, "toJSON", function (this: bigint) {
    return Number(this);
  });
  try {
    assert.deepEqual(await run(), { cents: 5 });
  } finally {
    Reflect.deleteProperty(BigInt.prototype, "toJSON");
  }
});

for (const [name, codecOf] of Object.entries({ json, structured })) {
  scenario(`the schema of ${name}(schema) validates the input, and not the result`, async ({ q, other, warnings }) => {
    const options = { codec: codecOf(z.object({ n: z.number() })), attempts: 1 };
    const type = q.tasks.define("t", ({ n }) => `${n} done`, options);
    type.start().on("failed", () => undefined);
    assert.equal(await (await type.submit({ n: 1 })).result(), "1 done");
    assert.deepEqual(warnings, []);
    await assert.rejects(type.submit({ n: "x" }), /input does not match the schema: n/);
    await assert.rejects((await other.tasks.type("t").submit({ n: "x" })).result(), /does not match the schema/);
    assert.throws(() => q.tasks.type(name, { ...options, schema: z.string() }), /another schema/);
  });

  scenario(`a copy of ${name}() with a replaced method is a custom codec`, async ({ q }) => {
    const base = codecOf();
    const reversing = { ...base, encode: (value) => base.encode(value).split("").toReversed().join("") };
    reversing.decode = (bytes) => base.decode(bytes.toReversed());
    const wrapping = { ...base, decode: (bytes) => [base.decode(bytes)] };
    for (const [id, codec, expected] of [
      ["reversing", reversing, { n: 1 }],
      ["wrapping", wrapping, [[{ n: 1 }]]],
    ]) {
      const type = q.tasks.define(id, echo, { codec });
      type.start();
      assert.deepEqual(await (await type.submit({ n: 1 })).result(), expected);
    }
  });
}

scenario("a task that is submitted in a transaction is encoded", async ({ q }) => {
  const type = q.tasks.define("t", echo, { codec });
  type.start();
  await q.transaction((tx) => tx.on(type).submit(RICH, { id: "a" }));
  assert.deepEqual(await type.handle("a").result(), RICH);
});

scenario("the structured codec works for keys, queues and topics", async ({ q }) => {
  await q.kv.of(codec).put("k", RICH);
  assert.deepEqual((await q.kv.of(codec).get("k")).value, RICH);
  const [queue, topic] = [q.queue("q", { codec }), q.topic("t", { codec })];
  await Promise.all([queue.send(RICH), topic.publish(RICH)]);
  for (const source of [queue, topic.group("g", { from: "earliest" })]) {
    await using consumer = source.consumer();
    assert.deepEqual((await consumer.receive())[0].value, RICH);
  }
});

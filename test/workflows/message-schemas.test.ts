/** The option `messages`, in senders that have it and in workers whose senders do not. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { structured } from "../../src/client/codec/index.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { testCluster } from "../../src/testkit/index.ts";

const messages = { n: z.number() };
const INVALID = { code: "INVALID_ARGUMENT", message: /"n" does not match the schema/ };
const pendingOf = async (handle) =>
  (await handle.status({ details: true })).pendingMessages.map(({ name, id }) => `${name} ${id}`);

/** `handle` belongs to a client without schemas. */
async function setUp(t, handler, options = { messages }) {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  const cluster = await testCluster({ members: 1 });
  t.after(() => cluster[Symbol.asyncDispose]());
  const [q, other] = [await cluster.connect(), await cluster.connect()];
  const type = q.tasks.define(t.name, handler, { attempts: 1, ...options });
  const handle = await other.tasks.type(t.name, { codec: options.codec }).submit(null);
  return { cluster, q, type, handle, warnings: () => mock.calls.map((call) => String(call.arguments[0])).join("\n") };
}

test("every sender of a client that has the schema applies it", async (t) => {
  const { q, type, handle } = await setUp(t, (_, task) => task.receive("n"));
  for (const each of [type, q.tasks.type(type.name), q.tasks.withCodecs((codecs) => codecs).type(type.name)]) {
    await assert.rejects(each.handle(handle.id).send("n", false), INVALID);
    await assert.rejects(each.handle(handle.id).request("n"), INVALID);
  }
  await type.handle(handle.id).send("constructor", false, { id: "a" });
  assert.deepEqual(await pendingOf(handle), ["constructor a"]);
  const parent = q.tasks.define("parent", async (_, task) => {
    await assert.rejects((await task.spawn("child", type, null)).send("n", false), INVALID);
  });
  parent.start();
  await (await parent.submit(null)).result();
});

test("a worker skips invalid messages, and another schema changes no replay", async (t) => {
  let runs = 0;
  const handler = async (_, task) => {
    runs++;
    const first = [await task.receive("n"), await task.receive("n", { timeoutMs: 1_000 })];
    await task.receive("deployed");
    return [...first, await task.receive("n")];
  };
  const { cluster, q, type, handle, warnings } = await setUp(t, handler);
  const worker = type.start();
  await handle.send("n", false, { id: "a" });
  await handle.send("n", "text", { id: "b" });
  await cluster.advance(10_000);
  assert.equal((await handle.status()).stage, "suspended");
  assert.ok(runs <= 3);
  await handle.send("n", 1);
  await cluster.advance(10_000);
  assert.deepEqual(await pendingOf(handle), ["n a", "n b"]);
  assert.match(warnings(), /received boolean.* has skipped the one with ID "a"/);
  await worker.drain();
  q.tasks.define(type.name, handler, { messages: { n: z.string() } }).start();
  await handle.send("deployed");
  assert.deepEqual(await handle.result(), [1, null, "text"]);
});

const keys = [{ id: "a", secret: crypto.getRandomValues(new Uint8Array(32)) }];
for (const [name, codec] of Object.entries({
  plain: undefined,
  structured: structured(),
  encrypted: encrypted({ keys }),
})) {
  test(`a skipped message says why, and a replay does not write it again: ${name}`, async (t) => {
    const handler = async (_, task) => [await task.receive("n"), await task.receive("n")];
    const { cluster, q, type, handle } = await setUp(t, handler, { messages, codec });
    const rejections = async () =>
      (await handle.status({ details: true })).pendingMessages.map(({ rejection }) => rejection);
    const stored = async () =>
      (await Array.fromAsync(q.kv.range({ prefix: "task/" }))).find(({ key }) => key.includes("/in/m/n/"));
    await handle.send("n", "text");
    await handle.send("unchecked", 1);
    assert.deepEqual(await rejections(), [undefined, undefined]);
    type.start();
    await cluster.advance(10_000);
    const expected = [
      'the value of "n" does not match the schema: Invalid input: expected number, received string',
      undefined,
    ];
    assert.deepEqual(await rejections(), expected);
    const before = await stored();
    assert.equal(before.value.includes("received string"), name !== "encrypted");
    await handle.send("n", 1);
    await cluster.advance(10_000);
    assert.deepEqual(await stored(), before);
    await handle.send("n", 2);
    assert.deepEqual(await handle.result(), [1, 2]);
    assert.deepEqual(await rejections(), expected);
  });

  test(`a worker refuses an invalid request, and keeps its value: ${name}`, async (t) => {
    const handler = async (isLast, task) => {
      const request = await task.receiveRequest("n");
      await request.reply(request.value + 1);
      return isLast ? await task.receive("quorate.refused") : await task.continueWith(true);
    };
    const { type, handle, warnings } = await setUp(t, handler, { messages, codec });
    type.start();
    for (const n of [1, 2]) {
      await assert.rejects(handle.request("n", "text", { id: "a" }), { ...INVALID, code: "REQUEST_REFUSED" });
      assert.deepEqual(await pendingOf(handle), ["quorate.refused a"]);
      assert.match((await handle.status({ details: true })).pendingMessages[0].rejection, /received string/);
      assert.equal(await handle.request("n", n), n + 1);
    }
    assert.equal(await handle.result(), "text");
    assert.equal(/received string/.test(warnings()), name !== "encrypted");
  });
}

test("a slow schema changes neither the order of sends nor the winner of a race", async (t) => {
  const slow = z.number().refine(() => new Promise((resolve) => q.store.clock.after(2_000, () => resolve(true))));
  const handler = (_, task) => task.race([task.receive("other"), task.receive("n", { timeoutMs: 500 })]);
  const { q, type, handle } = await setUp(t, handler, { messages: { n: slow } });
  await Promise.all([type.handle(handle.id).send("n", 1), type.handle(handle.id).send("other", 2)]);
  type.start();
  assert.equal(await handle.result(), 1);
});

test("a schema that throws fails the attempt, and the message stays", async (t) => {
  let isDown = true;
  const n = z.number().refine(() => !isDown || assert.fail("the database is down"));
  const { type, handle } = await setUp(t, (_, task) => task.receive("n"), { messages: { n } });
  await handle.send("n", 1);
  type.start();
  await assert.rejects(handle.result(), /the database is down/);
  isDown = false;
  await handle.retry();
  assert.equal(await handle.result(), 1);
});

test("the handler gets the schema's output", async (t) => {
  const schemas = { a: z.object({}), b: z.object({ n: z.number().default(1) }) };
  const handler = async (_, task) => [await task.receive("a"), await task.receive("b")];
  const { q, type, handle, warnings } = await setUp(t, handler, { messages: schemas });
  for (const name of ["a", "b"]) await handle.send(name, { extra: 1 });
  type.start();
  assert.deepEqual(await handle.result(), [{}, { n: 1 }]);
  assert.equal(warnings(), "");
  assert.throws(() => q.tasks.type("wrong", { messages: z.number() }), /a schema for each name/);
});

test("an output of null differs from a timeout, also in a replay", async (t) => {
  const runs = [];
  const handler = async (_, task) => {
    const timed = () => task.receive("n", { timeoutMs: 1_000 });
    runs.push([await timed(), await timed(), await task.receive("n"), await timed()]);
    await task.sleep("replay", 60_000);
  };
  const { cluster, type, handle } = await setUp(t, handler, { messages: { n: z.any().transform(() => null) } });
  for (const value of [undefined, "none", "none"]) await handle.send("n", value);
  type.start();
  await cluster.advance(70_000);
  await handle.result();
  assert.deepEqual(runs, Array(2).fill([undefined, undefined, null, null]));
});

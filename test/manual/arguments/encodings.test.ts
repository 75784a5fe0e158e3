/** Tests that a value that an encoding cannot represent either arrives intact or is rejected. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { httpParticipant, json, participantHandler, storeParticipant } from "../../../src/core.ts";
import { addClient } from "../../jobs/program.ts";
import { assertInvalid, untyped } from "./support.ts";

const LONE = "cut \ud83d";
const NOT_JSON: readonly unknown[] = [
  Number.NaN,
  -Infinity,
  1n,
  new Map([[1, 2]]),
  new Set([1]),
  new ArrayBuffer(1),
  new Date(Number.NaN),
  /a/,
  new Error("a"),
  () => 1,
  Symbol("a"),
  { toJSON: () => Number.NaN },
  runInNewContext("new Map([[1, 2]])") as unknown,
].flatMap((value) => [value, { nested: [value] }]);

const decode = (text: string): unknown => json().decode(new TextEncoder().encode(text));
const roundTrip = (value: unknown): unknown => decode(json().encode(value) as string);

test("lone surrogates are rejected in keys, values, names and IDs that are stored as UTF-8", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const calls: readonly (() => unknown)[] = [
    () => q.kv.put(LONE, "v"),
    () => q.kv.put("k", LONE),
    () => q.kv.delete({ prefix: LONE }),
    () => q.kv.namespace(LONE),
    () => q.kv.if({ key: "k", value: LONE }),
    () => q.lock(LONE),
    () => q.lock("a", { prefix: LONE }),
    () => q.election("a").campaign(LONE),
    () => q.rankedElection("a").campaign({ number: 1, value: LONE }),
    () => q.group("a").join(LONE),
    () => q.group("a").join("m", LONE),
    () => q.partitions(LONE, { count: 1 }),
    () => q.partitions("a", { count: 1 }).ownerOf(LONE),
    () => q.partitions("a", { count: 1 }).own(() => undefined, { value: LONE }),
    () => q.atomicValue("a").set(LONE),
    () => q.queue(LONE),
    () => q.queue("a").send("v", { key: LONE }),
    () => q.queue("a").sendAll([LONE]),
    () => q.topic("a").publishAll([LONE]),
    () => q.tasks.type("a").submit(null, { id: LONE }),
    () => q.schedules.put(LONE, { task: "a", everyMs: 1_000 }),
    () => q.services.register({ service: "a", id: LONE, address: "a.test", port: 1 }),
  ];
  for (const call of calls)
    await assertInvalid(() => world.runUntil(Promise.resolve(call())), "lone surrogate at index 4");
  await world.advance(1_000);
  assert.equal(await world.runUntil(q.kv.count({ prefix: "" })), 0);
});

test("lone surrogates in headers and metadata arrive intact", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  await world.runUntil(q.queue("a").send("v", { headers: { a: LONE } }));
  assert.deepEqual((await world.runUntil(q.queue("a").consumer().receive()))[0]?.headers, { a: LONE });
  const instance = { service: "a", address: "a.test", port: 1, metadata: { a: LONE } };
  const registration = await world.runUntil(q.services.register(instance));
  await assertInvalid(() => registration.update({ metadata: untyped(new Map([["a", "b"]])) }), "metadata is a Map");
  assert.deepEqual((await world.runUntil(q.services.instances("a")))[0]?.metadata, { a: LONE });
});

test("values that JSON cannot represent are rejected before anything is written", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const calls: readonly ((value: unknown) => Promise<unknown>)[] = [
    (value) => q.kv.of(json()).put("k", value),
    (value) => q.atomicValue("a", json()).set(value),
    (value) => q.queue("a", { codec: json() }).send(value),
    (value) => q.topic("a", { codec: json() }).publish(value),
    (value) => q.queue("a").send("v", { headers: untyped({ value }) }),
    (value) => q.topic("a").publish("v", { headers: untyped({ value }) }),
    (value) => q.tasks.type("plain", { codec: json() }).submit(value, { queueMs: 1_000 }),
  ];
  const typedCalls: typeof calls = [
    (value) => q.tasks.type("a").submit(value, { queueMs: 1_000 }),
    (input) => q.schedules.put("a", { task: "a", everyMs: 1_000, input }),
    (value) => q.sagas.type("a").start(value),
    (output) => q.sagas.type("a").operations.skip("s", "a", { by: "me", reason: "test", output }),
  ];
  for (const call of calls)
    for (const value of NOT_JSON) await assertInvalid(() => world.runUntil(call(value)), "is not a JSON value");
  for (const call of typedCalls) {
    for (const value of [new Date(Number.NaN), /a/, () => 1, Symbol("a"), new Response()]) {
      for (const given of [value, { nested: [value] }])
        await assertInvalid(() => world.runUntil(call(given)), "cannot be kept");
    }
  }
  assert.equal(await world.runUntil(q.kv.count({ prefix: "" })), 0);
  await assertInvalid(() => json().encode({ items: [{ price: Number.NaN }] }), "NaN at .items[0].price");
});

test("HTTP participants reject a request body that JSON cannot represent, and send no part of such a result", async () => {
  const secret = "0123456789abcdef";
  const stock = storeParticipant("stock", addClient(new MemoryWorld()).q.kv);
  const handler = participantHandler(stock, {
    secret,
    work: (_handle, { body }) =>
      body === "map" ? { id: 1, map: new Map([[1, 2]]) } : body === "id" ? { id: 1n } : body,
  });
  const fetch = (url: string, init: RequestInit): Promise<Response> => handler(new Request(url, init));
  const { handle } = await httpParticipant("stock", new URL("http://stock.test"), { secret, fetch }).begin("t", {});
  for (const value of NOT_JSON) await assertInvalid(() => handle.call("/", value), "body is not a JSON value");
  assert.equal(await handle.call("/", LONE), LONE);
  assert.deepEqual(await handle.call("/", "id"), { id: "1" });
  await assert.rejects(async () => (await handle.call("/", "map")).id, { code: "RESULT_NOT_STORED" });
});

test("JSON values, toJSON, undefined properties and class instances are written as JSON.stringify writes them", async () => {
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => JSON.stringify(roundTrip(value)) === JSON.stringify(value)),
    { seed: 1 },
  );
  const point = new (class {
    x = 1;
  })();
  assert.deepEqual(roundTrip({ at: new Date(0), none: undefined, twice: [point, point], text: LONE, large: 2 ** 64 }), {
    at: "1970-01-01T00:00:00.000Z",
    twice: [{ x: 1 }, { x: 1 }],
    text: LONE,
    large: 2 ** 64,
  });
});

test("reading a stored number fails if JavaScript would round it", () => {
  for (const text of ['{"id":9007199254740993}', "-9007199254740993", "[1e999]"])
    assert.throws(() => decode(text), { code: "NOT_JSON", message: /would be read as/ });
  assert.deepEqual(decode('[9007199254740992, "id 9007199254740993"]'), [2 ** 53, "id 9007199254740993"]);
});

test("non-UTF-8 keys and values are intact when read as bytes; read as text, a key emits a warning and a value throws NOT_TEXT", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const world = new MemoryWorld();
  const { kv } = addClient(world).q;
  const binary = Uint8Array.of(0xff);
  const { revision } = await world.runUntil(kv.put(binary, binary));
  const { value: change } = await world.runUntil(kv.watch(binary, { from: revision }).next());
  for (const read of [await world.runUntil(kv.get(binary)), change]) {
    assert.equal(read?.key, "\ufffd");
    assert.equal(warn.mock.callCount(), 1);
    assert.throws(() => read?.value, { code: "NOT_TEXT" });
    assert.deepEqual([read?.keyBytes, read?.bytes()], [binary, binary]);
  }
  await world.runUntil(kv.put("\ufffd", ""));
  assert.equal((await world.runUntil(kv.get("\ufffd")))?.key, "\ufffd");
});

test("with a non-ASCII type, queue or topic name, tasks are listed, and dead letters are listed even after a compaction", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const name = "注文";
  await world.runUntil(
    Promise.all([
      q.tasks.type(name).submit(null, { id: "order-1" }),
      q.queue(name).send("v"),
      q.topic(name).publish("v"),
    ]),
  );
  assert.equal((await world.runUntil(q.tasks.type(name).list().next())).value?.id, "order-1");
  for (const source of [q.queue(name), q.topic(name).group("g")]) {
    const reasonOfLetter = async (): Promise<string | undefined> => {
      const [message] = await source.consumer().receive();
      await message?.reject(untyped(new Error("bad")));
      await q.store.compact((await q.kv.put("later", "")).revision);
      return (await source.deadLetters.list().next()).value?.reason;
    };
    assert.equal(await world.runUntil(reasonOfLetter()), "Error: bad");
  }
});

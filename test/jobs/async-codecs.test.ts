/** The test runner fails on an unhandled rejection, which would end an application's process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextIteration } from "node:timers/promises";
import { runInNewContext } from "node:vm";
import { decodeBody, encodeBody } from "../../src/brokers/encoding.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { json } from "../../src/core.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { replica } from "../../src/integrations/merging/index.ts";
import { captureWarnings } from "../manual/arguments/support.ts";
import { addClient } from "./program.ts";

const keys = [{ id: "a", secret: Buffer.alloc(32, 7) }];
const reject = () => Promise.reject(new Error("unknown schema"));
const decode = async (bytes) => (Buffer.from(bytes).toString() === "bad" ? await reject() : "decoded");
const WRAPPERS = {
  plain: (codec) => codec,
  encrypted: (codec) => encrypted({ keys, codec }),
  decryptOnly: (codec) => encrypted({ keys, codec, decryptOnly: true }),
};

function scenario(name, body) {
  test(name, async (t) => {
    const world = new MemoryWorld();
    captureWarnings(t);
    await world.runUntil(body(addClient(world)));
    await nextIteration();
  });
}

for (const [name, wrap] of Object.entries(WRAPPERS)) {
  const codec = wrap({ encode: String, decode });

  scenario(`${name}: an async encode() fails only the write`, async ({ q }) => {
    const codec = wrap({ encode: reject, decode });
    const writes = [
      () => q.kv.of(codec).put("k", "v"),
      () => q.queue("q", { codec }).send("v"),
      () => q.topic("t", { codec }).publish("v"),
      () => q.tasks.define("t", () => null, { codec }).submit("v"),
      () => replica(q, "r").map("m", { codec }).put("k", "v"),
      async () => encodeBody(codec, "v", "send", 100),
    ];
    for (const write of writes)
      await assert.rejects(write, { code: "INVALID_ARGUMENT", message: /returned a promise/ });
  });

  scenario(`${name}: a stored value rejects only where it is awaited`, async ({ q, sleep }) => {
    const [kv, map] = [q.kv.of(codec), replica(q, "r").map("m", { codec })];
    await using cache = await kv.cache({ prefix: "k" });
    await Promise.all([kv.put("k", "bad"), map.put("k", "bad"), sleep(500)]);
    const values = [(await kv.get("k")).value, cache.get("k").value, ...(await map.get("k")).values];
    await sleep(500);
    for (const value of values) await assert.rejects(value, /unknown schema/);
  });

  scenario(`${name}: consumers continue after a message that decode() rejects`, async ({ q, sleep }) => {
    const [queue, topic] = [q.queue("q", { codec, attempts: 1 }), q.topic("t", { codec })];
    await queue.sendAll(["good", "bad", "good"]);
    await topic.publishAll(["good", "bad", "good"]);
    for (const source of [queue, topic.group("g", { attempts: 1 })]) {
      const handled: unknown[] = [];
      await using _worker = source.process(async ({ value }) => {
        await sleep(50);
        handled.push(await value);
      });
      await sleep(5_000);
      assert.deepEqual(handled, ["decoded", "decoded"]);
      assert.equal((await Array.fromAsync(source.deadLetters.list())).length, 1);
    }
  });

  scenario(`${name}: a rejected input, step or result fails only its task`, async ({ q, sleep }) => {
    const handlers = {
      input: (input) => sleep(50).then(() => input),
      step: async (_, task) => await task.step("s", () => "bad"),
      result: () => "bad",
    };
    for (const [kind, handler] of Object.entries(handlers)) {
      const type = q.tasks.define(kind, handler, { codec, attempts: 1 });
      await using _worker = type.start();
      const task = await type.submit("bad");
      await assert.rejects(task.result(), /unknown schema/);
      await task.status({ details: true });
    }
  });
}

test("promises of another realm or of a schema are handled, and a lazy thenable is not started", async () => {
  decodeBody({ encode: String, decode: () => runInNewContext("Promise.reject(new Error('other realm'))") }, null);
  assert.throws(() => json({ "~standard": { version: 1, vendor: "v", validate: reject } }).encode(1), /synchronous/);
  let calls = 0;
  // biome-ignore lint/suspicious/noThenProperty: the test needs a thenable
  decodeBody({ encode: String, decode: () => ({ then: () => calls++ }) }, null); // oxlint-disable-line unicorn/no-thenable
  await nextIteration();
  assert.equal(calls, 0);
});

/** Encrypted queues and topics, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { json, relay } from "../../../src/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { logOf } from "../../../src/shared/arguments/warning.ts";
import { addClient } from "../../jobs/program.ts";
import { OLD, oldCodec, rotatedCodec } from "./sample-keys.ts";

const KINDS = {
  queue: (q, name, options) => {
    const handle = q.queue(name, { ...options, attempts: 2 });
    const sendRaw = (value) => handle.raw().send(value);
    return { q, handle, source: handle, sendRaw, send: (values, call) => handle.sendAll(values, call) };
  },
  topic: (q, name, options) => {
    const handle = q.topic(name, options);
    const [source, sendRaw] = [handle.group("g", { attempts: 2 }), (value) => handle.raw().publish(value)];
    return { q, handle, source, sendRaw, send: (values, call) => handle.publishAll(values, call) };
  },
};
const REFUSAL = { code: "ENCRYPTION_KEY_MISSING", message: /encrypted/ };
const LARGE = "x".repeat(100_000);
const lettersOf = ({ source }) => Array.fromAsync(source.deadLetters.list());

for (const [kind, handleOf] of Object.entries(KINDS)) {
  const scenario = (name, body) =>
    void test(`${kind}: ${name}`, async () => {
      const world = new MemoryWorld();
      const { sleep } = addClient(world);
      const open = (codec, name = "a", q = addClient(world).q) => handleOf(q, name, codec ? { codec } : {});
      const consume = async ({ source }, method = "process") => {
        const seen = [];
        const record = async (given) => seen.push(...[given].flat().map(({ value, attempt }) => [value, attempt]));
        const processor = source[method](record);
        await sleep(20_000);
        await processor.drain();
        return seen;
      };
      await world.runUntil(body({ open, consume, sleep }));
    });

  for (const method of ["process", "processBatch"]) {
    scenario(`${method} without a key warns, uses no attempt and keeps the order`, async ({ open, consume }) => {
      const [old, rotated] = [open(oldCodec), open(rotatedCodec)];
      const warnings = [];
      const ignore = () => undefined;
      const warn = (...entry) => warnings.push(JSON.stringify(entry));
      logOf(old.q.store.clock).attach({ debug: ignore, info: ignore, error: warn, warn });
      await rotated.send([1], { key: "k" });
      await old.send([2, 3], { key: "k" });
      await rotated.send([LARGE]);
      await old.send(["readable"]);
      assert.deepEqual(await consume(old, method), [["readable", 1]]);
      assert.equal(warnings.filter((text) => /KEY_MISSING/.test(text) && text.includes("new")).length, 1);
      assert.deepEqual(await lettersOf(old), []);
      const seen = (await consume(rotated, method)).map(String);
      assert.deepEqual(
        seen.filter((each) => each !== `${LARGE},1`),
        ["1,1", "2,1", "3,1"],
      );
      assert.equal(seen.length, 4);
    });
  }

  scenario(
    "a dead letter's reason needs the key, and the letter can be replayed without it",
    async ({ open, consume }) => {
      const [own, keyless] = [open(oldCodec), open()];
      await own.send([1]);
      const consumer = own.source.consumer();
      await (await consumer.receive())[0].reject("card ü \ud800");
      await consumer.close();
      assert.partialDeepStrictEqual(await lettersOf(own), [{ value: 1, reason: "card ü \ufffd" }]);
      const [{ reason, messageId, offset }] = await lettersOf(keyless);
      assert.match(reason, /^quorate\.enc:1:old:/);
      assert.equal(await keyless.source.deadLetters.replay(messageId ?? offset), true);
      assert.deepEqual(await consume(own), [[1, 1]]);
    },
  );

  scenario("an altered value becomes a dead letter with its bytes", async ({ open, consume }) => {
    const own = open(oldCodec);
    const altered = String(oldCodec.encode("some value")).slice(0, -4);
    await own.sendRaw(Buffer.from(altered));
    assert.deepEqual(await consume(own), []);
    assert.match((await lettersOf(own))[0].reason, /altered or damaged/);
    assert.equal((await lettersOf(open()))[0].value, altered);
  });

  scenario("no other handle writes plain text", async ({ open, consume }) => {
    const [own, early] = [open(oldCodec), open()];
    await assert.rejects(open(undefined, "a", own.q).send(["plain"]), REFUSAL);
    await own.send([1]);
    const { revision } = await own.q.kv.put("start", "");
    for (const other of [early, open(json()), open(undefined, "a", own.q)]) {
      for (const values of [["plain"], [`plain${LARGE}`], ["plain", "plain"]]) {
        await assert.rejects(other.send(values, { key: "k" }), REFUSAL);
      }
      await assert.rejects(other.sendRaw(Buffer.from("plain")), REFUSAL);
      if (kind === "queue")
        await assert.rejects(
          other.q.transaction((tx) => tx.on(other.handle).send("plain")),
          /encrypted/,
        );
    }
    await assert.rejects(own.sendRaw(Buffer.from("plain")), REFUSAL);
    const end = await own.q.kv.put("end", "");
    for (let at = revision; at <= end.revision; at++) {
      for await (const { value } of own.q.kv.range({ prefix: "" }, { revision: at }))
        assert.doesNotMatch(value, /plain/);
    }
    assert.deepEqual(await consume(own), [[1, 1]]);
  });

  scenario("a running producer is refused once allowPlaintext is removed", async ({ open, consume }) => {
    const [producer, lenient] = [open(json()), open(encrypted({ keys: [OLD], codec: json(), allowPlaintext: true }))];
    await lenient.send([1], { key: "k" });
    await producer.send([2], { key: "k" });
    assert.deepEqual((await consume(lenient)).map(String), ["1,1", "2,1"]);
    await consume(open(oldCodec));
    await assert.rejects(producer.send([3]), REFUSAL);
  });

  scenario("a consumer without the codec takes nothing", async ({ open, consume, sleep }) => {
    const own = open(oldCodec);
    const seen = [];
    const start = (codec) => open(codec).source.process(async ({ value }) => seen.push(value));
    const early = start();
    early.ended.catch(() => undefined);
    await sleep(2_000);
    await own.send([1]);
    const late = start(json());
    late.ended.catch(() => undefined);
    await sleep(12_000);
    await Promise.allSettled([early.drain(), late.drain()]);
    assert.deepEqual(seen, []);
    assert.deepEqual(await consume(own), [[1, 1]]);
  });

  scenario("a relay copies ciphertexts without keys, and stops at plain text", async ({ open, consume }) => {
    const target = open(oldCodec, "b");
    await target.send([1], { key: "k" });
    await open(oldCodec).send([2], { key: "k" });
    await relay(open().handle, open(undefined, "b").handle, { untilEmpty: true }).ended;
    const plain = open(undefined, "c");
    await plain.send(["plain"]);
    await assert.rejects(relay(plain.source, target.handle, { untilEmpty: true }).ended, REFUSAL);
    assert.deepEqual((await consume(target)).map(String), ["1,1", "2,1"]);
    assert.deepEqual(await consume(plain), [["plain", 1]]);
  });
}

/** Tests sending, receiving and processing messages without faults. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { bytes, json } from "../../../src/client/kv/codec.ts";
import { idOf, openChannel } from "./channel.ts";
import type { MessageSuite } from "./context.ts";
import { becomes, countsBecome, INVALID, LIMIT, latch, next, numbered, take, valuesOf } from "./steps.ts";

export function delivery(suite: MessageSuite): void {
  suite.test(
    "a message keeps its value, headers and ID; after ack(), a further ack(), retry() or reject() fails with FENCED",
    async (name) => {
      const channel = openChannel(suite.client, suite.kind, name, { codec: json<object>() });
      const value = { id: 42, lines: ["日本語🔒", null] };
      const headers = { trace: "a b", Trace: "7", empty: "", größe: "日本語", constructor: "x" };
      const sent = await channel.send(value, { ...LIMIT, headers });
      await using consumer = channel.consumer();
      const message = await next(consumer);
      assert.deepEqual([message.value, { ...message.headers }, idOf(message)], [value, headers, idOf(sent)]);
      assert.deepEqual([message.attempt, message.held, message.signal.aborted], [1, true, false]);
      assert.equal("fence" in message, channel.capabilities.transactionalAck);
      await message.ack();
      assert.deepEqual([message.held, message.signal.aborted], [false, true]);
      await assert.rejects(message.ack(), { code: "FENCED" });
      await assert.rejects(message.retry(), { code: "FENCED" });
      await assert.rejects(message.reject("too late"), { code: "FENCED" });
      await consumer.close();
      await countsBecome(channel, 0);
    },
  );

  suite.test("empty, binary and large bodies arrive unchanged", async (name) => {
    const channel = openChannel(suite.client, suite.kind, name, { codec: bytes });
    const everyByte = Uint8Array.from({ length: 256 }, (_, index) => index);
    const bodies = [new Uint8Array(), everyByte.subarray(200, 210), everyByte];
    // Together these exceed a Kafka record batch.
    for (const size of [500_000, 600_000, 700_000]) bodies.push(new Uint8Array(randomBytes(size)));
    await channel.sendAll(bodies, LIMIT);
    const received = valuesOf(await take(channel, bodies.length)).sort((a, b) => a.length - b.length);
    for (const [index, body] of bodies.entries()) assert.equal(Buffer.compare(received[index] as Uint8Array, body), 0);
  });

  suite.test("a batch returns its IDs in order, and each message arrives once", async (name) => {
    const channel = suite.open(name, { partitions: 3 });
    assert.deepEqual(await channel.sendAll([], LIMIT), []);
    const values = numbered(300);
    const sent = await channel.sendAll(values, LIMIT);
    assert.equal(new Set(sent.map(idOf)).size, values.length);
    await countsBecome(channel, values.length);
    const received = new Map((await take(channel, values.length)).map((message) => [idOf(message), message.value]));
    assert.deepEqual(
      sent.map((one) => received.get(idOf(one))),
      values,
    );
    await countsBecome(channel, 0);
  });

  suite.test("a receive() call that timed out or was aborted takes no message", async (name) => {
    const channel = suite.open(name);
    await using consumer = channel.consumer();
    await assert.rejects(consumer.receive({ timeoutMs: 50 }), { code: "TIMEOUT" });
    const controller = new AbortController();
    const aborted = consumer.receive({ signal: controller.signal });
    controller.abort();
    await assert.rejects(aborted, { code: "ABORTED" });
    await channel.send("later", LIMIT);
    const seen: unknown[] = [];
    for await (const message of consumer) {
      seen.push([message.value, { ...message.headers }]);
      await message.ack();
      await consumer.close();
    }
    assert.deepEqual(seen, [["later", {}]]);
  });

  suite.test(
    "the concurrency option limits the running handlers; drain() waits for them and leaves the other messages available",
    async (name) => {
      const channel = suite.open(name);
      const values = numbered(20);
      await channel.sendAll(values, LIMIT);
      const started: string[] = [];
      let finished = 0;
      await using processor = channel.process(
        async ({ value }) => {
          started.push(value);
          await handlers.opened;
          // One handler outlasts the others, so that drain has to wait for it.
          if (value === started[0]) await channel.counts();
          finished++;
        },
        { concurrency: 4 },
      );
      using handlers = latch();
      await becomes("running handlers", () => started.length, 4);
      const drained = processor.drain(LIMIT);
      handlers.open();
      await drained;
      assert.equal(finished, 4);
      await processor.ended;
      await countsBecome(channel, 16);
      assert.deepEqual([...started, ...valuesOf(await take(channel, 16))].sort(), values);
    },
  );

  suite.test(
    "messages with the same key stay in order across retries, or keys are rejected as unsupported",
    async (name) => {
      const channel = suite.open(name, { partitions: 2 });
      if (!channel.capabilities.keyOrder) return await assert.rejects(channel.send("x", { key: "a" }), INVALID);
      const keys = ["a", "b", "c", "日"];
      for (const key of keys) await channel.sendAll(numbered(8, key), { ...LIMIT, key });
      const events: string[] = [];
      await using _processor = channel.process(
        async ({ value, attempt }) => {
          if (value.endsWith("3") && attempt === 1) throw new Error("try again");
          events.push(`${value} starts`);
          await new Promise(setImmediate);
          events.push(`${value} ends`);
        },
        { concurrency: 8, retry: { baseMs: 50 } },
      );
      await becomes("handler events", () => events.length, 64);
      for (const key of keys) {
        const expected = numbered(8, key).flatMap((value) => [`${value} starts`, `${value} ends`]);
        assert.deepEqual(
          events.filter((event) => event.startsWith(key)),
          expected,
        );
      }
    },
  );
}

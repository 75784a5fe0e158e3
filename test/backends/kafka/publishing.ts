/** Tests binary keys and headers, tombstones, compression and size limits. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { ConfigResourceTypes, Producer } from "@platformatic/kafka";
import { json, type KafkaMessage } from "../../../src/backends/kafka/index.ts";
import { eventually } from "../../support/eventually.ts";
import { next, numbered, take, valuesOf } from "../messages/steps.ts";
import type { Context } from "./context.ts";

const INVALID = { code: "INVALID_ARGUMENT" };

export function publishing(context: () => Context): void {
  const read = async (topic: string, format: string, ...flags: string[]): Promise<string[]> =>
    (await context().server.kcat(["-C", "-e", "-q", "-t", topic, "-f", `${format}\n`, ...flags])).trimEnd().split("\n");

  test("binary keys go to the same partitions as with librdkafka's murmur2 partitioner", async () => {
    const topic = context().client.topic("binary-keys", { partitions: 7 });
    // kcat reads lines, and cannot be given bytes that are not UTF-8. These keys still have bytes above 127.
    const keys = numbered(30).map((value, at) => `${value}${"é日\x01".repeat(at % 7)}`);
    const sent = await Promise.all(keys.map((key) => topic.publish("ours", { key: Buffer.from(key) })));
    const input = keys.map((key) => `${key}:theirs\n`).join("");
    await context().server.kcat(["-P", "-t", topic.name, "-K:", "-X", "partitioner=murmur2_random"], input);
    const expected = sent.map(({ offset }, at) => `${offset.split(":")[0]} ${keys[at]}`);
    assert.deepEqual((await read(topic.name, "%p %k")).sort(), [...expected, ...expected].sort());
  });

  test("keys that are equal only as text are handled concurrently, and an empty key differs from none", async () => {
    const topic = context().client.topic("distinct-keys", { partitions: 1 });
    const keys = [Uint8Array.of(200), Uint8Array.of(201), Uint8Array.of(), null];
    const reused = Uint8Array.of(200);
    const published = [reused, ...keys.slice(1)].map((key) => topic.publish("x", { key }));
    reused.fill(0);
    await Promise.all(published);
    await using consumer = topic.group(topic.name).consumer({ prefetch: 4 });
    for (const key of keys) assert.deepEqual((await next(consumer)).rawKey, key);
  });

  test("another program's key, headers and timestamp are unchanged in retries, dead letters and replays", async (t) => {
    await context().createTopic("foreign", {});
    const producer = new Producer(context().native);
    t.after(() => producer.close());
    const rawHeaders: KafkaMessage["rawHeaders"] = [
      ["id", Uint8Array.of(255, 0)],
      ["id", Uint8Array.of()],
      ["none", null],
    ];
    const expected = { rawKey: Uint8Array.of(0, 200), rawHeaders, publishedAt: Date.now() - 60_000, tombstone: false };
    const headers = new Map(
      rawHeaders.map(([name, value]) => [Buffer.from(name), (value && Buffer.from(value)) as Buffer]),
    );
    const record = { key: Buffer.from(expected.rawKey), headers, timestamp: BigInt(expected.publishedAt) };
    await producer.send({ messages: [{ topic: "foreign", value: Buffer.from("x"), ...record }] });
    const check = ({ rawKey, rawHeaders, publishedAt, tombstone }: typeof expected): void => {
      assert.deepEqual({ rawKey, rawHeaders, publishedAt, tombstone }, expected);
      rawKey.fill(1);
      rawHeaders[0]?.[1]?.fill(1);
    };
    const group = context().client.topic("foreign").group("foreign");
    await using consumer = group.consumer();
    for (const step of ["retry", "reject", "reject"]) {
      const message = await next(consumer);
      check(message);
      if (step === "retry") await message.retry();
      else {
        await message.reject("no");
        const [letter] = await Array.fromAsync(group.deadLetters.list());
        check(letter);
        await group.deadLetters.replay(letter.offset);
      }
    }
    check(await next(consumer));
  });

  test("a tombstone has a null value whatever the codec, and needs a key", async () => {
    const topic = context().client.topic("tombstones", { partitions: 1, codec: json() });
    await topic.publish(null, { key: "a" });
    await topic.tombstone("a", { headers: { why: "gone" } });
    await topic.raw().tombstone(Buffer.from("b"));
    assert.deepEqual(await read(topic.name, "%k [%h] %S"), ["a [] 4", "a [why=gone] -1", "b [] -1"]);
    await assert.rejects(topic.tombstone(undefined), { ...INVALID, message: /key/ });
    await assert.rejects(topic.raw().publish(null as never, { key: "a" }), { ...INVALID, message: /tombstone\(key\)/ });
  });

  for (const compression of ["gzip", "snappy", "lz4", "zstd"] as const) {
    test(`kcat reads batches compressed with ${compression}, and the size limit applies after compression`, async () => {
      const name = `publish-${compression}`;
      await context().createTopic(name, { "max.message.bytes": "100000" });
      const topic = context().client.topic(name, { compression });
      const values = [...numbered(50).map((value) => value.padEnd(1_000, "-")), "large".repeat(60_000), "x"];
      await topic.publishAll(values);
      const tooLarge = { ...INVALID, message: new RegExp(`after ${compression}\\), limit is 100000`) };
      await assert.rejects(topic.publish(randomBytes(100_000)), tooLarge);
      assert.deepEqual(await read(name, "%s"), values);
      assert.deepEqual(valuesOf(await take(topic.group(name), values.length)), values);
    });
  }

  test("a running client follows a size limit that is raised or lowered", async () => {
    await context().createTopic("resized", { "max.message.bytes": "1000" });
    const resize = (value: string): Promise<unknown> => {
      const configs = [{ name: "max.message.bytes", configOperation: 0 as const, value }];
      const resources = [{ resourceType: ConfigResourceTypes.TOPIC, resourceName: "resized", configs }];
      return context().admin.incrementalAlterConfigs({ resources });
    };
    const topic = context().client.topic("resized");
    const large = (): Promise<unknown> => topic.publish("x".repeat(5_000));
    await assert.rejects(large(), { ...INVALID, message: /limit is 1000/ });
    await resize("100000");
    await eventually("the raised limit applies", large, { withinMs: 30_000 });
    await resize("2000");
    const isRejected = async (): Promise<void> => {
      const results = await Promise.allSettled([topic.publish("before"), large(), topic.publish("after")]);
      assert.deepEqual(
        results.map(({ status }) => status),
        ["fulfilled", "rejected", "fulfilled"],
      );
      assert.match(String((results[1] as PromiseRejectedResult).reason), /5000 bytes.*limit is 2000/);
    };
    await eventually("the lowered limit applies", isRejected, { withinMs: 30_000 });
  });
}

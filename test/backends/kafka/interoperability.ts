/** Tests topics and consumer groups that other Kafka clients create, write or read. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { ConfigResourceTypes, Producer, stringSerializers } from "@platformatic/kafka";
import { json } from "../../../src/backends/kafka/index.ts";
import { derivedName } from "../../../src/backends/kafka/layout.ts";
import { becomes, LIMIT, numbered, take, valuesOf } from "../messages/steps.ts";
import type { Context } from "./context.ts";

export function interoperability(context: () => Context): void {
  const read = async (topic: string, format: string): Promise<string[]> =>
    (await context().server.kcat(["-C", "-e", "-q", "-t", topic, "-f", `${format}\n`])).trimEnd().split("\n");

  test("kcat and Quorate read each other's records, and Quorate chooses the same partitions as kcat's murmur2 partitioner", async () => {
    const { client, server } = context();
    const topic = client.topic("both-ways", { partitions: 6 });
    const keys = Array.from({ length: 40 }, (_, at) => `${"ké".repeat(at % 5)}${at}`);
    const sent = await Promise.all(keys.map((key) => topic.publish("ours", { key, headers: { trace: "ü" } })));
    const expected = sent.map(({ offset }, at) => `${offset} ${keys[at]} trace=ü ours`);
    assert.deepEqual((await read(topic.name, "%p:%o %k %h %s")).sort(), expected.sort());
    const input = keys.map((key) => `${key}:theirs\n`).join("");
    await server.kcat(["-P", "-t", topic.name, "-K:", "-H", "trace=ö", "-X", "partitioner=murmur2_random"], input);
    const messages = await take(topic.group(topic.name), 80);
    for (const [ours, theirs] of Map.groupBy(messages, ({ key }) => key).values()) {
      assert.deepEqual(
        [theirs?.value, theirs?.headers, theirs?.partition],
        ["theirs", { trace: "ö" }, ours?.partition],
      );
    }
  });

  test("compressed batches and tombstones are read from an existing topic", async () => {
    const { client, server } = context();
    await context().createTopic("compressed", {});
    const expected: [string, boolean][] = [];
    for (const codec of ["gzip", "snappy", "lz4", "zstd"]) {
      const value = codec.repeat(500);
      await server.kcat(["-P", "-t", "compressed", "-K:", "-Z", "-z", codec], `k:${value}\nk:\n`);
      expected.push([value, false], ["", true]);
    }
    const messages = await take(client.topic("compressed").group("compressed"), expected.length);
    assert.deepEqual(
      messages.map(({ value, tombstone }) => [value, tombstone]),
      expected,
    );
  });

  for (const codec of ["gzip", "snappy", "lz4", "zstd"]) {
    test(`a batch that the broker compressed with ${codec} can be read from an offset in its middle`, async () => {
      await context().createTopic(codec, { "compression.type": codec });
      const topic = context().client.topic(codec);
      const values = numbered(20).map((value) => value.padEnd(10_000));
      await topic.publishAll(values);
      assert.deepEqual(valuesOf(await take(topic.group(codec, { from: { offset: "0:5" } }), 15)), values.slice(5));
    });
  }

  test("aborted transactions are skipped, and committed offsets advance past transaction markers", async (t) => {
    await context().createTopic("txn", {});
    const producer = new Producer({
      ...context().native,
      serializers: stringSerializers,
      idempotent: true,
      transactionalId: "txn",
    });
    t.after(() => producer.close());
    for (const [value, end] of [
      ["a", "commit"],
      ["b", "abort"],
      ["c", "commit"],
      ["d", "abort"],
    ] as const) {
      const transaction = await producer.beginTransaction();
      await transaction.send({ messages: [{ topic: "txn", value }] });
      await transaction[end]();
    }
    const group = context().client.topic("txn").group("txn");
    const lag = async (): Promise<number> => (await group.lag()).messages;
    await becomes("the lag, with markers", lag, 8);
    const seen: string[] = [];
    await using _ = group.process(async ({ value }) => seen.push(value));
    await becomes("the lag", lag, 0);
    assert.deepEqual(seen, ["a", "c"]);
  });

  test("on a compacted topic, a record without a key does not fail other records", async () => {
    await context().createTopic("compact", { "cleanup.policy": "compact" });
    const topic = context().client.topic("compact");
    await Promise.all([
      topic.publish("first", { key: "a" }),
      assert.rejects(topic.publish("no key"), { code: "INVALID_ARGUMENT", message: /requires a key/ }),
      topic.publishAll(["old", "old", "new"], { key: "b" }),
    ]);
    assert.deepEqual(await read("compact", "%s"), ["first", "old", "old", "new"]);
  });

  test("kcat joins a Quorate consumer group and continues from its offsets; seek and drop fail while kcat is a member", async (t) => {
    const { client, server } = context();
    const topic = client.topic("mixed", { partitions: 2 });
    await topic.publish("ours");
    await using consumer = topic.group("mixed").consumer();
    for (const message of await consumer.receive(LIMIT)) await message.ack();
    const kcat = spawn("kcat", [
      "-b",
      server.address,
      "-q",
      "-u",
      "-X",
      "heartbeat.interval.ms=200",
      "-G",
      "mixed",
      "mixed",
    ]);
    t.after(() => kcat.kill("SIGKILL"));
    let printed = "";
    kcat.stdout.on("data", (chunk) => {
      printed += String(chunk);
    });
    await becomes("our share", () => consumer.partitions.length, 1);
    await consumer.close();
    await topic.publish("theirs");
    await becomes("kcat's output", () => printed, "theirs\n");
    await assert.rejects(topic.group("mixed").seek("earliest"), { code: "FAILED_PRECONDITION", message: /stop/ });
    await assert.rejects(topic.group("mixed").drop(), { code: "FAILED_PRECONDITION", message: /stop/ });
  });

  test("kcat's undecodable record becomes a dead letter that kcat reads", async () => {
    const group = context().client.topic("junk", { codec: json() }).group("junk");
    await group.create();
    await context().server.kcat(["-P", "-t", "junk", "-p", "0", "-K:", "-H", "a=b"], "k:{oops\nk:1\n");
    assert.deepEqual(valuesOf(await take(group, 1)), [1]);
    const letters = await read(derivedName("dead", "junk", "junk"), "%k %s %h");
    assert.match(letters.join("\n"), /^0:0 \{oops a=b,quorate-dead-letter=\{"reason":"the message cannot be read.*$/);
  });

  test("an existing topic's size limit applies to messages, not to their batch", async () => {
    await context().createTopic("small", { "max.message.bytes": "1000" });
    const topic = context().client.topic("small");
    await assert.rejects(topic.publish("x".repeat(1_000)), { code: "INVALID_ARGUMENT", message: /limit is 1000/ });
    assert.equal((await topic.publishAll(numbered(10).map((value) => value.padEnd(900)))).at(-1)?.offset, "0:9");
  });

  test("a new topic has no retention time limit and splits retainBytes among its partitions; a replicationFactor above the broker count fails", async () => {
    const { admin, client } = context();
    await client.topic("settings", { retainBytes: 8_000 }).publish("x");
    const configurationKeys = ["retention.ms", "retention.bytes"];
    const resources = [{ resourceType: ConfigResourceTypes.TOPIC, resourceName: "settings", configurationKeys }];
    const [described] = await admin.describeConfigs({ resources });
    assert.deepEqual(described?.configs.map(({ name, value }) => `${name}=${value}`).sort(), [
      "retention.bytes=1000",
      "retention.ms=-1",
    ]);
    await assert.rejects(client.topic("replicated", { replicationFactor: 3 }).publish("x"), {
      code: "FAILED_PRECONDITION",
      message: /replicationFactor/,
    });
  });
}

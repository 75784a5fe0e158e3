/** Tests topics and groups that an operator or another client creates, changes and deletes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Admin } from "@platformatic/kafka";
import { connect } from "../../../src/backends/kafka/index.ts";
import { derivedName } from "../../../src/backends/kafka/layout.ts";
import { eventually } from "../../support/eventually.ts";
import { becomes, HOUR_MS, LIMIT, latch, next, numbered, take, valuesOf } from "../messages/steps.ts";
import { type Context, LONG_TIMEOUTS } from "./context.ts";
import { ProtocolProxy } from "./protocol-proxy.ts";
import { warned, warnings } from "./warnings.ts";

export function operating(context: () => Context): void {
  const exists = async (name: string): Promise<boolean> => (await context().admin.listTopics()).includes(name);
  const remove = async (name: string): Promise<void> => {
    await context().admin.deleteTopics({ topics: [name] });
    await becomes("the topic exists", () => exists(name), false);
  };
  const grow = async (name: string, count: number): Promise<void> => {
    // One client would merge concurrent calls of createPartitions, even for different topics.
    const admin = new Admin(context().native);
    try {
      await admin.createPartitions({ topics: [{ name, count, assignments: null }] });
    } finally {
      await admin.close();
    }
    const query = ["-Q", "-m", "5", "-t", `${name}:${count - 1}:-1`];
    await eventually("the new partition has a leader", () => context().server.kcat(query), { withinMs: 20_000 });
  };
  const write = (name: string, partition: number, values: readonly string[]): Promise<string> =>
    context().server.kcat(["-P", "-t", name, "-p", String(partition)], `${values.join("\n")}\n`);

  for (const from of ["earliest", "latest"] as const) {
    test(`a running group from the ${from} position reads all of a recreated topic that has grown past its offsets`, async () => {
      const name = `replaced-${from}`;
      await context().createTopic(name, {});
      const topic = context().client.topic(name);
      const group = topic.group(name, { from });
      await group.create();
      using gate = latch();
      const seen: string[] = [];
      await using _ = group.process(async ({ value }) => {
        seen.push(value);
        if (value === "last") await gate.opened;
      });
      await topic.publishAll([...numbered(20, "old"), "last"]);
      await becomes("the old messages", () => seen.length, 21);
      await remove(name);
      await context().createTopic(name, {});
      await write(name, 0, numbered(100, "new"));
      gate.open();
      await becomes("the new messages", () => seen.slice(21), numbered(100, "new"));
      await warned(new RegExp(`^QUORATE_KAFKA_TOPIC_REPLACED: the topic ${name} was deleted`));
    });
  }

  test("a consumer that missed the recreation of its topic receives the new messages once and in order", async () => {
    await context().createTopic("unnoticed", {});
    using proxy = await ProtocolProxy.start(context().server.port);
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const seen: string[] = [];
    await using _ = client
      .topic("unnoticed")
      .group("unnoticed")
      .process(async ({ value }) => seen.push(value));
    await write("unnoticed", 0, numbered(20, "old"));
    await becomes("the old messages", () => seen.length, 20);
    proxy.delayMs = 3_000;
    await remove("unnoticed");
    await context().createTopic("unnoticed", {});
    await write("unnoticed", 0, numbered(100, "new"));
    proxy.delayMs = 0;
    await becomes("the new messages", () => seen.slice(20), numbered(100, "new"));
    assert.ok(proxy.requests.includes("Fetch 13"));
  });

  test("a dead letter of a recreated topic does not replace an earlier one with the same offset", async () => {
    const group = context().client.topic("reused").group("reused");
    for (const value of ["old", "new"]) {
      if (value === "new") await remove("reused");
      await context().createTopic("reused", {});
      await write("reused", 0, [value]);
      await using consumer = group.consumer();
      await (await next(consumer)).reject("unwanted");
    }
    const letters = await Array.fromAsync(group.deadLetters.list());
    assert.deepEqual(valuesOf(letters), ["old", "new"]);
    const read = ["-C", "-e", "-q", "-t", derivedName("dead", "reused", "reused"), "-f", "%k "];
    assert.match(await context().server.kcat(read), /^0:0 0:0\/\d+\s*$/);
    assert.deepEqual([await group.deadLetters.drop("0:0"), await group.deadLetters.drop("0:0")], [true, false]);
    assert.equal(await group.deadLetters.replay(letters[0].offset), true);
    assert.deepEqual(valuesOf(await take(group, 1)), ["old"]);
    assert.equal((await group.lag()).dead, 0);
  });

  test("a group keeps its offsets when an upgrade gives its topic an ID", async () => {
    const topic = context().client.topic("upgraded", { partitions: 1 });
    await topic.publish("before");
    using proxy = Object.assign(await ProtocolProxy.start(context().server.port), { ranges: { Metadata: [0, 9] } });
    await using old = await connect(proxy.url, LONG_TIMEOUTS);
    await take(old.topic("upgraded").group("upgraded"), 1);
    await topic.publish("after");
    assert.deepEqual(valuesOf(await take(topic.group("upgraded"), 1)), ["after"]);
  });

  test("a member keeps its message when its connections die silently", async () => {
    using proxy = await ProtocolProxy.start(context().server.port);
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const topic = client.topic("silenced", { partitions: 1 });
    await topic.publish("x");
    await using consumer = topic.group("silenced").consumer();
    const message = await next(consumer);
    proxy.silence();
    const heartbeats = (): number => proxy.requests.filter((request) => request.startsWith("Heartbeat")).length;
    const before = heartbeats();
    await becomes("heartbeats continue", () => heartbeats() > before + 3, true);
    await message.ack();
  });

  test("neither a consumer nor a producer recreates an operator's topic, and both resume when it returns", async () => {
    await context().createTopic("theirs", {});
    const topic = context().client.topic("theirs", { partitions: 1 });
    await using consumer = topic.group("theirs").consumer();
    await topic.publish("before");
    await (await next(consumer)).ack();
    await remove("theirs");
    await warned(/TOPIC_REPLACED: the topic theirs /);
    for (const handle of [topic, context().client.topic("theirs")]) {
      await assert.rejects(handle.publish("x"), { code: "NOT_FOUND", message: /theirs was deleted/ });
    }
    assert.equal(await exists("theirs"), false);
    await context().admin.createTopics({ topics: ["theirs"], partitions: 2, replicas: 1 });
    await eventually("the topic is back", () => topic.publish("after"), { withinMs: 20_000 });
    assert.equal((await next(consumer)).value, "after");
    await warned(/TOPIC_SETTINGS: the topic theirs has 2 partitions, not 1/);
  });

  test("a client recreates its own topic with the original settings", async () => {
    await context().client.topic("ours", { partitions: 2 }).publish("x");
    await remove("ours");
    const topic = context().client.topic("ours");
    await topic.publish("y");
    const { messages, partitions } = await topic.group("ours").lag();
    assert.deepEqual([messages, partitions.length], [1, 2]);
  });

  test("with create: false a missing topic is NOT_FOUND, and a topic's option overrides the client's", async () => {
    await using client = await connect(context().server.url, { ...LONG_TIMEOUTS, create: false });
    const missing = { code: "NOT_FOUND", message: /the topic never does not exist.*create is false/ };
    const calls = [client.topic("never"), context().client.topic("never", { create: false })].flatMap((topic) => {
      const group = topic.group("never");
      const reads = [group.consumer().receive(LIMIT), group.process(async () => undefined).ended, group.lag()];
      return [topic.publish("x"), topic.raw().publish(Buffer.of(1)), group.create(), group.seek("latest"), ...reads];
    });
    await Promise.all(calls.map((call) => assert.rejects(call, missing)));
    assert.equal(await exists("never"), false);
    assert.equal((await client.topic("wanted", { create: true, partitions: 1 }).publish("x")).offset, "0:0");
    assert.throws(() => client.topic("never", { create: "no" as never }), { code: "INVALID_ARGUMENT" });
  });

  test("with create: false, dropping a group purges its dead letters and keeps their topic", async () => {
    const topic = context().client.topic("kept", { partitions: 1 });
    await topic.publish("x");
    await using consumer = topic.group("kept").consumer();
    await (await next(consumer)).reject("unwanted");
    await consumer.close();
    const group = context().client.topic("kept", { create: false }).group("kept");
    await group.drop();
    assert.deepEqual(await group.lag(), { messages: 1, partitions: [1], dead: 0 });
    assert.equal(await exists(derivedName("dead", "kept", "kept")), true);
  });

  test("retention or replication that differs from an existing topic's gives a warning", async () => {
    await context().createTopic("differs", { "retention.ms": String(HOUR_MS), "retention.bytes": "1000000" });
    const { client } = context();
    await client.topic("differs").publish("x");
    await client.topic("differs", { retainMs: HOUR_MS, retainBytes: 1e6, replicationFactor: 1 }).publish("x");
    await client.topic("differs", { retainMs: Infinity, replicationFactor: 3 }).publish("x");
    await warned(/SETTINGS: the topic differs has 1 replicas, not 3; retention.ms=3600000, not retention.ms=-1/);
    assert.equal(warnings(/the topic differs /).length, 1);
  });

  test("a group that another client began at the end skips history, but not what arrived during the handover", async () => {
    await context().createTopic("handover", {});
    await grow("handover", 3);
    for (const partition of [0, 1, 2]) await write("handover", partition, ["history"]);
    await write("handover", 0, ["processed"]);
    const topics = [{ name: "handover", partitionOffsets: [{ partition: 0, offset: 2n }] }];
    await context().admin.alterConsumerGroupOffsets({ groupId: "handover", topics });
    await write("handover", 1, ["meanwhile"]);
    const group = context().client.topic("handover").group("handover", { from: "latest" });
    assert.deepEqual((await group.lag()).partitions, [0, 1, 0]);
    await using consumer = group.consumer();
    assert.equal((await next(consumer)).value, "meanwhile");
    await write("handover", 2, ["live"]);
    assert.equal((await next(consumer)).value, "live");
  });

  test("a group from the latest position reads all of a partition that was added while it was stopped", async () => {
    await context().createTopic("added", {});
    const group = context().client.topic("added").group("added", { from: "latest" });
    await group.create();
    await grow("added", 2);
    await write("added", 1, ["early"]);
    await write("added", 0, ["late"]);
    await group.seek({ offset: "0:1" });
    assert.deepEqual(valuesOf(await take(group, 1)), ["early"]);
  });
}

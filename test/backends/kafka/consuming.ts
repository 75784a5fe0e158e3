/** Tests commits, rebalances and retention. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { becomes, LIMIT, next, numbered, take, valuesOf } from "../messages/steps.ts";
import type { Context } from "./context.ts";

export function consuming(context: () => Context): void {
  test("the committed offset never passes an unfinished message", async () => {
    const topic = context().client.topic("prefix", { partitions: 1 });
    const group = topic.group("prefix");
    await topic.publishAll(numbered(3));
    await using consumer = group.consumer();
    const [a, b, c] = [await next(consumer), await next(consumer), await next(consumer)];
    for (const [message, lag] of [
      [c, 3],
      [a, 2],
      [b, 0],
    ] as const) {
      await message.ack();
      assert.equal((await group.lag()).messages, lag);
    }
  });

  test("a backlog of 500 messages with one key does not block a message with another key", async () => {
    const topic = context().client.topic("hot", { partitions: 1 });
    await topic.publishAll(numbered(500), { key: "hot" });
    await topic.publish("x", { key: "cold" });
    await using consumer = topic.group("hot").consumer();
    assert.deepEqual([(await next(consumer)).key, (await next(consumer)).key], ["hot", "cold"]);
  });

  test("a rebalance aborts the signal of an unacknowledged message before the message is redelivered", async () => {
    const topic = context().client.topic("rebalance", { partitions: 1 });
    await topic.publish("slow");
    await using first = topic.group("rebalance").consumer();
    const held = await next(first);
    const { signal } = held;
    await using second = topic.group("rebalance").consumer();
    const [again] = await Promise.race([first.receive(LIMIT), second.receive(LIMIT)]);
    assert.deepEqual([again?.offset, signal.aborted], [held.offset, true]);
    await assert.rejects(held.ack(), { code: "FENCED", message: /rebalancing/ });
  });

  test("messages that were deleted before the group read them are reported as MESSAGES_LOST, and the group continues", async () => {
    const topic = context().client.topic("lost", { partitions: 1 });
    await topic.group("lost").create();
    await topic.publishAll(["a", "b", "c"]);
    await context().admin.deleteRecords({ topics: [{ name: "lost", partitions: [{ partition: 0, offset: 2n }] }] });
    await using consumer = topic.group("lost").consumer();
    await assert.rejects(consumer.receive(LIMIT), { code: "MESSAGES_LOST", message: /up to 2 messages/ });
    assert.equal((await next(consumer)).value, "c");
  });

  test("a running consumer is assigned a partition that is added to its topic", async () => {
    await context().createTopic("grow", {});
    await using consumer = context().client.topic("grow").group("grow").consumer();
    await assert.rejects(consumer.receive({ timeoutMs: 1 }), { code: "TIMEOUT" });
    await becomes("the partitions", () => consumer.partitions, [0]);
    await context().admin.createPartitions({ topics: [{ name: "grow", count: 2, assignments: null }] });
    await becomes("the partitions", () => consumer.partitions, [0, 1]);
  });

  test("a consumer group that is active on one topic can be created and dropped on another topic", async () => {
    const [one, other] = [context().client.topic("one"), context().client.topic("other")];
    const seen = new Set<string>();
    await using _ = one.group("shared").process(async ({ value }) => seen.add(value));
    await Promise.all([one.publish("a"), other.publish("old")]);
    await becomes("the values", () => [...seen], ["a"]);
    const late = other.group("shared", { from: "latest" });
    await late.create();
    await Promise.all([one.publish("b"), other.publish("new")]);
    assert.deepEqual(valuesOf(await take(late, 1)), ["new"]);
    await eventually("the group has rebalanced", () => late.drop(), { withinMs: 20_000 });
    assert.equal((await late.lag()).messages, 2);
    await becomes("the values", () => [...seen], ["a", "b"]);
  });

  test("batches larger than a partition's fetch size arrive from every partition", async () => {
    const topic = context().client.topic("large", { partitions: 4 });
    await topic.publishAll(numbered(12).map((value) => value.padEnd(900_000)));
    assert.equal(new Set(valuesOf(await take(topic.group("large"), 12))).size, 12);
  });
}

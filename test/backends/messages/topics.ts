/** Tests of features that only topics have: consumer groups, partitions and positions. */
import assert from "node:assert/strict";
import type { MessageSuite } from "./context.ts";
import { becomes, HOUR_MS, INVALID, LIMIT, next, numbered, take, valuesOf } from "./steps.ts";

export function topics(suite: MessageSuite): void {
  suite.test(
    "each consumer group has its own position and dead letters, and dropping the group deletes both",
    async (name) => {
      const topic = suite.client.topic(name, { partitions: 1 });
      const [billing, search] = [topic.group("billing"), topic.group("search / 日本語")];
      const { offset } = await topic.raw().publish(Buffer.from("paid"), { ...LIMIT, key: "k" });
      await using consumer = billing.consumer();
      await (await next(consumer)).reject("unwanted");
      assert.deepEqual(await search.lag(LIMIT), { messages: 1, partitions: [1], dead: 0 });
      assert.deepEqual(valuesOf(await take(search, 1)), ["paid"]);
      assert.deepEqual(await Array.fromAsync(billing.deadLetters.list(LIMIT), ({ key }) => key), ["k"]);
      assert.equal(await billing.deadLetters.replay(offset), true);
      const replayed = await next(consumer);
      assert.deepEqual([replayed.value, replayed.key], ["paid", "k"]);
      await replayed.reject("still unwanted");
      await consumer.close();
      assert.deepEqual(await search.lag(LIMIT), { messages: 0, partitions: [0], dead: 0 });
      await billing.drop(LIMIT);
      await becomes("the lag", () => topic.group("billing").lag(LIMIT), { messages: 1, partitions: [1], dead: 0 });
    },
  );

  suite.test(
    "messages with the same key go to one partition, and lag() reports a count for each partition",
    async (name) => {
      const topic = suite.client.topic(name);
      const group = topic.group(name);
      for (const value of numbered(5)) await topic.publish(value, { ...LIMIT, key: "customer-7" });
      const lag = await group.lag(LIMIT);
      assert.deepEqual([lag.messages, lag.partitions.length], [5, 8]);
      for (const { key, partition } of await take(group, 5))
        assert.deepEqual([key, lag.partitions[partition]], ["customer-7", 5]);
      await using other = await suite.connect();
      await assert.rejects(other.topic(name, { partitions: 3 }).publish("x", LIMIT), { code: "MISMATCH" });
    },
  );

  suite.test("the `from` option applies only when the group is created", async (name) => {
    const topic = suite.client.topic(name, { partitions: 1 });
    await topic.publish("old", LIMIT);
    await topic.group("late", { from: "latest" }).create(LIMIT);
    await topic.publish("new", LIMIT);
    const [message] = await take(topic.group("late", { from: "latest" }), 1);
    assert.deepEqual([message?.value, message?.key], ["new", null]);
  });

  suite.test("seek() accepts the earliest position, the latest position, an offset and a time", async (name) => {
    const topic = suite.client.topic(name, { partitions: 1 });
    const group = topic.group(name);
    await topic.publish("a", LIMIT);
    const [first] = await take(group, 1);
    assert.ok(first);
    const time = first.publishedAt + 1;
    await becomes("the clock advances", () => Date.now() > time + 10, true);
    await topic.publish("b", LIMIT);
    const { offset } = await topic.publish("c", LIMIT);
    const positions = [
      ["latest", 0],
      ["earliest", 3],
      [{ time: new Date(time + HOUR_MS) }, 0],
      [{ offset }, 1],
      [{ time }, 2],
    ] as const;
    for (const [position, lag] of positions) {
      await group.seek(position, LIMIT);
      assert.equal((await group.lag(LIMIT)).messages, lag, JSON.stringify(position));
    }
    await assert.rejects(group.seek({ offset: "nonsense" }, LIMIT), INVALID);
    assert.deepEqual(valuesOf(await take(group, 2)).sort(), ["b", "c"]);
  });

  suite.test(
    "seek() repositions a running group member, or fails with an error that asks the caller to stop the member first",
    async (name) => {
      const topic = suite.client.topic(name, { partitions: 1 });
      const group = topic.group(name);
      await topic.publish("again", LIMIT);
      await using consumer = group.consumer();
      await (await next(consumer)).ack();
      if (!topic.capabilities.liveSeek)
        return await assert.rejects(group.seek("earliest", LIMIT), { message: /stop|close|drain/i });
      await group.seek("earliest", LIMIT);
      assert.equal((await next(consumer)).value, "again");
    },
  );

  suite.test(
    "group members share the partitions, and take over the partitions of a member that leaves",
    async (name) => {
      const partitions = 24;
      const topic = suite.client.topic(name, { partitions });
      await using other = await suite.connect();
      await using a = topic.group(name).consumer();
      await using b = other.topic(name, { partitions }).group(name).consumer();
      for (const member of [a, b]) await assert.rejects(member.receive({ timeoutMs: 50 }), { code: "TIMEOUT" });
      const all = Array.from({ length: partitions }, (_, index) => index);
      const shares = (): object => ({
        active: [a, b].map((member) => member.partitions.length > 0),
        owned: [...a.partitions, ...b.partitions].sort((x, y) => x - y),
      });
      await becomes("the shares", shares, { active: [true, true], owned: all });
      await b.close();
      await becomes("the shares", shares, { active: [true, false], owned: all });
      for (const key of numbered(8)) {
        await topic.publish(key, { ...LIMIT, key });
        const message = await next(a);
        assert.equal(message.value, key);
        await message.ack();
      }
    },
  );
}

import assert from "node:assert/strict";
import type { KafkaConnection } from "../../../src/backends/kafka/index.ts";
import { becomes, next, take, valuesOf } from "../messages/steps.ts";

/** Sends every kind of request that the client has, except those of `drop()`, and checks the results. */
export async function tour(client: KafkaConnection, name: string): Promise<void> {
  const topic = client.topic(name, { partitions: 1, compression: "gzip" });
  const values = ["a", "b"].map((value) => value.repeat(500));
  await topic.publishAll(values, { key: Uint8Array.of(255), headers: { from: "tour" } });
  await assert.rejects(client.topic(name).publish("x".repeat(2_000_000)), { code: "INVALID_ARGUMENT" });
  const group = topic.group(name);
  {
    await using consumer = group.consumer();
    const first = await next(consumer);
    assert.deepEqual([first.value, first.headers], [values[0], { from: "tour" }]);
    await first.ack();
    await (await next(consumer)).reject("no");
  }
  await becomes("the lag", () => group.lag(), { messages: 0, partitions: [0], dead: 1 });
  await group.seek("earliest");
  assert.deepEqual(valuesOf(await take(group, 2)), values);
}

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/backends/kafka/index.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { becomes, next, numbered, take, valuesOf } from "../messages/steps.ts";
import { type Context, LONG_TIMEOUTS } from "./context.ts";

export function networkFaults(context: () => Context): void {
  const startProxy = (): Promise<FaultProxy> => FaultProxy.start(context().ports.proxied, context().ports.proxy);

  test("a batch whose response is lost is stored once, in order", async () => {
    using proxy = await startProxy();
    await using client = await connect(`kafka://127.0.0.1:${proxy.port}`, LONG_TIMEOUTS);
    const topic = client.topic("idempotent", { partitions: 1 });
    await topic.publish("first");
    for (const round of [0, 1, 2]) {
      proxy.loseResponse();
      const sent = await Promise.all(numbered(10).map((value) => topic.publish(value)));
      assert.deepEqual(
        sent,
        sent.map((_, at) => ({ offset: `0:${1 + 10 * round + at}` })),
      );
    }
    assert.deepEqual([proxy.lostResponses, (await topic.group("idempotent").lag()).messages], [3, 31]);
  });

  test("an aborted publish that is in flight is OUTCOME_UNKNOWN, and one that times out while queued is never stored", async () => {
    using proxy = await startProxy();
    await using client = await connect(`kafka://127.0.0.1:${proxy.port}`, LONG_TIMEOUTS);
    const topic = client.topic("cancel", { partitions: 1 });
    const group = context().client.topic("cancel", { partitions: 1 }).group("cancel");
    const controller = new AbortController();
    proxy.freezeAfter("in flight");
    const sent = topic.publish("in flight", { signal: controller.signal });
    await becomes("the lag", async () => (await group.lag()).messages, 1);
    await assert.rejects(topic.publish("queued", { timeoutMs: 50 }), { code: "TIMEOUT" });
    controller.abort();
    await assert.rejects(sent, { code: "OUTCOME_UNKNOWN" });
    proxy.heal();
    await topic.publish("later");
    assert.deepEqual(valuesOf(await take(group, 2)), ["in flight", "later"]);
  });

  test("a consumer that is cut off from the broker has its message's signal aborted before another consumer receives the message", async () => {
    using proxy = await startProxy();
    const topic = context().client.topic("cut-off", { partitions: 1 });
    await topic.publish("x");
    await using client = await connect(`kafka://127.0.0.1:${proxy.port}`, { ...LONG_TIMEOUTS, sessionTtlMs: 6_000 });
    const { signal } = await next(client.topic("cut-off").group("cut-off").consumer());
    proxy.freeze();
    await using other = topic.group("cut-off").consumer();
    assert.deepEqual([(await next(other)).value, signal.aborted], ["x", true]);
    await other[Symbol.asyncDispose]();
    proxy.heal();
  });
}

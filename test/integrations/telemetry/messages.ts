/**
 * Tests the tracing of sent and processed messages on any backend. Each test needs an empty queue or topic named
 * "traced".
 */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { SpanStatusCode, trace } from "@opentelemetry/api";
import type { MessageProcessor, MessageQueue, MessageTopic, QueueMessage } from "../../../src/work/api/interfaces.ts";
import { assertChildren, registerSdk, type Sdk } from "./sdk.ts";

type Message = Pick<QueueMessage<string>, "value" | "attempt" | "headers">;

const OPTIONS = { headers: Object.freeze({ own: "kept" }) };

export async function queueTelemetryTest(t: TestContext, queue: MessageQueue<string>, system: string): Promise<void> {
  const sdk = registerSdk(t);
  const { messageId } = await queue.send("fails once", OPTIONS);
  await queue.sendAll(["a", "b"], OPTIONS);
  await assertTraces(sdk, queue, "send", messageId, system);
}

export async function topicTelemetryTest(t: TestContext, topic: MessageTopic<string>, system: string): Promise<void> {
  const sdk = registerSdk(t);
  const { offset } = await topic.publish("fails once", OPTIONS);
  await topic.publishAll(["a", "b"], OPTIONS);
  await assertTraces(sdk, topic.group("tracers"), "publish", offset, system);
  assert.equal(sdk.spans("process traced")[0]?.attributes["messaging.consumer.group.name"], "tracers");
}

async function assertTraces(
  sdk: Sdk,
  source: { process(handle: (message: Message) => Promise<void>): MessageProcessor },
  operation: string,
  id: string,
  system: string,
): Promise<void> {
  const { promise: handled, resolve } = Promise.withResolvers<void>();
  const seen: unknown[] = [];
  const processor = source.process(async ({ value, attempt, headers: { own } }) => {
    if (seen.push([own, trace.getActiveSpan()?.spanContext().spanId]) === 4) resolve();
    if (value === "fails once" && attempt === 1) throw new Error("once");
  });
  await handled;
  await processor.drain();

  const [single, batch, ...others] = sdk.spans(`${operation} traced`);
  assert.ok(single && batch && others.length === 0);
  assert.equal(batch.attributes["messaging.batch.message_count"], 2);
  assert.equal(single.attributes["messaging.system"], system);
  const spans = sdk.spans("process traced");
  assert.deepEqual(
    seen,
    spans.map((span) => ["kept", span.spanContext().spanId]),
  );
  const attempts = spans.filter(({ attributes }) => attributes["messaging.message.id"] === id);
  assert.deepEqual(
    attempts.map(({ status }) => status.code),
    [SpanStatusCode.ERROR, SpanStatusCode.UNSET],
  );
  assertChildren(single, attempts, 2);
  assertChildren(
    batch,
    spans.filter((span) => !attempts.includes(span)),
    2,
  );
}

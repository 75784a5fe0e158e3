import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { json, relay } from "../../../src/backends/rabbitmq/index.ts";
import { start } from "../../../src/index.ts";
import { nativeChannel, next, open, PASSWORD, type Setup } from "./setup.ts";

export function exchangeTests(setup: () => Setup): void {
  async function bound(t, name: string) {
    const native = await nativeChannel(t, setup().server.url);
    await native.assertExchange(name, "topic");
    await native.assertQueue(name);
    await native.bindQueue(name, name, "order.*");
    const client = await open(t, setup().server.url);
    return { client, consumer: client.queue(name, { create: false }).consumer() };
  }

  test("publishes to an exchange, and reports what it cannot route", async (t) => {
    const { client, consumer } = await bound(t, "events");
    const events = client.exchange("events", { codec: json() });
    const [sent, unroutable] = await Promise.allSettled([
      events.publish({ id: 1 }, { routingKey: "order.paid", headers: { a: "b" } }),
      events.publishAll([1, 2], { routingKey: "user.new" }),
    ]);
    assert.match(`${unroutable.reason.code} ${unroutable.reason.message}`, /^NOT_FOUND .*"user.new" to no queue/);
    const { value, exchange, routingKey, headers, messageId } = await next(consumer);
    assert.deepEqual(
      [value, exchange, routingKey, headers, messageId],
      ['{"id":1}', "events", "order.paid", { a: "b" }, sent.value.messageId],
    );
    await assert.rejects(client.exchange("absent").publish("x"), { code: "NOT_FOUND", message: /does not exist/ });
    await assert.rejects(events.publish(1, { routingKey: "ü".repeat(128) }), /routingKey.*255 bytes/);
    await assert.rejects(events.publish(1, { delayMs: 1 }), /cannot delay/);
    const worker = await open(t, setup().server.url, { username: "worker", password: PASSWORD });
    await assert.rejects(worker.exchange("events").publish("x"), { code: "PERMISSION_DENIED" });
  });

  test("relays a queue to an exchange", async (t) => {
    const { client, consumer } = await bound(t, "relayed-events");
    await using dir = await mkdtempDisposable(join(tmpdir(), "quorate-relay-"));
    await using q = await start({ dataDir: dir.path, sessionTtlMs: 120_000 });
    await q.queue("outbox").send("x");
    const target = client.exchange("relayed-events", { routingKey: "order.new" });
    await relay(q.queue("outbox"), target, { untilEmpty: true }).ended;
    const { value, routingKey } = await next(consumer);
    assert.deepEqual([value, routingKey], ["x", "order.new"]);
  });
}

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { type Batch, single } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { Publisher } from "./publisher.ts";

test("at twice the capacity, sends complete in order, and a retry's copy does not wait for them", async () => {
  const world = new MemoryWorld();
  const { clock } = world.client().store;
  const published: number[] = [];
  let freeAt = 0;
  // Confirms 40 messages per second.
  const channel = Object.assign(new EventEmitter(), {
    publish(_exchange: string, _key: string, body: Buffer, _properties: object, confirm: () => void): void {
      published.push(Number(body.toString()));
      freeAt = Math.max(freeAt, clock.now()) + 25;
      clock.after(freeAt - clock.now(), confirm);
    },
  });
  const broker = {
    clock,
    progress: new ProgressMonitor(clock, "RabbitMQ"),
    requestTimeoutMs: 600_000,
    context: () => new OperationContext(clock),
    request: (_description: string, _ctx: unknown, attempt: () => Promise<void>) => attempt(),
    connection: async () => ({ isOpen: true, blocked: null, users: 0, confirmChannel: async () => channel }),
  };
  const publisher = new Publisher(broker as unknown as Broker, "a queue", {
    has: () => true,
    ensure: async () => undefined,
    invalidate: () => false,
    unroutable: () => assert.fail("every message is routed"),
  });
  const message = (index: number): Batch =>
    single({ exchange: "", routingKey: "a", levels: 0 }, Buffer.from(`${index}`), {});

  const sends: Promise<boolean>[] = [];
  for (let index = 0; index < 800; index++) {
    const ctx = new OperationContext(clock, index % 10 === 0 ? {} : { timeoutMs: 2_000 });
    const failed = (error: unknown): boolean => {
      assert.ok(hasCode(error, published.includes(index) ? "OUTCOME_UNKNOWN" : "TIMEOUT"));
      return false;
    };
    sends.push(publisher.offer(message(index), ctx).then(() => true, failed));
    await world.advance(12.5);
  }
  const copy = publisher.publish(message(-1), new OperationContext(clock));
  assert.equal(published.pop(), -1);
  await world.runUntil(copy);

  const outcomes = await world.runUntil(Promise.all(sends));
  assert.ok(outcomes.slice(400).filter(Boolean).length >= 0.7 * 200);
  assert.ok(outcomes.every((isConfirmed, index) => isConfirmed || index % 10 !== 0));
  assert.deepEqual(
    published,
    published.toSorted((a, b) => a - b),
  );
});

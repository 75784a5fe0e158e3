import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { json } from "../../../src/backends/rabbitmq/index.ts";
import { fromPip } from "../../support/install.ts";
import { missing } from "../../support/programs.ts";
import { hasLength, next, open, type Setup } from "./setup.ts";

const PIKA = fromPip("pika", ["pika==1.5.2"]);

export function pikaTests(setup: () => Setup): void {
  const skip = missing(PIKA);
  const pika = async (queue: string, action: string): Promise<string> => {
    const args = [join(import.meta.dirname, "pika-client.py"), setup().server.url, queue, action];
    return (await promisify(execFile)(join(PIKA.directory, "bin/python"), args, { timeout: 120_000 })).stdout;
  };

  test("pika reads a message sent by Quorate, and rejecting it in pika creates a dead letter", { skip }, async (t) => {
    const queue = (await open(t, setup().server.url)).queue("to-pika", { codec: json() });
    const { messageId } = await queue.send({ name: "ü" }, { headers: { trace: "t1" }, delayMs: 1 });
    const { body, headers, message_id, delivery_mode } = JSON.parse(await pika("to-pika", "reject"));
    assert.deepEqual([body, headers.trace, message_id, delivery_mode], ['{"name":"ü"}', "t1", messageId, 2]);
    await hasLength(queue, { dead: 1 });
    const [letter] = await Array.fromAsync(queue.deadLetters.list());
    assert.equal(letter?.reason, "dead-lettered by RabbitMQ: rejected");
    assert.equal(await queue.deadLetters.replay(messageId), true);
    assert.deepEqual((await next(queue.consumer())).headers, { trace: "t1" });
  });

  test("Quorate consumes from a queue declared by pika, and a retry keeps the message's AMQP properties", {
    skip,
  }, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    await pika("from-pika", "publish");
    const queue = (await open(t, setup().server.url)).queue("from-pika", { codec: json() });
    const consumer = queue.consumer();
    const message = await next(consumer);
    assert.deepEqual([message.value, message.messageId, message.sentAt], [{ id: 1 }, "m1", 1_700_000_000_000]);
    assert.deepEqual(message.headers, { text: "ü", count: "3", table: '{"a":[1,true]}' });
    await hasLength(queue, { dead: 2 });
    await consumer.close();
    await message.retry();
    const { headers, correlation_id } = JSON.parse(await pika("from-pika", "reject"));
    assert.deepEqual([headers.count, headers.table, correlation_id], [3, { a: [1, true] }, "c1"]);
    for await (const { messageId } of queue.deadLetters.list())
      assert.equal(await queue.deadLetters.drop(messageId), true);
    await hasLength(queue, {});
  });
}

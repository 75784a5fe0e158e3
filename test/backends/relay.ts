/** Tests `relay` from an embedded member to a real broker. Each broker's test file runs this against its server. */
import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  bytes,
  json,
  type MessageConsumer,
  type QueueProvider,
  type ReceivedMessage,
  relay,
  start,
  type TopicProvider,
} from "../../src/index.ts";

const KEYS = ["a", "b", "ключ"];
/** Message bodies that are neither valid JSON nor valid UTF-8. */
const BODIES = Array.from({ length: 10 }, (_, n) => Uint8Array.of(255, n));
const TOTAL = KEYS.length * BODIES.length;
const headers = { trace: "é" };
const sessionTtlMs = 120_000;

async function assertArrived<Message extends ReceivedMessage<Uint8Array>>(
  consumer: MessageConsumer<Message>,
  keyOf: (message: Message) => unknown,
): Promise<void> {
  const seen: Message[] = [];
  for await (const message of consumer) {
    await message.ack();
    assert.partialDeepStrictEqual(message.headers, headers);
    if (seen.push(message) === TOTAL) break;
  }
  for (const key of KEYS)
    assert.deepEqual(
      seen.filter((one) => keyOf(one) === key).map(({ value }) => value),
      BODIES,
    );
}

export async function relayQueueTest(broker: QueueProvider): Promise<void> {
  await using dir = await mkdtempDisposable(join(tmpdir(), "quorate-relay-"));
  await using q = await start({ dataDir: dir.path, sessionTtlMs });
  const from = q.queue("backlog", { codec: bytes });
  for (const key of KEYS) await from.sendAll(BODIES, { key, headers });
  await from.send(Uint8Array.of(1), { delayMs: 3_600_000 });
  const to = broker.queue("relayed", { codec: json() });
  const run = relay(from, to, { untilEmpty: true });
  await run.ended;
  assert.deepEqual([run.moved, run.rejected], [TOTAL + 1, 0]);
  await using consumer = to.raw().consumer();
  await assertArrived(consumer, (message) => message.headers["relay-key"]);
  assert.equal((await to.length()).delayed, 1);
}

export async function relayTopicTest(broker: TopicProvider): Promise<void> {
  await using dir = await mkdtempDisposable(join(tmpdir(), "quorate-relay-"));
  await using q = await start({ dataDir: dir.path, sessionTtlMs });
  const from = q.topic("backlog", { codec: bytes });
  await from.publish(new Uint8Array(3 * 2 ** 20), { key: "a" });
  for (const key of KEYS) await from.publishAll(BODIES, { key, headers });
  const to = broker.topic("relayed", { codec: json(), partitions: 2 });
  const run = relay(from, to, { untilEmpty: true });
  await run.ended;
  assert.deepEqual([run.moved, run.rejected], [TOTAL, 1]);
  await using consumer = to.raw().group("readers").consumer();
  await assertArrived(consumer, ({ key }) => key);
}

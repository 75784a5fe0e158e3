/** Tests purging queues, and replaying and purging all dead letters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient, type TestClient } from "../jobs/program.ts";

const LARGE = "x".repeat(300_000);
const INVALID = { code: "INVALID_ARGUMENT" };

function scenario(name: string, body: (client: TestClient) => Promise<void>): void {
  test(name, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world)));
  });
}

function numbers(length: number): string[] {
  return Array.from({ length }, (_, n) => String(n));
}

async function messageKeys({ q }: TestClient): Promise<string[]> {
  const keys = await Array.fromAsync(q.kv.range({ prefix: "queue/q//" }), ({ key }) => key.slice("queue/q//".length));
  return keys.filter((key) => /^[mksadxb]\//.test(key));
}

scenario(
  "purge() deletes ready, grouped and delayed messages with their chunks, and keeps held ones",
  async (client) => {
    const queue = client.q.queue("q");
    await queue.send(LARGE);
    await queue.send(LARGE, { key: "held/group" });
    await queue.send("retried", { key: "released" });
    const consumer = queue.consumer({ prefetch: 3 });
    const received = [];
    while (received.length < 3) received.push(...(await consumer.receive({ max: 3 })));
    await consumer.close();
    await received.find(({ value }) => value === "retried").retry();
    for (const options of [{}, { key: "held/group" }, { key: "other" }, { delayMs: 60_000 }])
      await queue.sendAll([LARGE, ...numbers(299)], options);
    for (const options of [{ states: "ready" }, { key: "a" }, { state: "dead" }, 5])
      await assert.rejects(queue.purge(options), INVALID);
    assert.equal(await queue.purge({ state: "delayed", limit: 100 }), 100);
    assert.equal(await queue.purge({ state: "ready" }), 901);
    assert.deepEqual(await queue.length(), { ready: 1, grouped: 1, delayed: 200, held: 2, dead: 0 });
    assert.equal(await queue.purge(), 200);
    assert.equal(await client.q.kv.count({ prefix: "queue/q//b/" }), 4);
    for (const message of received) if (message.value === LARGE) await message.ack();
    await client.sleep(100);
    // The group's consumer has closed, so it leaves the marker to the next one.
    assert.deepEqual(
      (await messageKeys(client)).filter((key) => !key.endsWith("held%2Fgroup")),
      [],
    );
  },
);

for (const settle of ["retry", "snooze"]) {
  for (const attempt of [1, 2]) {
    scenario(
      `purge() deletes a keyed message after a ${settle} of attempt ${attempt}, and frees its key`,
      async (client) => {
        const queue = client.q.queue("q");
        await queue.sendAll(["waits", "behind"], { key: "k" });
        await queue.send("runs again", { key: "other" });
        await using consumer = queue.consumer();
        let running;
        for (let isWaiting = false; !isWaiting || running === undefined;) {
          const [message] = await consumer.receive({ max: 1 });
          if (message.value === "runs again") {
            if (message.attempt === 1) await message.retry({ delayMs: 10 });
            else running = message;
          } else if (message.attempt < attempt) await message.retry();
          else {
            await (settle === "retry" ? message.retry({ delayMs: 60_000 }) : message.snooze(60_000));
            isWaiting = true;
          }
        }
        assert.equal(await queue.purge(), 2);
        await running.ack();
        await queue.send("new", { key: "k" });
        const [next] = await consumer.receive({ timeoutMs: 5_000 });
        assert.equal(next.value, "new");
        await next.ack();
        await assert.rejects(consumer.receive({ timeoutMs: 70_000 }), { code: "TIMEOUT" });
        assert.deepEqual([await messageKeys(client), consumer.held], [[], 0]);
      },
    );
  }
}

for (const kind of ["queue", "topic"]) {
  const open = async ({ q }: TestClient, values: string[]) => {
    const source = kind === "queue" ? q.queue("q") : q.topic("q").group("g");
    if (kind === "topic") await source.create();
    await (kind === "queue" ? source.sendAll(values) : q.topic("q").publishAll(values));
    const dead = async () => (kind === "queue" ? await source.length() : await source.lag()).dead;
    return { source, dead };
  };

  scenario(`replayAll() of a ${kind} replays each dead letter once, although it fails again`, async (client) => {
    const values = [LARGE, ...numbers(40).map((n) => n.padEnd(60_000)), ...numbers(559)];
    const { source, dead } = await open(client, values);
    let deliveries = 0;
    const reject = (message) => (deliveries++, message.reject("no"));
    await using _processor = source.process(reject, { concurrency: 32 });
    while ((await dead()) < 600) await client.sleep(100);
    await assert.rejects(source.deadLetters.replayAll({ reason: "no" }), INVALID);
    assert.equal(await source.deadLetters.replayAll(), 600);
    while ((await dead()) < 600) await client.sleep(100);
    assert.equal(await source.deadLetters.replayAll({ limit: 7 }), 7);
    while ((await dead()) < 600) await client.sleep(100);
    assert.equal(deliveries, 1_207);
    await assert.rejects(source.deadLetters.purge({ after: "a" }), INVALID);
    assert.deepEqual([await source.deadLetters.purge({ limit: 9 }), await source.deadLetters.purge()], [9, 591]);
    assert.deepEqual([await dead(), await messageKeys(client)], [0, []]);
  });
}

scenario(
  "concurrent replayAll() calls keep a message group's order, after the messages that it has",
  async (client) => {
    const queue = client.q.queue("q");
    await queue.sendAll(numbers(100), { key: "k" });
    const failing = queue.process((message) => message.reject("no"));
    while ((await queue.length()).dead < 100) await client.sleep(100);
    await failing.drain();
    // The sender's clock is ahead, so the first replay conflicts with its sequence number.
    const { clock } = client.store;
    const wallClock = clock.wallClock.bind(clock);
    clock.wallClock = () => wallClock() + 60_000;
    await queue.send("queued", { key: "k" });
    clock.wallClock = wallClock;
    const [first, second] = await Promise.all([queue.deadLetters.replayAll(), queue.deadLetters.replayAll()]);
    assert.equal(first + second, 100);
    const seen: string[] = [];
    await using _processor = queue.process(async ({ value }) => seen.push(value));
    while (seen.length < 101) await client.sleep(100);
    assert.deepEqual(seen, ["queued", ...numbers(100)]);
  },
);

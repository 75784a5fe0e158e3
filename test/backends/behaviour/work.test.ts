/**
 * Tests queues, topics and tasks, including while the leader is killed. The same suite runs on clusters of each engine,
 * on a real etcd (`QUORATE_TEST_TARGET=etcd`), and on an embedded member (`QUORATE_TEST_TARGET=embedded`). See
 * `fixture.ts`.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Quorate } from "../../../src/api/quorate.ts";
import { json } from "../../../src/client/kv/codec.ts";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

describe("queues, topics and tasks on a cluster", { skip }, () => {
  let fixture: BehaviourFixture;
  let clients: readonly Quorate[] = [];

  before(async () => {
    fixture = await fixtureFromEnvironment();
    clients = fixture.clients;
  });
  after(() => fixture?.stop());

  const client = (index: number): Quorate => clients[index] as Quorate;

  test("every message is delivered, in order per key, while the leader is killed", async () => {
    const codec = json<{ key: string; n: number }>();
    const seen = new Map<string, number[]>();
    let total = 0;
    const { promise: complete, resolve } = Promise.withResolvers<void>();
    const workers = clients.slice(1).map((q) =>
      q.queue("mail", { codec }).process(
        async ({ value, attempt }) => {
          const numbers = seen.get(value.key) ?? [];
          // A message may be redelivered, but must not arrive out of order.
          if (attempt === 1 || numbers.at(-1) !== value.n) numbers.push(value.n);
          seen.set(value.key, numbers);
          if (++total >= 240) resolve();
        },
        { concurrency: 4 },
      ),
    );
    const queue = client(0).queue("mail", { codec });
    const sending = Promise.all(
      ["a", "b", "c", "d"].map(async (key) => {
        for (let n = 0; n < 40; n++) {
          await queue.send({ key, n }, { key });
          if (n % 2 === 0) await queue.send({ key: "none", n }, { id: `${key}${n}` });
          await pause(20);
        }
      }),
    );
    await fixture.withFault(sending);
    await complete;
    await Promise.all(workers.map((worker) => worker.drain()));
    const numbers = Array.from({ length: 40 }, (_, n) => n);
    for (const key of ["a", "b", "c", "d"]) assert.deepEqual([...new Set(seen.get(key))], numbers, key);
    assert.equal(seen.get("none")?.length, 80);
    const { ready, grouped, delayed, dead } = await queue.length();
    assert.deepEqual([ready, grouped, delayed, dead], [0, 0, 0, 0]);
  });

  test("a queue delivers large and delayed messages, and replays dead letters", async () => {
    const queue = client(0).queue("large", { attempts: 1 });
    const text = "x".repeat(700_000);
    await queue.send(text);
    const consumer = client(1).queue("large", { attempts: 1 }).consumer();
    const [large] = await consumer.receive({ timeoutMs: 30_000 });
    assert.equal(large?.value, text);
    await large?.ack();
    await queue.send("late", { delayMs: 300 });
    const [late] = await consumer.receive({ timeoutMs: 30_000 });
    assert.equal(late?.value, "late");
    await late?.reject("not wanted");
    const letters: string[] = [];
    for await (const { messageId, reason } of queue.deadLetters.list()) {
      letters.push(reason);
      assert.equal(await queue.deadLetters.replay(messageId), true);
    }
    assert.deepEqual(letters, ["not wanted"]);
    const [replayed] = await consumer.receive({ timeoutMs: 30_000 });
    await replayed?.ack();
    await consumer.close();
  });

  test("every consumer group receives every message of a topic, in order per key, while the leader is killed", async () => {
    const codec = json<{ key: string; n: number }>();
    const seen = new Map<string, number[]>();
    const { promise: complete, resolve } = Promise.withResolvers<void>();
    const isComplete = (): boolean => seen.size === 8 && [...seen.values()].every((numbers) => numbers.at(-1) === 39);
    const members = ["one", "other"].flatMap((group) =>
      clients.slice(1).map((q) =>
        q
          .topic("orders", { codec, partitions: 4 })
          .group(group)
          .process(
            async ({ value, attempt }) => {
              const groupAndKey = `${group}/${value.key}`;
              const numbers = seen.get(groupAndKey) ?? [];
              // A message may be redelivered, but must not arrive out of order.
              if (attempt === 1 || numbers.at(-1) !== value.n) numbers.push(value.n);
              seen.set(groupAndKey, numbers);
              if (isComplete()) resolve();
            },
            { concurrency: 4 },
          ),
      ),
    );
    const topic = client(0).topic("orders", { codec, partitions: 4 });
    const publishing = Promise.all(
      ["a", "b", "c", "d"].map(async (key) => {
        for (let n = 0; n < 40; n++) {
          await topic.publish({ key, n }, { key });
          await pause(20);
        }
      }),
    );
    await fixture.withFault(publishing);
    await complete;
    await Promise.all(members.map((member) => member.drain()));
    const numbers = Array.from({ length: 40 }, (_, n) => n);
    for (const [groupAndKey, received] of seen) assert.deepEqual([...new Set(received)], numbers, groupAndKey);
    const group = topic.group("one");
    assert.equal((await group.lag()).messages, 0);
    await group.seek("earliest");
    assert.equal((await group.lag()).messages, 160);
    await group.seek("latest");
    assert.equal((await group.lag()).messages, 0);
  });

  test("a topic delivers large messages, replays dead letters, and reports messages lost to retention", async () => {
    const options = { partitions: 1 };
    const topic = client(0).topic("large", options);
    // Only this handle has a short retention, so messages are deleted only by its explicit `trim()`.
    const strict = client(0).topic("large", { ...options, retainMs: 300, retainUndone: false });
    const group = topic.group("g", { attempts: 1 });
    const text = "x".repeat(700_000);
    await topic.publish(text);
    const consumer = client(1).topic("large", options).group("g", { attempts: 1 }).consumer();
    const [large] = await consumer.receive({ timeoutMs: 30_000 });
    assert.equal(large?.value, text);
    await large?.reject("not wanted");
    for await (const { offset, reason } of group.deadLetters.list()) {
      assert.equal(reason, "not wanted");
      assert.equal(await group.deadLetters.replay(offset), true);
    }
    const [replayed] = await consumer.receive({ timeoutMs: 30_000 });
    assert.equal(replayed?.value, text);
    await replayed?.ack();
    await consumer.close();
    await topic.publishAll(["1", "2", "3"]);
    await pause(500);
    assert.equal(await strict.trim(), 4);
    await topic.publish("4");
    const late = client(1).topic("large", options).group("g").consumer();
    await assert.rejects(late.receive({ timeoutMs: 30_000 }), { code: "MESSAGES_LOST" });
    const [next] = await late.receive({ timeoutMs: 30_000 });
    assert.equal(next?.value, "4");
    await next?.ack();
    await late.close();
  });

  test("tasks return their results and commit their effects exactly once while the leader is killed", async () => {
    const square = async (n: number, context) => {
      await context.checkpoint({ n });
      await pause(10);
      context.effect(`square/${n}`, String(n * n));
      return n * n;
    };
    const options = { retry: { baseMs: 50 }, attempts: 20 };
    const workers = clients.slice(1).map((q) => q.tasks.define("square", square, options).start({ concurrency: 4 }));
    const type = client(0).tasks.type<number, number>("square");
    const numbers = Array.from({ length: 120 }, (_, n) => n);
    const results = fixture.withFault(
      Promise.all(
        numbers.map(async (n) => {
          await pause(15 * n);
          return await (await type.submit(n, { id: `n${n}` })).result({ timeoutMs: 120_000 });
        }),
      ),
    );
    assert.deepEqual(
      await results,
      numbers.map((n) => n * n),
    );
    for (const n of numbers) {
      const entry = await client(0).kv.get(`square/${n}`);
      assert.deepEqual([entry?.value, entry?.version], [String(n * n), 1]);
    }
    await Promise.all(workers.map((worker) => worker.drain()));
  });
});

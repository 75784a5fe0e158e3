/** Tests the options of messages and consumers, and their effect on other messages and consumers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Quorate } from "../../src/api/quorate.ts";
import { retryDelayMs, retryPolicy } from "../../src/client/connection/retry-policy.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { bytes, json } from "../../src/client/kv/codec.ts";
import { SeededRandom } from "../../src/server/consensus/random.ts";
import { VirtualRandom } from "../../src/simulator/virtual/random.ts";
import type { Delivery } from "../../src/work/queue/delivery/delivery.ts";
import { addClient } from "../jobs/program.ts";

function setUp(seed = 1): { readonly world: MemoryWorld; readonly q: Quorate } {
  const world = new MemoryWorld(seed);
  return { world, q: new Quorate(world.client().store) };
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

test("retry delays grow exponentially, have jitter, and are capped at maxMs", async () => {
  await fc.assert(
    fc.property(fc.nat(), fc.integer({ min: 1, max: 40 }), (seed, attempt) => {
      const random = new VirtualRandom(new SeededRandom(seed));
      const fullDelayMs = Math.min(60_000, 100 * 2 ** (attempt - 1));
      const [one, other] = [1, 2].map(() => retryDelayMs({ baseMs: 100, maxMs: 60_000 }, attempt, random));
      assert.ok(one !== undefined && one >= fullDelayMs / 2 && one <= fullDelayMs);
      assert.notEqual(one, other);
    }),
  );
  assert.throws(() => retryPolicy({ factor: 0.5 }, "queue.process", "retry"), { code: "INVALID_ARGUMENT" });
  assert.equal(retryDelayMs({ baseMs: 0 }, 5_000, new VirtualRandom(new SeededRandom(1))), 0);
});

test("a delayed message with a key joins its message group only when it is due", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail");
  await world.runUntil(queue.send("later", { key: "k", delayMs: 1_000 }));
  await world.runUntil(queue.send("first", { key: "k" }));
  const seen: string[] = [];
  const worker = queue.process(async ({ value }) => void seen.push(value), { concurrency: 4 });
  await world.advance(500);
  assert.deepEqual(seen, ["first"]);
  await world.advance(1_000);
  assert.deepEqual(seen, ["first", "later"]);
  await world.runUntil(worker.drain());
});

test("a dead letter does not block its message group, and is replayed at the end of the group", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail", { attempts: 2 });
  let isBroken = true;
  const seen: string[] = [];
  const worker = queue.process(
    async ({ value }) => {
      if (value === "1" && isBroken) throw new Error("broken");
      seen.push(value);
    },
    { retry: { baseMs: 50 } },
  );
  for (const value of ["0", "1", "2"]) await world.runUntil(queue.send(value, { key: "k" }));
  await world.advance(2_000);
  assert.deepEqual(seen, ["0", "2"]);
  isBroken = false;
  for (const { messageId, key } of await world.runUntil(collect(queue.deadLetters.list()))) {
    assert.equal(key, "k");
    assert.equal(await world.runUntil(queue.deadLetters.replay(messageId)), true);
    assert.equal(await world.runUntil(queue.deadLetters.replay(messageId)), false);
  }
  await world.advance(2_000);
  assert.deepEqual(seen, ["0", "2", "1"]);
  await world.runUntil(worker.drain());
});

test("each attempt in a message group has a higher fencing token, and writes guarded by an earlier attempt are refused", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail");
  await world.runUntil(queue.send("slow", { key: "k" }));
  const consumer = queue.consumer({ visibilityMs: 500 });
  const [first] = await world.runUntil(consumer.receive());
  const [second] = await world.runUntil(consumer.receive());
  assert.ok(first !== undefined && second !== undefined);
  assert.equal(second.attempt, 2);
  assert.ok(second.fence > first.fence);
  const put = { key: "effect", value: "", lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
  const success = [{ type: "put", request: put } as const];
  for (const [delivery, expected] of [
    [first, false],
    [second, true],
  ] as const) {
    const request = { compare: [delivery.condition], success, failure: [] };
    assert.equal((await world.runUntil(q.store.txn(request))).succeeded, expected);
  }
  await assert.rejects(first.write(success), { code: "FENCED" });
  await world.runUntil(second.write(success));
  await world.runUntil(second.ack());
  await world.runUntil(consumer.close());
});

test("a delivery carries the message's headers, IDs and key", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail");
  const sent = await world.runUntil(queue.send("a", { key: "k/ä", id: "i d", headers: { trace: "ü" } }));
  const [message] = await world.runUntil(queue.consumer().receive());
  assert.deepEqual(
    [message?.messageId, message?.key, message?.id, message?.headers],
    [sent.messageId, "k/ä", "i d", { trace: "ü" }],
  );
});

test("a client with a different partition count gets MISMATCH when it sends or receives", async () => {
  const { world, q } = setUp();
  const other = addClient(world).q;
  await world.runUntil(q.queue("mail").sendAll(["a", "b", "c"]));
  const few = other.queue("mail", { partitions: 2 });
  const error = { code: "MISMATCH", message: /has 16 partitions, not 2/ };
  await assert.rejects(world.runUntil(few.send("d")), error);
  await assert.rejects(world.runUntil(few.consumer().receive()), error);
  await assert.rejects(world.runUntil(few.process(async () => undefined).ended), error);
  assert.equal((await world.runUntil(other.queue("mail").consumer().receive({ max: 3 }))).length, 3);
});

test("a value that the codec cannot encode rejects the promise instead of throwing synchronously", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail", { codec: json<unknown>() });
  await assert.rejects(queue.send(1n), { code: "INVALID_ARGUMENT", message: /BigInt/ });
  await assert.rejects(q.tasks.type("job").submit(Symbol()), { code: "INVALID_ARGUMENT" });
  assert.equal((await world.runUntil(queue.length())).ready, 0);
});

test("a consumer holds at most `prefetch` messages, and a batch has at most `max` messages", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail");
  await world.runUntil(queue.sendAll(Array.from({ length: 50 }, (_, n) => `${n}`)));
  const consumer = queue.consumer({ prefetch: 7 });
  const first = await world.runUntil(consumer.receive({ max: 5 }));
  await world.advance(3_000);
  assert.ok(first.length <= 5);
  assert.equal((await world.runUntil(queue.length())).held, 7);
  const rest = [...first, ...(await world.runUntil(consumer.receive({ max: 50 })))];
  assert.equal(rest.length, 7);
  await assert.rejects(world.runUntil(consumer.receive({ timeoutMs: 2_000 })), { code: "TIMEOUT" });
  await world.runUntil(Promise.all(rest.map((message) => message.ack())));
  assert.ok((await world.runUntil(consumer.receive({ max: 50 }))).length > 0);
  await world.runUntil(consumer.close());
});

test("a fast worker prefetches more messages, and releases them when a handler is slow", async () => {
  const { world, q } = setUp();
  const other = new Quorate(world.client().store);
  const queue = q.queue("mail");
  const values = Array.from({ length: 400 }, (_, n) => `${n}`);
  await world.runUntil(queue.sendAll(values));
  const seen = new Map<string, number>();
  let count = 0;
  const slow = queue.process(async ({ value, attempt }) => {
    seen.set(value, attempt);
    count += 1;
    if (count === 100) await new Promise<void>((done) => q.store.clock.after(60_000, done));
  });
  while (count < 100) await world.advance(5);
  assert.ok((await world.runUntil(queue.length())).held > 50);
  const quick = other.queue("mail").process(async ({ value, attempt }) => void seen.set(value, attempt));
  await world.advance(10_000);
  assert.ok(seen.size >= 399, `${400 - seen.size} messages are waiting for the slow handler, expected at most one`);
  await world.advance(60_000);
  assert.equal(seen.size, 400);
  assert.ok([...seen.values()].every((attempt) => attempt === 1));
  await world.runUntil(Promise.all([slow.drain(), quick.drain()]));
});

test("concurrent sends from one client do not exceed maxLength", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail", { maxLength: 40 });
  const results = await world.runUntil(
    Promise.allSettled(Array.from({ length: 100 }, (_, n) => queue.send(`${n}`, n % 2 === 0 ? {} : { delayMs: 1e6 }))),
  );
  const accepted = results.filter(({ status }) => status === "fulfilled").length;
  const { ready, delayed } = await world.runUntil(queue.length());
  assert.equal(accepted, 40);
  assert.equal(ready + delayed, 40);
});

test("backpressure slows a fast sender to the rate of a slow consumer without rejecting any message", async () => {
  const { world, q } = setUp();
  const other = new Quorate(world.client().store);
  const options = { maxLength: 20 };
  let maxReady = 0;
  let count = 0;
  const worker = other.queue("mail", options).process(
    async () => {
      count += 1;
      await new Promise<void>((done) => other.store.clock.after(5, done));
    },
    { concurrency: 2 },
  );
  const queue = q.queue("mail", options);
  const sending = Promise.all(Array.from({ length: 200 }, (_, n) => queue.send(`${n}`, { timeoutMs: 300_000 })));
  for (let at = 0; at < 40; at++) {
    await world.advance(25);
    maxReady = Math.max(maxReady, (await world.runUntil(queue.length())).ready);
  }
  await world.runUntil(sending);
  await world.advance(5_000);
  assert.equal(count, 200);
  assert.ok(maxReady > 5 && maxReady <= 20, `the backlog peaked at ${maxReady} messages, expected 6 to 20`);
  await world.runUntil(worker.drain());
});

test("payloads of up to 14 MiB survive retries, delays and dead-letter replay", async () => {
  const { world, q } = setUp();
  const queue = q.queue("files", { codec: bytes, attempts: 2 });
  for (const size of [64 * 1_024, 64 * 1_024 + 1, 256 * 1_024, 14 * 1_024 * 1_024]) {
    const file = Uint8Array.from({ length: size }, (_, at) => (at * 31) % 251);
    await world.runUntil(queue.send(file, { delayMs: 100 }));
    const consumer = queue.consumer();
    const [first] = await world.runUntil(consumer.receive());
    await world.runUntil(first?.retry({ delayMs: 100 }) ?? Promise.resolve());
    const [second] = await world.runUntil(consumer.receive());
    assert.deepEqual(second?.value, file);
    await world.runUntil(second?.reject("not now") ?? Promise.resolve());
    const [letter] = await world.runUntil(collect(queue.deadLetters.list()));
    assert.deepEqual(letter?.value, file);
    await world.runUntil(queue.deadLetters.replay(letter?.messageId ?? ""));
    const [third] = await world.runUntil(consumer.receive());
    assert.deepEqual([third?.value, third?.attempt], [file, 1]);
    await world.runUntil(third?.ack() ?? Promise.resolve());
    await world.runUntil(consumer.close());
    assert.equal(await world.runUntil(q.kv.count({ prefix: "queue/files//b/" })), 0);
  }
  await assert.rejects(queue.send(new Uint8Array(14 * 1_024 * 1_024 + 1)), { code: "INVALID_ARGUMENT" });
});

test("messages prefetched behind a slow handler go to other consumers after the visibility timeout, without using an attempt", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const queue = one.q.queue("mail", { attempts: 1 });
  await world.runUntil(queue.sendAll(["a", "b", "c"]));
  await world.runUntil(queue.sendAll(["d", "e"], { key: "line" }));
  const attempts: number[] = [];
  const handle = async (message: Delivery<string>): Promise<void> => {
    attempts.push(message.attempt);
    for (let at = 0; at < 18; at++) {
      message.extend();
      await new Promise<void>((done) => one.store.clock.after(10_000, done));
    }
  };
  const worker = queue.process(handle, { visibilityMs: 30_000, prefetch: 5 });
  await world.advance(70_000);
  const others = two.q.queue("mail").process(async ({ attempt }) => void attempts.push(attempt));
  await world.advance(10_000);
  assert.deepEqual(attempts, [1, 1, 1, 1, 1]);
  await world.advance(110_000);
  assert.deepEqual(await world.runUntil(queue.length()), { ready: 0, grouped: 0, delayed: 0, held: 0, dead: 0 });
  await world.runUntil(Promise.all([worker.drain(), others.drain()]));
});

test("many message groups do not starve messages without a key when prefetch is 1", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail");
  await world.runUntil(Promise.all(Array.from({ length: 200 }, (_, at) => queue.send("in a line", { key: `${at}` }))));
  await world.runUntil(queue.send("alone"));
  const consumer = queue.consumer({ prefetch: 1 });
  let count = 0;
  await world.runUntil(
    (async () => {
      for await (const message of consumer) {
        count += 1;
        await message.ack();
        if (message.value === "alone") return;
      }
    })(),
  );
  assert.ok(count < 50, `the message without a key was delivery number ${count}`);
  await world.runUntil(consumer.close());
});

test("message groups that are waiting for a retry do not block other messages, and respect `prefetch` when they resume", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail");
  for (const key of ["a", "b", "c", "d"]) await world.runUntil(queue.send(`${key} 1`, { key }));
  for (const key of ["a", "b", "c", "d"]) await world.runUntil(queue.send(`${key} 2`, { key }));
  const consumer = queue.consumer({ prefetch: 2 });
  for (let left = 4; left > 0; left--) {
    const [message] = await world.runUntil(consumer.receive({ timeoutMs: 5_000 }));
    assert.match(message?.value ?? "", / 1$/);
    await world.runUntil(message?.retry({ delayMs: 60_000 }) as Promise<void>);
  }
  await world.runUntil(queue.send("without a key"));
  await world.runUntil(queue.send("of another", { key: "e" }));
  for (let left = 2; left > 0; left--) {
    const [message] = await world.runUntil(consumer.receive({ timeoutMs: 5_000 }));
    assert.match(message?.value ?? "", /without a key|of another/);
    await world.runUntil(message?.ack() as Promise<void>);
  }
  await world.advance(90_000);
  assert.ok(consumer.held <= 2, `the consumer holds ${consumer.held} messages, expected at most 2`);
  const seen: string[] = [];
  for (let left = 8; left > 0; left--) {
    const [message] = await world.runUntil(consumer.receive({ timeoutMs: 5_000 }));
    seen.push(message?.value ?? "");
    await world.runUntil(message?.ack() as Promise<void>);
  }
  for (const key of ["a", "b", "c", "d"]) {
    assert.deepEqual(
      seen.filter((value) => value.startsWith(key)),
      [`${key} 1`, `${key} 2`],
    );
  }
  await world.runUntil(consumer.close());
});

test("a send that is waiting for capacity survives an outage that expires its session", async () => {
  const world = new MemoryWorld();
  const [sender, receiver] = [addClient(world), addClient(world)];
  const queue = sender.q.queue("mail", { maxLength: 1 });
  await world.runUntil(queue.send("first"));
  const second = queue.send("second", { timeoutMs: 7_200_000 });
  second.catch(() => undefined);
  await world.advance(1_000);
  sender.store.faults.refuse(3_600_000);
  await world.advance(3_600_000);
  const consumer = receiver.q.queue("mail").consumer();
  for (const value of ["first", "second"]) {
    const [message] = await world.runUntil(consumer.receive({ timeoutMs: 60_000 }));
    assert.equal(message?.value, value);
    await world.runUntil(message?.ack());
  }
  assert.equal((await world.runUntil(second)).duplicate, false);
  await world.runUntil(consumer.close());
});

test("message groups late in the key order are also served when there are more groups than one scan returns", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail", { partitions: 1 });
  const keys = Array.from({ length: 80 }, (_, at) => `customer ${String(at).padStart(2, "0")}`);
  for (let round = 0; round < 66; round++) {
    await world.runUntil(Promise.all(keys.map((key) => queue.send("x", { key }))));
  }
  const seen: string[] = [];
  const worker = queue.process(async ({ key }) => void seen.push(key ?? ""), { prefetch: 4 });
  while (seen.length < 1_500) await world.advance(10);
  await world.runUntil(worker.drain());
  const late = new Set(seen.filter((key) => key >= "customer 60"));
  assert.ok(late.size >= 3, `only ${late.size} of the last 20 groups were served`);
});

test("unsettled messages, including grouped ones, are redelivered promptly when their consumer is disposed", async () => {
  const { world, q } = setUp();
  const queue = q.queue("mail");
  await world.runUntil(queue.sendAll(["a", "b"]));
  await world.runUntil(queue.send("c", { key: "k" }));
  const receiveAll = async (consumer = queue.consumer()) => {
    const got: Delivery<string>[] = [];
    while (got.length < 3) got.push(...(await world.runUntil(consumer.receive({ timeoutMs: 10_000 }))));
    return { consumer, got };
  };
  const { consumer: first, got } = await receiveAll();
  const done = got.find(({ value }) => value === "b");
  await world.runUntil(first.close());
  await world.runUntil(done?.ack() ?? Promise.resolve());
  await world.runUntil(queue.send("d"));
  await world.runUntil(first[Symbol.asyncDispose]());
  assert.ok(got.every(({ held }) => !held));
  const { consumer: second, got: redelivered } = await receiveAll();
  assert.deepEqual(redelivered.map(({ value, attempt }) => `${value} ${attempt}`).sort(), ["a 2", "c 2", "d 1"]);
  await world.runUntil(second[Symbol.asyncDispose]());
});

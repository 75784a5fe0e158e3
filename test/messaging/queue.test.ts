import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { type MemoryClient, MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { bytes, json } from "../../src/client/kv/codec.ts";

interface TestClient extends MemoryClient {
  readonly q: Quorate;
}

function addClient(world: MemoryWorld): TestClient {
  const client = world.client();
  return { ...client, q: new Quorate(client.store, { sessionTtlMs: 4_000 }) };
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

test("each message is received once, and is removed when it is acknowledged", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const sent = Array.from({ length: 100 }, (_, at) => `message ${at}`);
  await world.runUntil(one.q.queue("mail").sendAll(sent));
  const consumer = two.q.queue("mail").consumer();
  const got: string[] = [];
  while (got.length < sent.length) {
    const batch = await world.runUntil(consumer.receive({ max: 20, timeoutMs: 10_000 }));
    for (const message of batch) got.push(message.value);
    await world.runUntil(Promise.all(batch.map((message) => message.ack())));
  }
  assert.deepEqual(got.sort(), sent.sort());
  await assert.rejects(world.runUntil(consumer.receive({ timeoutMs: 5_000 })), { code: "TIMEOUT" });
  const length = await world.runUntil(one.q.queue("mail").length());
  assert.deepEqual(length, { ready: 0, grouped: 0, delayed: 0, held: 0, dead: 0 });
  await world.runUntil(consumer.close());
});

test("sending and processing are batched into far fewer revisions than messages", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("mail");
  await world.runUntil(queue.send("first"));
  const before = world.server.keyspace.revision;
  await world.runUntil(queue.sendAll(Array.from({ length: 480 }, () => "x")));
  const afterSends = world.server.keyspace.revision;
  assert.ok(afterSends - before <= 11, `480 sends made ${afterSends - before} revisions`);
  let count = 0;
  const worker = queue.process(
    async () => {
      count++;
    },
    { concurrency: 48 },
  );
  await world.runUntil(
    (async () => {
      while (count < 481) await new Promise<void>((done) => q.store.clock.after(5, done));
    })(),
  );
  await world.runUntil(worker.drain());
  const used = world.server.keyspace.revision - afterSends;
  assert.ok(used < 481 / 4, `processing 481 messages took ${used} revisions`);
});

test("consumers of one client batch their writes together", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("mail");
  await world.runUntil(queue.sendAll(Array.from({ length: 480 }, () => "x")));
  const before = world.server.keyspace.revision;
  let count = 0;
  const workers = Array.from({ length: 8 }, () =>
    queue.process(
      async () => {
        count++;
      },
      { concurrency: 6 },
    ),
  );
  await world.runUntil(
    (async () => {
      while (count < 480) await new Promise<void>((done) => q.store.clock.after(5, done));
    })(),
  );
  await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
  const used = world.server.keyspace.revision - before;
  assert.ok(used < 480 / 6, `processing 480 messages took ${used} revisions`);
});

test("an idle consumer claims a new message without scanning for it", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const queue = one.q.queue("mail");
  await world.runUntil(queue.send("first"));
  const consumer = two.q.queue("mail").consumer();
  const ack = async (): Promise<void> => {
    const [message] = await consumer.receive();
    await message?.ack();
  };
  await world.runUntil(ack());
  const receiving = consumer.receive();
  await world.advance(100);
  const operations: string[] = [];
  const txn = two.store.txn.bind(two.store);
  two.store.txn = (request, options) => {
    operations.push(request.success[0]?.type ?? "");
    return txn(request, options);
  };
  await world.runUntil(queue.send("second"));
  assert.equal((await world.runUntil(receiving))[0]?.value, "second");
  // A scan would start with a range operation, whereas a claim is a nested transaction.
  assert.equal(operations[0], "txn");
  await world.runUntil(consumer.close());
});

test("several consumers share the work, and each message is delivered once", async () => {
  const world = new MemoryWorld(3);
  const seen = new Map<string, number>();
  const shares: number[] = [];
  // Enough partitions that each of the four consumers gets some, whatever the random assignment.
  const partitions = 32;
  const clients = [1, 2, 3, 4].map(() => addClient(world));
  const workers = clients.map(({ q }, at) => {
    shares[at] = 0;
    return q.queue("mail", { partitions }).process(
      async ({ value }) => {
        seen.set(value, (seen.get(value) ?? 0) + 1);
        shares[at] = (shares[at] ?? 0) + 1;
        await new Promise<void>((done) => q.store.clock.after(3, done));
      },
      { concurrency: 4 },
    );
  });
  const { q } = addClient(world);
  await world.advance(2_000);
  await world.runUntil(q.queue("mail", { partitions }).sendAll(Array.from({ length: 400 }, (_, at) => `${at}`)));
  await world.advance(20_000);
  assert.equal(seen.size, 400);
  assert.ok([...seen.values()].every((times) => times === 1));
  assert.ok(
    shares.every((share) => share > 30),
    `shares: ${shares.join()}`,
  );
  await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
});

test("a message whose consumer's process is paused is redelivered with a higher fencing token, and the late ack is rejected", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  await world.runUntil(one.q.queue("mail").send("hello"));
  const [lost] = await world.runUntil(one.q.queue("mail").consumer().receive());
  assert.equal(lost?.attempt, 1);
  one.process.pause();
  const [redelivered] = await world.runUntil(two.q.queue("mail").consumer().receive({ timeoutMs: 20_000 }));
  assert.deepEqual([redelivered?.value, redelivered?.attempt], ["hello", 2]);
  one.process.resume();
  assert.equal(lost?.held, false);
  await assert.rejects(world.runUntil(lost?.ack() ?? Promise.resolve()), { code: "SESSION_LOST" });
  assert.ok((redelivered?.fence ?? 0n) > (lost?.fence ?? 0n));
  await world.runUntil(redelivered?.ack() ?? Promise.resolve());
});

test("a message is redelivered after its visibility timeout, unless the timeout is extended", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("mail");
  await world.runUntil(queue.send("slow"));
  const consumer = queue.consumer({ visibilityMs: 500 });
  const [first] = await world.runUntil(consumer.receive());
  const [second] = await world.runUntil(consumer.receive());
  await assert.rejects(first?.ack() ?? Promise.resolve(), { code: "FENCED" });
  assert.equal(second?.attempt, 2);
  await world.advance(400);
  second?.extend();
  await world.advance(400);
  await world.runUntil(second?.ack() ?? Promise.resolve());
});

test("an acknowledgement removes the message even if its request or response is lost", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 300 }] as const) {
    const world = new MemoryWorld();
    const { q, store } = addClient(world);
    const queue = q.queue("mail");
    await world.runUntil(queue.send("hello"));
    const [message] = await world.runUntil(queue.consumer().receive());
    store.faults.nextWrites(outcome);
    await world.runUntil(message?.ack() ?? Promise.resolve());
    assert.deepEqual(await world.runUntil(queue.length()), { ready: 0, grouped: 0, delayed: 0, held: 0, dead: 0 });
  }
});

test("a send stores the message exactly once even if its request or response is lost", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 300 }] as const) {
    const world = new MemoryWorld();
    const { q, store } = addClient(world);
    const queue = q.queue("mail");
    await world.runUntil(queue.send("one"));
    store.faults.nextWrites(outcome, outcome);
    await world.runUntil(
      Promise.all([queue.send("two"), queue.send("three", { key: "k" }), queue.send("four", { id: "4" })]),
    );
    await world.advance(1_000);
    const { ready, grouped } = await world.runUntil(queue.length());
    assert.deepEqual([ready, grouped], [3, 1], JSON.stringify(outcome));
  }
});

test("messages with the same key are delivered one at a time and in order, across several keys and consumers", async () => {
  const world = new MemoryWorld(5);
  const clients = [1, 2, 3].map(() => addClient(world));
  const got = new Map<string, number[]>();
  const busy = new Set<string>();
  let failures = 0;
  const workers = clients.map(({ q }) =>
    q.queue("mail", { codec: json<{ key: string; n: number }>() }).process(
      async ({ value, attempt }) => {
        assert.ok(!busy.has(value.key), "two messages with the same key were processed concurrently");
        busy.add(value.key);
        await new Promise<void>((done) => q.store.clock.after(2, done));
        busy.delete(value.key);
        if (value.n % 7 === 3 && attempt === 1) {
          failures += 1;
          throw new Error("once");
        }
        got.set(value.key, [...(got.get(value.key) ?? []), value.n]);
      },
      { concurrency: 4, retry: { baseMs: 20 } },
    ),
  );
  const senders = ["a", "b", "c", "d", "e/f"].map(async (key, at) => {
    const { q } = clients[at % 3] as TestClient;
    const queue = q.queue("mail", { codec: json<{ key: string; n: number }>() });
    for (let n = 0; n < 30; n++) await queue.send({ key, n }, { key });
  });
  await world.runUntil(Promise.all(senders));
  await world.advance(30_000);
  for (const [key, numbers] of got)
    assert.deepEqual(
      numbers,
      Array.from({ length: 30 }, (_, n) => n),
      key,
    );
  assert.equal(got.size, 5);
  assert.ok(failures > 10);
  await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
  const remainingKeys = await world.runUntil((clients[0] as TestClient).q.kv.count({ prefix: "queue/mail//s/" }));
  assert.equal(remainingKeys, 0);
});

test("messages are delivered by priority, delayed by delayMs, and deduplicated by ID", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("mail");
  await world.runUntil(queue.send("last", { priority: 9 }));
  await world.runUntil(queue.send("middle"));
  await world.runUntil(queue.send("first", { priority: 0 }));
  await world.runUntil(queue.send("later", { delayMs: 3_000 }));
  const sent = await world.runUntil(queue.send("unique", { id: "42" }));
  const again = await world.runUntil(queue.send("unique", { id: "42" }));
  assert.deepEqual([again.duplicate, again.messageId], [true, sent.messageId]);
  const consumer = queue.consumer({ prefetch: 1 });
  const order: string[] = [];
  for (let at = 0; at < 4; at++) {
    const [message] = await world.runUntil(consumer.receive());
    order.push(message?.value ?? "");
    await world.runUntil(message?.ack() ?? Promise.resolve());
  }
  assert.deepEqual(order, ["first", "middle", "unique", "last"]);
  const began = world.timeline.now;
  const [later] = await world.runUntil(consumer.receive());
  assert.equal(later?.value, "later");
  assert.ok(world.timeline.now - began > 2_000 && world.timeline.now - began < 3_500);
});

test("a message that exhausts its attempts becomes a dead letter, and can be replayed", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("mail", { attempts: 3 });
  let isBroken = true;
  const done: number[] = [];
  const worker = queue.process(
    async ({ attempt }) => {
      if (isBroken) throw new Error("broken");
      done.push(attempt);
    },
    { retry: { baseMs: 100 } },
  );
  await world.runUntil(queue.send("poison"));
  await world.advance(3_000);
  const [letter] = await world.runUntil(collect(queue.deadLetters.list()));
  assert.deepEqual([letter?.value, letter?.reason, letter?.attempts], ["poison", "Error: broken", 3]);
  isBroken = false;
  assert.equal(await world.runUntil(queue.deadLetters.replay(letter?.messageId ?? "")), true);
  await world.advance(1_000);
  assert.deepEqual(done, [1]);
  await world.runUntil(worker.drain());
});

test("a message that crashes its consumers eventually becomes a dead letter", async () => {
  const world = new MemoryWorld();
  await world.runUntil(addClient(world).q.queue("mail").send("poison"));
  for (let at = 0; at < 5; at++) {
    const victim = addClient(world);
    const [message] = await world.runUntil(victim.q.queue("mail").consumer().receive());
    assert.equal(message?.attempt, at + 1);
    victim.process.kill();
    await world.advance(6_000);
  }
  const { q } = addClient(world);
  await assert.rejects(world.runUntil(q.queue("mail").consumer().receive({ timeoutMs: 5_000 })), { code: "TIMEOUT" });
  const [letter] = await world.runUntil(collect(q.queue("mail").deadLetters.list()));
  assert.match(letter?.reason ?? "", /delivered 5 times/);
});

test("a full queue rejects a send, or makes it wait for capacity if it has a timeout", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("mail", { maxLength: 10 });
  for (let at = 0; at < 10; at++) await world.runUntil(queue.send(`${at}`));
  await assert.rejects(world.runUntil(queue.send("too much")), { code: "QUEUE_FULL" });
  const waiting = queue.send("patient", { timeoutMs: 60_000 });
  await world.advance(1_000);
  const [message] = await world.runUntil(queue.consumer({ prefetch: 1 }).receive());
  await world.runUntil(message?.ack() ?? Promise.resolve());
  await world.runUntil(waiting);
});

test("sendAll() rejects a value that cannot be encoded, but still sends the other values", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("mail");
  await assert.rejects(world.runUntil(queue.sendAll(["a", 1 as never, "b"])), { code: "INVALID_ARGUMENT" });
  await world.advance(1_000);
  assert.equal((await world.runUntil(queue.length())).ready, 2);
});

test("large payloads are stored in chunks, which are deleted on acknowledgement", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const queue = q.queue("files", { codec: bytes });
  const file = Uint8Array.from({ length: 1_000_000 }, (_, at) => at % 251);
  await world.runUntil(queue.send(file, { id: "f" }));
  await world.runUntil(queue.send(file, { id: "f" }));
  const [message] = await world.runUntil(queue.consumer().receive());
  assert.deepEqual(message?.value, file);
  await world.runUntil(message?.ack() ?? Promise.resolve());
  assert.equal(await world.runUntil(q.kv.count({ prefix: "queue/files//b/" })), 0);
  await assert.rejects(queue.send(new Uint8Array(20_000_000)), { code: "INVALID_ARGUMENT" });
});

test("closing a consumer releases its prefetched messages without using an attempt", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  await world.runUntil(one.q.queue("mail").sendAll(["a", "b", "c"]));
  const closing = one.q.queue("mail").consumer();
  const [used] = await world.runUntil(closing.receive());
  await world.runUntil(closing.close());
  const consumer = two.q.queue("mail").consumer();
  const began = world.timeline.now;
  const got = [...(await world.runUntil(consumer.receive({ max: 2 })))];
  while (got.length < 2) got.push(...(await world.runUntil(consumer.receive({ max: 2 }))));
  assert.ok(world.timeline.now - began < 2_000);
  assert.ok(got.every(({ attempt }) => attempt === 1));
  await world.runUntil(used?.ack() ?? Promise.resolve());
});

test("a message group passes to another consumer in order, at whatever point its consumer is closed", async () => {
  for (let at = 0; at < 40; at++) {
    const world = new MemoryWorld(at + 1);
    const [one, two] = [addClient(world), addClient(world)];
    // A large payload is read only after the attempt has started, so the consumer can also be closed during that read.
    const padding = "x".repeat(70_000);
    for (const name of ["a", "b", "c"])
      await world.runUntil(one.q.queue("mail").send(`${name}${padding}`, { key: "k" }));
    const closing = one.q.queue("mail").consumer();
    const seen: string[] = [];
    const receiving = (async () => {
      for await (const message of closing) {
        seen.push(`${message.value[0]}${message.attempt}`);
        await message.ack();
      }
    })();
    await world.advance(at / 4);
    await world.runUntil(Promise.all([closing.close(), receiving]));
    const others = two.q.queue("mail").consumer();
    while (seen.length < 3) {
      const [message] = await world.runUntil(others.receive({ timeoutMs: 10_000 }));
      seen.push(`${message?.value[0]}${message?.attempt}`);
      await world.runUntil(message?.ack() as Promise<void>);
    }
    assert.deepEqual(seen, ["a1", "b1", "c1"], `wrong deliveries when the consumer is closed after ${at / 4} ms`);
    await world.runUntil(others.close());
  }
});

/**
 * Tests pausing and listing queues, the state shared between handles, the order of batched messages and the default
 * timeout, on the simulated clock.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { json } from "../../src/client/kv/codec.ts";
import { addClient } from "../jobs/program.ts";

const numbers = (length: number): string[] => Array.from({ length }, (_, n) => `${n}`);
const withLarge = (length: number): string[] => numbers(length).map((n, at) => (at % 90 === 1 ? n.padEnd(70_000) : n));

test("stalled calls cause only one warning per process, and none in an outage or if defaultTimeoutMs is set", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  for (const [options, warnings] of [
    [{ defaultTimeoutMs: Number.POSITIVE_INFINITY }, 0],
    [{}, 1],
    [{}, 1],
  ] as const) {
    const world = new MemoryWorld();
    const { store } = world.client();
    const queue = new Quorate(store, options).queue("mail");
    await world.runUntil(queue.send("before"));
    const before = mock.callCount();
    store.faults.refuse(20_000);
    await world.runUntil(queue.sendAll(["a", "b"]));
    assert.equal(mock.callCount(), before);
    const slowUntil = store.clock.now() + 70_000;
    store.faults.latencyMs = () => (store.clock.now() < slowUntil ? 10_000 : 0.5);
    await world.runUntil(queue.send("stalled"));
    assert.equal(mock.callCount(), warnings);
  }
  assert.match(String(mock.calls[0]?.arguments[0]), /defaultTimeoutMs/);
});

test("defaultTimeoutMs limits how long a call waits for an unreachable cluster, unless the call sets timeoutMs", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const q = new Quorate(store, { defaultTimeoutMs: 500 });
  const calls: (() => Promise<unknown>)[] = [
    () => q.queue("a").send("x"),
    () => q.queue("a").sendAll(["x", "y"], { key: "k" }),
    () => q.topic("a").publish("x"),
    () => q.topic("a").publishAll(["x", "y"], { key: "k" }),
    () => q.tasks.type("a").submit("x"),
  ];
  for (const call of calls) await world.runUntil(call());
  store.faults.refuse(20_000);
  for (const call of calls) {
    const from = store.clock.now();
    await assert.rejects(world.runUntil(call()), { code: /TIMEOUT|OUTCOME_UNKNOWN/ });
    assert.ok(store.clock.now() - from < 600, String(call));
  }
  await world.runUntil(q.queue("a").send("x", { timeoutMs: 60_000 }));
});

test("defaultTimeoutMs does not limit waits for a message or a lock, and does not make a send wait for capacity", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store, { defaultTimeoutMs: 500 });
  const queue = q.queue("a", { maxLength: 1 });
  const held = await world.runUntil(addClient(world).q.lock("a").acquire());
  const waiting = Promise.all([queue.consumer().receive(), q.lock("a").acquire()]);
  await world.advance(3_000);
  await world.runUntil(Promise.all([queue.send("x"), held.release(), waiting]));
  await assert.rejects(world.runUntil(queue.send("y")), { code: "QUEUE_FULL" });
});

for (const options of [{}, { key: "k" }]) {
  test(`pause() stops deliveries to both existing and new consumers, without using attempts: ${JSON.stringify(options)}`, async () => {
    const world = new MemoryWorld();
    const queue = addClient(world).q.queue("mail");
    const seen: string[] = [];
    const consume = (): void => {
      const { q, sleep } = addClient(world);
      const handle = async ({ value, attempt }: { value: string; attempt: number }): Promise<void> => {
        seen.push(`${value}/${attempt}`);
        await sleep(1_000);
      };
      q.queue("mail").process(handle, { prefetch: 4, pollMs: 60_000 });
    };
    await world.runUntil(queue.sendAll(numbers(4), options));
    consume();
    await world.advance(500);
    await world.runUntil(queue.pause());
    consume();
    await world.runUntil(queue.send("4", { ...options, delayMs: 100 }));
    await world.advance(10_000);
    assert.equal(seen.length, 1);
    assert.equal((await world.runUntil(queue.length())).held, 0);
    assert.equal(await world.runUntil(queue.isPaused()), true);
    await world.runUntil(queue.resume());
    await world.advance(6_000);
    assert.equal(await world.runUntil(queue.isPaused()), false);
    assert.deepEqual("key" in options ? seen : seen.toSorted(), ["0/1", "1/1", "2/1", "3/1", "4/1"]);
  });
}

test("queues, topics and groups are listed by name", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const names = ["a", "a-b", "a/b", "ü"];
  for (const name of names) {
    await world.runUntil(
      Promise.all([q.queue(name).send(""), q.topic(name).publish(""), q.topic("a").group(name).create()]),
    );
  }
  const listed = await world.runUntil(Promise.all([q.queueNames(), q.topicNames(), q.topic("a").groupNames()]));
  assert.deepEqual(listed, [names, names, names]);
});

test("maxLength is enforced when each request creates a new queue handle, however many other queues are in use", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const sends = numbers(30).flatMap((n) => {
    for (const other of numbers(300)) q.queue(other);
    return [q.queue("a", { maxLength: 10 }).send(n), q.tasks.type("a", { maxLength: 10 }).submit(n)];
  });
  await world.runUntil(Promise.allSettled(sends));
  assert.equal((await world.runUntil(q.queue("a").length())).ready, 10);
  assert.equal((await world.runUntil(q.tasks.type("a").length())).waiting, 10);
});

test("handles with the same name batch their writes together and share leases, but keep their own codecs and options", async (t) => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const grants = t.mock.method(q.store, "grantLease");
  await world.runUntil(
    Promise.all(
      numbers(100).flatMap((id) => [q.queue("a").send(id, { id }), q.topic("a").publish(id), q.counter("a").add(1)]),
    ),
  );
  assert.ok((await world.runUntil(q.kv.put("mark", ""))).revision < 20);
  assert.equal(grants.mock.callCount(), 2);
  await assert.rejects(world.runUntil(q.queue("a", { maxLength: 5 }).send("")), { code: "QUEUE_FULL" });
  await assert.rejects(world.runUntil(q.queue("a", { partitions: 2 }).send("")), { code: "MISMATCH" });
  await assert.rejects(world.runUntil(q.topic("a", { partitions: 2 }).publish("")), { code: "MISMATCH" });
  await world.runUntil(q.queue("a", { codec: json<string>() }).send("text", { priority: 0 }));
  assert.equal((await world.runUntil(q.queue("a").consumer().receive()))[0]?.value, '"text"');
});

for (const [limits, options] of [
  [{}, {}],
  [{ maxLength: 20 }, { timeoutMs: 600_000 }],
  [{}, { delayMs: 50 }],
] as const) {
  test(`concurrent sendAll() calls with the same key each have their messages delivered in order: ${JSON.stringify([limits, options])}`, async () => {
    const world = new MemoryWorld();
    const seen: { value: string; messageId: string }[] = [];
    addClient(world)
      .q.queue("chat")
      .process(async ({ value, messageId }) => void seen.push({ value: value.trim(), messageId }));
    const send = () =>
      addClient(world)
        .q.queue("chat", limits)
        .sendAll(withLarge(100), { key: "k", ...options });
    const results = await world.runUntil(Promise.all([send(), send()]));
    await world.advance(10_000);
    for (const sent of results) {
      const messageIds = sent.map(({ messageId }) => messageId);
      assert.deepEqual(
        seen.filter(({ messageId }) => messageIds.includes(messageId)),
        messageIds.map((messageId, n) => ({ value: `${n}`, messageId })),
      );
    }
    assert.equal(seen.length, 200);
  });
}

test("publishAll keeps the order of large and small messages in a partition", async () => {
  for (const [partitions, options] of [
    [8, { key: "k" }],
    [1, {}],
  ] as const) {
    const world = new MemoryWorld();
    const topic = addClient(world).q.topic("chat", { partitions });
    const seen: string[] = [];
    await world.runUntil(topic.group("g").create());
    await world.runUntil(topic.publishAll(withLarge(100), options));
    topic.group("g").process(async ({ value }) => void seen.push(value.trim()));
    await world.advance(10_000);
    assert.deepEqual(seen, numbers(100));
  }
});

test("when a poison message crashes its consumers, only that message is dead-lettered, and messages with a key are still processed", async () => {
  for (let seed = 1; seed <= 6; seed++) {
    const world = new MemoryWorld(seed);
    const queue = addClient(world).q.queue("mail");
    await world.runUntil(queue.send("poison", seed % 2 === 0 ? { key: "p" } : {}));
    for (const key of ["a", "b", "p"]) await world.runUntil(queue.send(key, { key }));
    await world.runUntil(queue.send("plain"));
    for (let starts = 0; starts < 7; starts++) {
      const { q, process, sleep } = addClient(world);
      const handle = async ({ value }: { readonly value: string }): Promise<void> => {
        await sleep(value === "poison" ? 100 : 300);
        if (value === "poison") process.kill();
      };
      q.queue("mail").process(handle, { concurrency: 5 });
      await world.advance(10_000);
    }
    assert.deepEqual(await world.runUntil(queue.length()), { ready: 0, grouped: 0, delayed: 0, held: 0, dead: 1 });
    assert.equal((await world.runUntil(queue.deadLetters.list().next())).value?.value, "poison");
  }
});

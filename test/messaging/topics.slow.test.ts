import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { type MemoryClient, MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { bytes, json } from "../../src/client/kv/codec.ts";
import { SeededRandom } from "../../src/server/consensus/random.ts";
import type { Topic } from "../../src/work/topics/topic.ts";
import type { TopicConsumer } from "../../src/work/topics/topic-consumer.ts";
import type { TopicMessage } from "../../src/work/topics/topic-message.ts";

interface TestClient extends MemoryClient {
  readonly q: Quorate;
}

function addClient(world: MemoryWorld, sessionTtlMs = 4_000): TestClient {
  const client = world.client();
  return { ...client, q: new Quorate(client.store, { sessionTtlMs }) };
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

/** Receives and acknowledges batches until it has at least `count` messages, and returns them. */
async function take<T>(consumer: TopicConsumer<T>, count: number): Promise<TopicMessage<T>[]> {
  const got: TopicMessage<T>[] = [];
  while (got.length < count) {
    const batch = await consumer.receive({ max: 20, timeoutMs: 30_000 });
    await Promise.all(batch.map((message) => message.ack()));
    got.push(...batch);
  }
  return got;
}

test("every consumer group receives every message, and a group's members share the messages", async () => {
  const world = new MemoryWorld(2);
  const clients = [1, 2, 3].map(() => addClient(world));
  const seen = { billing: new Map<string, number>(), search: new Map<string, number>() };
  const shares = [0, 0];
  const startMember = (at: number, name: "billing" | "search") =>
    (clients[at] as TestClient).q
      .topic("orders")
      .group(name)
      .process(async ({ value }) => {
        seen[name].set(value, (seen[name].get(value) ?? 0) + 1);
        if (name === "billing") shares[at] = (shares[at] ?? 0) + 1;
      });
  const workers = [startMember(0, "billing"), startMember(1, "billing"), startMember(2, "search")];
  await world.advance(3_000);
  const topic = (clients[2] as TestClient).q.topic("orders");
  const values = Array.from({ length: 300 }, (_, n) => `${n}`);
  await world.runUntil(Promise.all(values.map((value) => topic.publish(value, { key: value }))));
  await world.advance(10_000);
  for (const group of [seen.billing, seen.search]) {
    assert.deepEqual([...group.keys()].sort(), values.toSorted());
    assert.ok([...group.values()].every((times) => times === 1));
  }
  assert.ok(
    shares.every((share) => share > 30),
    `shares: ${shares.join()}`,
  );
  await world.runUntil(Promise.all(workers.map((worker) => worker.drain())));
  assert.deepEqual(await world.runUntil(topic.group("billing").lag()), {
    messages: 0,
    partitions: Array.from({ length: 8 }, () => 0),
    dead: 0,
  });
});

test("messages with the same key are delivered one at a time and in order while members join, leave and crash", async () => {
  for (const seed of [1, 2, 3, 4]) {
    const world = new MemoryWorld(seed);
    const codec = json<{ key: string; n: number }>();
    const got = new Map<string, number[]>();
    const busy = new Map<string, TestClient>();
    const startMember = () => {
      const client = addClient(world);
      const worker = client.q
        .topic("orders", { codec, partitions: 4 })
        .group("g", { attempts: 100 })
        .process(
          async ({ value, attempt }) => {
            const other = busy.get(value.key);
            assert.ok(
              other === undefined || !other.process.alive,
              `two messages with key ${value.key} were processed concurrently`,
            );
            busy.set(value.key, client);
            await new Promise<void>((done) => client.q.store.clock.after(3, done));
            busy.delete(value.key);
            if (value.n % 9 === 4 && attempt === 1) throw new Error("once");
            const numbers = got.get(value.key) ?? [];
            if (numbers.at(-1) !== value.n) numbers.push(value.n);
            got.set(value.key, numbers);
          },
          { concurrency: 4, retry: { baseMs: 20 } },
        );
      return { ...client, worker };
    };
    const members = [startMember(), startMember()];
    const publishers = [addClient(world), addClient(world)].map(({ q }) => q.topic("orders", { codec, partitions: 4 }));
    const publishing = Promise.all(
      ["a", "b", "c", "d", "e/f", "g"].map(async (key, at) => {
        for (let n = 0; n < 40; n++) await publishers[at % 2]?.publish({ key, n }, { key });
      }),
    );
    await world.advance(40);
    members[0]?.process.kill();
    members.push(startMember());
    await world.advance(2_000);
    members.push(startMember());
    await world.advance(3_000);
    await world.runUntil(members[1]?.worker.drain() ?? Promise.resolve());
    await world.runUntil(publishing);
    await world.advance(40_000);
    for (const [key, numbers] of got) {
      assert.deepEqual(
        numbers,
        Array.from({ length: 40 }, (_, n) => n),
        `${key}, seed ${seed}`,
      );
    }
    assert.equal(got.size, 6);
    await world.runUntil(Promise.all(members.slice(2).map(({ worker }) => worker.drain())));
  }
});

test("with concurrent publishers and lost responses, each publisher's offsets increase and no message is lost or duplicated", async () => {
  const world = new MemoryWorld(7);
  const clients = [1, 2, 3, 4].map(() => addClient(world));
  clients[1]?.rate.jump(60_000);
  const offsets: string[] = [];
  await world.runUntil(
    Promise.all(
      clients.map(async ({ q, store }, at) => {
        const topic = q.topic("log", { partitions: 1 });
        for (let n = 0; n < 30; n++) {
          if (n % 10 === 3) store.faults.nextWrites(n % 20 === 3 ? "applied" : "lost");
          const { offset } = await topic.publish(`${at}/${n}`);
          offsets.push(offset);
        }
      }),
    ),
  );
  const [{ q }] = clients as [TestClient];
  const got = await world.runUntil(take(q.topic("log", { partitions: 1 }).group("g").consumer(), 120));
  assert.equal(new Set(got.map(({ value }) => value)).size, 120);
  assert.deepEqual(got.map(({ offset }) => offset).sort(), [...offsets].sort());
  for (let at = 0; at < 4; at++) {
    const own = got
      .toSorted((a, b) => (a.offset < b.offset ? -1 : 1))
      .filter(({ value }) => value.startsWith(`${at}/`));
    assert.deepEqual(
      own.map(({ value }) => value),
      Array.from({ length: 30 }, (_, n) => `${at}/${n}`),
    );
  }
});

test("messages acknowledged out of order are not redelivered after a member's session expires, and its late acks are rejected", async () => {
  const world = new MemoryWorld(3);
  const [one, two, sender] = [addClient(world), addClient(world), addClient(world)];
  const topicOf = ({ q }: TestClient) => q.topic("orders", { partitions: 1 });
  await world.runUntil(topicOf(sender).publishAll(["a", "b", "c", "d"]));
  const first = topicOf(one).group("g").consumer();
  const got: TopicMessage<string>[] = [];
  while (got.length < 4) got.push(...(await world.runUntil(first.receive({ max: 4 }))));
  await world.runUntil(Promise.all([got[1]?.ack(), got[3]?.ack([{ type: "put", request: put("effect", "d") }])]));
  // A prefetched message is counted once it has been running for 50 ms.
  await world.advance(100);
  one.process.pause();
  const second = topicOf(two).group("g").consumer();
  const rest = await world.runUntil(take(second, 2));
  assert.deepEqual(
    rest.map(({ value, attempt }) => [value, attempt]),
    [
      ["a", 2],
      ["c", 2],
    ],
  );
  assert.ok((rest[0]?.fence ?? 0n) > (got[0]?.fence ?? 0n));
  one.process.resume();
  await assert.rejects(world.runUntil(got[0]?.ack() ?? Promise.resolve()), { code: "SESSION_LOST" });
  await assert.rejects(world.runUntil(second.receive({ timeoutMs: 3_000 })), { code: "TIMEOUT" });
  assert.equal((await world.runUntil(two.q.kv.get("effect")))?.value, "d");
  await world.runUntil(second.close());
});

test("acknowledged messages are not redelivered after a member leaves, even if an earlier message is unacknowledged", async () => {
  const world = new MemoryWorld(17);
  const { q } = addClient(world);
  const topic = q.topic("orders", { partitions: 1 });
  await world.runUntil(topic.publishAll(["0", "1", "2", "3"]));
  const first = topic.group("g").consumer();
  const got = [...(await world.runUntil(first.receive({ max: 4 })))];
  while (got.length < 4) got.push(...(await world.runUntil(first.receive())));
  for (const message of got.slice(1)) await world.runUntil(message.ack());
  await world.runUntil(got[0]?.retry({ delayMs: 60_000 }) as Promise<void>);
  await world.runUntil(first.close());
  const second = topic.group("g").consumer();
  const [message] = await world.runUntil(second.receive({ timeoutMs: 10_000 }));
  assert.equal(message?.value, "0");
  await assert.rejects(world.runUntil(second.receive({ timeoutMs: 10_000 })), { code: "TIMEOUT" });
  await world.runUntil(message?.ack());
  await world.runUntil(second.close());
});

test("a partition is reassigned when its member is disposed, even with unsettled messages", async () => {
  const world = new MemoryWorld(20);
  const { q } = addClient(world);
  const topic = q.topic("orders", { partitions: 1 });
  await world.runUntil(topic.publishAll(["a", "b", "c"]));
  const first = topic.group("g").consumer();
  const [message] = await world.runUntil(first.receive({ timeoutMs: 10_000 }));
  await world.runUntil(first[Symbol.asyncDispose]());
  assert.equal(message?.held, false);
  const second = topic.group("g").consumer();
  const got = await world.runUntil(take(second, 3));
  assert.deepEqual(got.map(({ value, attempt }) => `${value} ${attempt}`).sort(), ["a 2", "b 1", "c 1"]);
  await world.runUntil(second[Symbol.asyncDispose]());
});

test("a group starts at its configured position, and can seek backwards and forwards", async () => {
  const world = new MemoryWorld(4);
  const { q } = addClient(world);
  const topic = q.topic("orders", { partitions: 2 });
  await world.runUntil(topic.publishAll(["0", "1", "2"]));
  await world.advance(1_000);
  const late = topic.group("late", { from: "latest" });
  await world.runUntil(late.create());
  const time = q.store.clock.wallClock();
  const { offset } = await world.runUntil(topic.publish("3", { key: "k" }));
  await world.runUntil(topic.publish("4", { key: "k" }));
  const values = (messages: readonly TopicMessage<string>[]) => messages.map(({ value }) => value).sort();
  const early = topic.group("early");
  assert.deepEqual(values(await world.runUntil(take(early.consumer(), 5))), ["0", "1", "2", "3", "4"]);
  const consumer = late.consumer();
  assert.deepEqual(values(await world.runUntil(take(consumer, 2))), ["3", "4"]);
  await world.runUntil(late.seek("earliest"));
  assert.deepEqual(values(await world.runUntil(take(consumer, 5))), ["0", "1", "2", "3", "4"]);
  await world.runUntil(late.seek({ time }));
  assert.deepEqual(values(await world.runUntil(take(consumer, 2))), ["3", "4"]);
  await world.runUntil(late.seek({ offset }));
  assert.deepEqual(values(await world.runUntil(take(consumer, 2))), ["3", "4"]);
  await world.runUntil(late.seek("earliest"));
  await world.runUntil(late.seek("latest"));
  await assert.rejects(world.runUntil(consumer.receive({ timeoutMs: 3_000 })), { code: "TIMEOUT" });
  assert.equal((await world.runUntil(late.lag())).messages, 0);
  await assert.rejects(late.seek({ offset: "ff-00" }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(world.runUntil(q.topic("orders", { partitions: 3 }).publish("x")), { code: "MISMATCH" });
  await world.runUntil(consumer.close());
});

test("a message that was received before a seek cannot be acknowledged", async () => {
  const world = new MemoryWorld(5);
  const { q } = addClient(world);
  const topic = q.topic("orders", { partitions: 1 });
  await world.runUntil(topic.publish("a"));
  const group = topic.group("g");
  const [held] = await world.runUntil(group.consumer().receive());
  await world.runUntil(group.seek("earliest"));
  await assert.rejects(world.runUntil(held?.ack() ?? Promise.resolve()), { code: "FENCED" });
  assert.equal((await world.runUntil(group.lag())).messages, 1);
});

test("a message that exhausts its attempts becomes a dead letter of its consumer group, and can be replayed there", async () => {
  const world = new MemoryWorld(6);
  const { q } = addClient(world);
  const topic = q.topic("orders", { partitions: 2 });
  let isBroken = true;
  const seen: string[] = [];
  const group = topic.group("g", { attempts: 2 });
  const worker = group.process(
    async ({ value, attempt }) => {
      if (value === "poison" && isBroken) throw new Error("broken");
      seen.push(`${value}${attempt}`);
    },
    { retry: { baseMs: 50 } },
  );
  await world.runUntil(topic.publish("poison", { key: "k" }));
  await world.runUntil(topic.publish("next", { key: "k" }));
  await world.advance(3_000);
  assert.deepEqual(seen, ["next1"]);
  const [letter] = await world.runUntil(collect(group.deadLetters.list()));
  assert.deepEqual([letter?.value, letter?.reason, letter?.attempts, letter?.key], ["poison", "Error: broken", 2, "k"]);
  assert.equal((await world.runUntil(group.lag())).dead, 1);
  isBroken = false;
  assert.equal(await world.runUntil(group.deadLetters.replay(letter?.offset ?? "")), true);
  assert.equal(await world.runUntil(group.deadLetters.replay(letter?.offset ?? "")), false);
  await world.advance(3_000);
  assert.deepEqual(seen, ["next1", "poison1"]);
  assert.equal((await world.runUntil(group.lag())).dead, 0);
  await world.runUntil(worker.drain());
  for (const kind of ["a", "c", "e", "f", "j", "u", "x"]) {
    assert.equal(await world.runUntil(q.kv.count({ prefix: `topic/orders//g/g/${kind}/` })), 0, kind);
  }
});

test("a message that is waiting for a retry does not block its partition, and survives a change of members", async () => {
  const world = new MemoryWorld(16);
  const [one, two] = [addClient(world), addClient(world)];
  const seen: string[] = [];
  let isRepaired = false;
  const startWorker = ({ q }: TestClient) =>
    q
      .topic("orders", { partitions: 1 })
      .group("g")
      .process(
        async ({ value }) => {
          if (value === "0" && !isRepaired) throw new Error("not now");
          seen.push(value);
        },
        { retry: { baseMs: 600_000, maxMs: 600_000 }, concurrency: 8 },
      );
  const first = startWorker(one);
  const topic = two.q.topic("orders", { partitions: 1 });
  await world.runUntil(topic.publishAll(Array.from({ length: 500 }, (_, n) => `${n}`)));
  await world.advance(30_000);
  assert.equal(new Set(seen).size, 499);
  assert.equal((await world.runUntil(topic.group("g").lag())).messages, 1);
  await world.runUntil(first.drain());
  isRepaired = true;
  const second = startWorker(two);
  await world.advance(30_000);
  assert.equal(seen.length, 500, "each message must be processed once");
  assert.equal((await world.runUntil(topic.group("g").lag())).messages, 0);
  assert.equal(await world.runUntil(two.q.kv.count({ prefix: "topic/orders//g/g/f/" })), 0);
  await world.runUntil(second.drain());
});

test("a message that crashes group members eventually becomes a dead letter, and adjacent messages do not", async () => {
  const world = new MemoryWorld(8);
  const sender = addClient(world).q.topic("orders", { partitions: 1 });
  await world.runUntil(sender.publishAll(["0", "1", "poison", "3", "4"]));
  const done: string[] = [];
  for (let at = 0; at < 12; at++) {
    const victim = addClient(world);
    const group = victim.q.topic("orders", { partitions: 1 }).group("g", { attempts: 3 });
    let isDead = false;
    group.process(
      async ({ value }) => {
        if (value === "poison" && !isDead) {
          isDead = true;
          victim.process.kill();
        }
        if (!isDead) done.push(value);
      },
      { concurrency: 8 },
    );
    await world.advance(8_000);
    if (!isDead) break;
  }
  assert.deepEqual([...new Set(done)].sort(), ["0", "1", "3", "4"]);
  const letters = await world.runUntil(collect(sender.group("g").deadLetters.list()));
  assert.deepEqual(
    letters.map(({ value }) => value),
    ["poison"],
  );
  assert.match(letters[0]?.reason ?? "", /delivered 3 times/);
});

test("large messages are stored in chunks, which retention deletes with the message", async () => {
  const world = new MemoryWorld(9);
  const { q } = addClient(world);
  const topic = q.topic("files", { codec: bytes, partitions: 2, retainMs: 5_000, trimMs: 3_600_000 });
  const file = Uint8Array.from({ length: 1_000_000 }, (_, at) => at % 251);
  await world.runUntil(topic.publishAll([file, file.subarray(0, 10)]));
  const consumer = topic.group("g").consumer();
  const got = await world.runUntil(take(consumer, 2));
  assert.deepEqual(
    got.map(({ value }) => value.length).toSorted((a, b) => a - b),
    [10, 1_000_000],
  );
  assert.deepEqual(got.find(({ value }) => value.length > 10)?.value, file);
  assert.equal(await world.runUntil(topic.trim()), 0);
  await world.advance(6_000);
  assert.equal(await world.runUntil(topic.trim()), 2);
  for (const prefix of ["b/", "y/", "l/"]) {
    assert.equal(await world.runUntil(q.kv.count({ prefix: `topic/files//${prefix}` })), 0, prefix);
  }
  await world.runUntil(consumer.close());
});

test("retention by age or size keeps messages that a group has not processed, unless retainUndone is false", async () => {
  const world = new MemoryWorld(10);
  const { q } = addClient(world);
  const options = { partitions: 1, trimMs: 3_600_000 };
  const topic = q.topic("orders", { ...options, retainMs: 1_000 });
  const group = topic.group("slow");
  await world.runUntil(group.create());
  await world.runUntil(topic.publishAll(Array.from({ length: 100 }, (_, n) => `${n}`)));
  await world.advance(5_000);
  assert.equal(await world.runUntil(topic.trim()), 0);
  const consumer = group.consumer({ prefetch: 40 });
  await world.runUntil(take(consumer, 40));
  await world.runUntil(consumer.close());
  const { messages } = await world.runUntil(group.lag());
  assert.equal(await world.runUntil(topic.trim()), 100 - messages);
  assert.equal((await world.runUntil(group.lag())).messages, messages);
  const bySize = q.topic("orders", { ...options, retainBytes: 100, retainUndone: false });
  const retained = await world.runUntil(q.kv.count({ prefix: "topic/orders//l/" }));
  assert.equal(retained, messages);
  // These messages have 5 bytes each, and the new ones 10.
  assert.equal(await world.runUntil(bySize.trim()), messages - 20);
  await world.runUntil(bySize.publishAll(Array.from({ length: 50 }, (_, n) => `new ${100 + n}`)));
  assert.equal(await world.runUntil(bySize.trim()), 60);
  assert.equal(await world.runUntil(q.kv.count({ prefix: "topic/orders//l/" })), 10);
});

test("one trim deletes all expired messages, however many of them are large", async () => {
  const world = new MemoryWorld(14);
  const { q } = addClient(world);
  const topic = q.topic("files", { partitions: 1, retainMs: 1_000, trimMs: 3_600_000 });
  await world.runUntil(topic.publishAll(Array.from({ length: 50 }, () => "x".repeat(70_000))));
  await world.advance(5_000);
  assert.equal(await world.runUntil(topic.trim()), 50);
  assert.equal(await world.runUntil(q.kv.count({ prefix: "topic/files//b/" })), 0);
});

test("messages beyond retainBytes are trimmed once a slow group has processed them", async () => {
  const world = new MemoryWorld(15);
  const { q } = addClient(world);
  const topic = q.topic("orders", { partitions: 1, retainBytes: 100, trimMs: 3_600_000 });
  const group = topic.group("slow");
  await world.runUntil(group.create());
  for (const batch of ["old", "new"]) {
    await world.runUntil(topic.publishAll(Array.from({ length: 50 }, (_, n) => `${batch} ${n}`)));
    assert.equal(await world.runUntil(topic.trim()), 0);
  }
  const consumer = group.consumer();
  await world.runUntil(take(consumer, 100));
  // 12 messages of 9 bytes reach the limit.
  assert.equal(await world.runUntil(topic.trim()), 88);
  await world.runUntil(consumer.close());
});

test("retention works with many groups, and keeps messages for a group that is created during the trim", async () => {
  const world = new MemoryWorld(19);
  const { q, store } = addClient(world);
  const topic = q.topic("orders", { partitions: 1, retainMs: 1_000, trimMs: 3_600_000 });
  await world.runUntil(topic.publishAll(["a", "b", "c"]));
  await world.runUntil(
    Promise.all(Array.from({ length: 200 }, (_, n) => topic.group(`${n}`, { from: "latest" }).create())),
  );
  await world.advance(5_000);
  const txn = store.txn.bind(store);
  let isFirst = true;
  // Create a group after trim() has read the groups, but before it deletes messages.
  store.txn = async (...call) => {
    const reply = await txn(...call);
    if (isFirst) {
      isFirst = false;
      await topic.group("new").create();
    }
    return reply;
  };
  assert.equal(await world.runUntil(topic.trim()), 0);
  await world.runUntil(topic.group("new").drop());
  assert.equal(await world.runUntil(topic.trim()), 3);
});

test("a message from a publisher whose clock is behind is delivered, even after retention deleted all earlier messages", async () => {
  const world = new MemoryWorld(18);
  const [one, two] = [addClient(world), addClient(world)];
  two.rate.wallShiftMs = -60_000;
  const options = { partitions: 1, retainMs: 1_000, trimMs: 3_600_000 };
  const [topic, behind] = [one, two].map(({ q }) => q.topic("orders", options)) as [Topic<string>, Topic<string>];
  const seen: string[] = [];
  const worker = topic.group("g").process(async ({ value }) => void seen.push(value));
  for (const round of [1, 2]) {
    await world.runUntil(topic.publish(`${round} by one`));
    await world.advance(10_000);
    assert.equal(await world.runUntil(topic.trim()), 1);
    await world.runUntil(behind.publish(`${round} by two`));
    await world.advance(10_000);
    assert.equal(await world.runUntil(topic.trim()), 1);
  }
  assert.deepEqual(seen, ["1 by one", "1 by two", "2 by one", "2 by two"]);
  await world.runUntil(worker.drain());
});

test("messages that retention deletes before they are processed are reported through onLost or MESSAGES_LOST", async () => {
  for (const hasOnLost of [true, false]) {
    const world = new MemoryWorld(11);
    const { q } = addClient(world);
    const options = { partitions: 1, trimMs: 3_600_000, retainMs: 1_000, retainUndone: false };
    const topic = q.topic("orders", options);
    const group = topic.group("slow");
    await world.runUntil(group.create());
    const published = await world.runUntil(topic.publishAll(Array.from({ length: 30 }, (_, n) => `${n}`)));
    await world.advance(2_000);
    assert.equal(await world.runUntil(topic.trim()), 30);
    await world.runUntil(topic.publish("new"));
    const losses: unknown[] = [];
    const consumer = group.consumer(hasOnLost ? { onLost: (loss) => losses.push(loss) } : {});
    if (!hasOnLost) {
      await assert.rejects(world.runUntil(consumer.receive({ timeoutMs: 10_000 })), {
        code: "MESSAGES_LOST",
        message: /up to 30 messages of partition 0/,
      });
    }
    const [message] = await world.runUntil(take(consumer, 1));
    assert.equal(message?.value, "new");
    if (hasOnLost) assert.deepEqual(losses, [{ partition: 0, count: 30, offset: published.at(-1)?.offset }]);
    await world.advance(2_000);
    assert.equal(await world.runUntil(q.kv.count({ prefix: "topic/orders//g/slow/v/" })), 0);
    assert.equal((await world.runUntil(group.lag())).messages, 0);
    await world.runUntil(consumer.close());
  }
});

test("lost messages are reported only once, even if store latency delays the deletion of the loss record", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const world = new MemoryWorld(seed);
    const { q, store } = addClient(world);
    const random = new SeededRandom(seed);
    store.faults.latencyMs = () => random.below(60);
    const options = { partitions: 1, trimMs: 3_600_000, retainMs: 1_000, retainUndone: false };
    const topic = q.topic("orders", options);
    const group = topic.group("slow");
    await world.runUntil(group.create());
    await world.runUntil(topic.publishAll(["1", "2", "3"]));
    await world.advance(2_000);
    assert.equal(await world.runUntil(topic.trim()), 3);
    const consumer = group.consumer();
    await assert.rejects(world.runUntil(consumer.receive({ timeoutMs: 10_000 })), { code: "MESSAGES_LOST" });
    await world.runUntil(topic.publish("new"));
    const [message] = await world.runUntil(take(consumer, 1));
    assert.equal(message?.value, "new");
    await world.runUntil(consumer.close());
  }
});

test("a client that publishes to and consumes a topic trims it automatically", async () => {
  const world = new MemoryWorld(12);
  const { q } = addClient(world);
  const topic = q.topic("orders", { retainMs: 1_000, trimMs: 1_000 });
  const worker = topic.group("g").process(async () => undefined);
  await world.runUntil(topic.publishAll(["a", "b", "c"]));
  await world.advance(10_000);
  assert.equal(await world.runUntil(q.kv.count({ prefix: "topic/orders//l/" })), 0);
  await world.runUntil(worker.drain());
});

test("all partitions resume after an outage that is shorter than the session TTL", async () => {
  for (let beginsAt = 0; beginsAt < 16; beginsAt++) {
    const world = new MemoryWorld(beginsAt + 1);
    const { q, store } = addClient(world, 120_000);
    const topic = addClient(world).q.topic("orders", { partitions: 3 });
    await world.runUntil(Promise.all(["a", "b", "c", "d"].map((value) => topic.publish(value, { key: value }))));
    await world.runUntil(topic.publish("x".repeat(70_000)));
    const seen = new Set<string>();
    const worker = q
      .topic("orders", { partitions: 3 })
      .group("g", { attempts: 50 })
      .process(async ({ value }) => void seen.add(value.slice(0, 1)), { concurrency: 2 });
    await world.advance(beginsAt / 2);
    store.faults.refuse(7_000);
    await world.advance(30_000);
    assert.deepEqual(
      [...seen].sort(),
      ["a", "b", "c", "d", "x"],
      `wrong deliveries when the outage starts after ${beginsAt / 2} ms`,
    );
    await world.runUntil(worker.drain());
  }
});

test("invalid arguments are rejected with INVALID_ARGUMENT", () => {
  const { q } = addClient(new MemoryWorld());
  const refused = { code: "INVALID_ARGUMENT" };
  assert.throws(() => q.topic("orders", { partitions: 0 }), refused);
  assert.throws(() => q.topic("orders", { retainMs: -1 }), refused);
  assert.throws(() => q.topic("a//b"), refused);
  assert.throws(() => q.topic("orders").group(""), refused);
  assert.throws(() => q.topic("orders").group("g", { from: "yesterday" as "latest" }), refused);
  assert.throws(() => q.topic("orders").group("g").consumer({ prefetch: 0 }), refused);
});

function put(key: string, value: string) {
  return { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
}

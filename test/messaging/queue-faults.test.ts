/** Tests that a queue recovers from outages, lost responses and malformed keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import type { Queue } from "../../src/work/queue/queue.ts";
import { addClient } from "../jobs/program.ts";

const SESSION_MS = 120_000;
/** Longer than a request's timeout, but shorter than the session's TTL. */
const OUTAGE_MS = 7_000;

test("all messages, including grouped ones, are delivered after an outage that is shorter than the session TTL", async () => {
  for (let beginsAt = 0; beginsAt < 24; beginsAt++) {
    const world = new MemoryWorld(beginsAt + 1);
    const { store } = world.client();
    const q = new Quorate(store, { sessionTtlMs: SESSION_MS });
    const sender = new Quorate(world.client().store);
    const queue = sender.queue("mail", { attempts: 50 });
    const big = "x".repeat(70_000);
    const seen = new Set<string>();
    for (let n = 0; n < 4; n++) await world.runUntil(queue.send(`line ${n}`, { key: "a" }));
    for (let n = 0; n < 4; n++) await world.runUntil(queue.send(`plain ${n}`));
    for (let n = 0; n < 2; n++) await world.runUntil(queue.send(`${n}${big}`));
    await world.runUntil(queue.send("delayed", { delayMs: 5 }));
    await world.runUntil(q.kv.get("anything"));
    const worker = q.queue("mail", { attempts: 50 }).process(async ({ value }) => void seen.add(value.slice(0, 8)), {
      concurrency: 2,
    });
    await world.advance(beginsAt / 2);
    store.faults.refuse(OUTAGE_MS);
    // Wait much less than the session TTL, so that recovery cannot rely on the session expiring.
    await world.advance(OUTAGE_MS + 25_000);
    assert.equal(seen.size, 11, `outage after ${beginsAt / 2} ms: only ${[...seen].join()}`);
    await world.runUntil(worker.drain());
  }
});

test("every message is delivered once if responses are lost during claims", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 200 }] as const) {
    for (let skipped = 0; skipped < 8; skipped++) {
      const world = new MemoryWorld(skipped + 1);
      const { store } = world.client();
      const q = new Quorate(store, { sessionTtlMs: SESSION_MS });
      const queue = new Quorate(world.client().store).queue("mail");
      await world.runUntil(queue.sendAll(["a", "b", "c"]));
      await world.runUntil(queue.sendAll(["d", "e"], { key: "k" }));
      const seen: string[] = [];
      const worker = q.queue("mail").process(async ({ value, attempt }) => void seen.push(`${value}${attempt}`), {
        concurrency: 2,
      });
      await world.advance(skipped);
      store.faults.nextWrites(outcome, outcome);
      await world.advance(20_000);
      assert.deepEqual(seen.sort(), ["a1", "b1", "c1", "d1", "e1"], `${JSON.stringify(outcome)} after ${skipped} ms`);
      await world.runUntil(worker.drain());
    }
  }
});

test("a poison message that crashes its consumers is dead-lettered, and the other messages that they held are processed", async () => {
  const world = new MemoryWorld();
  await world.runUntil(addClient(world).q.queue("mail").sendAll(["one", "poison", "two", "three"]));
  const done = new Set<string>();
  for (let starts = 0; starts < 7; starts++) {
    const { q, process, sleep } = addClient(world);
    const handle = async ({ value }: { readonly value: string }): Promise<void> => {
      if (value === "poison") process.kill();
      await sleep(20);
      done.add(value);
    };
    q.queue("mail").process(handle, { concurrency: 4 });
    await world.advance(10_000);
  }
  assert.deepEqual([...done].toSorted(), ["one", "three", "two"]);
  const { deadLetters } = addClient(world).q.queue("mail");
  const { value: letter } = await world.runUntil(deadLetters.list().next());
  assert.match(letter?.reason ?? "", /delivered 5 times/);
  assert.equal(letter?.value, "poison");
});

test("malformed messages written by another client become dead letters, and valid messages are still delivered", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const queue = q.queue("mail");
  await world.runUntil(queue.send("good"));
  await world.runUntil(queue.send("good", { key: "k" }));
  const messageId = "0".repeat(22);
  await world.runUntil(q.kv.put(`queue/mail//m/00/5/${messageId}`, "no envelope"));
  await world.runUntil(q.kv.put(`queue/mail//d/000000000001/1${messageId.slice(1)}`, "{}\n"));
  const seen: string[] = [];
  const worker = queue.process(async ({ value }) => void seen.push(value));
  await world.advance(5_000);
  assert.deepEqual(seen, ["good", "good"]);
  const reasons: string[] = [];
  await world.runUntil(
    (async () => {
      for await (const { reason } of queue.deadLetters.list()) reasons.push(reason);
    })(),
  );
  assert.equal(reasons.length, 2);
  for (const reason of reasons) assert.match(reason, /MALFORMED|is malformed/);
  await world.runUntil(worker.drain());
});

test("a large message whose chunks were deleted becomes a dead letter", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const queue = q.queue("mail");
  await world.runUntil(queue.send("x".repeat(600_000)));
  const chunks = await world.runUntil(q.kv.count({ prefix: "queue/mail//b/" }));
  assert.equal(chunks, 3);
  await world.runUntil(q.kv.delete({ prefix: "queue/mail//b/" }));
  const worker = queue.process(async () => assert.fail("an unreadable message was delivered"));
  await world.advance(5_000);
  assert.deepEqual(await world.runUntil(queue.length()), { ready: 0, grouped: 0, delayed: 0, held: 0, dead: 1 });
  await world.runUntil(worker.drain());
});

test("delayed and replayed messages join their message group promptly, even if the group's last sender has a clock that is a minute ahead", async () => {
  const world = new MemoryWorld();
  const [skewedClient, normalClient] = [world.client(), world.client()];
  skewedClient.rate.wallShiftMs = 60_000;
  const [ahead, queue] = [skewedClient, normalClient].map(({ store }) =>
    new Quorate(store).queue("mail", { attempts: 1 }),
  ) as [Queue<string>, Queue<string>];
  const consumer = queue.consumer();
  await world.runUntil(queue.send("dead", { key: "a" }));
  const [dead] = await world.runUntil(consumer.receive());
  await world.runUntil(ahead.send("first", { key: "a" }));
  await world.runUntil(queue.send("delayed", { key: "a", delayMs: 50 }));
  await world.runUntil(dead?.reject("not now") as Promise<void>);
  await world.advance(1_000);
  const before = world.server.keyspace.revision;
  await world.advance(5_000);
  assert.ok(world.server.keyspace.revision - before < 20, "moving the delayed message is retried in a busy loop");
  assert.deepEqual(await world.runUntil(queue.deadLetters.replay(dead?.messageId ?? "")), true);
  const seen: string[] = [];
  for (let left = 3; left > 0; left--) {
    const [message] = await world.runUntil(consumer.receive({ timeoutMs: 5_000 }));
    seen.push(message?.value ?? "");
    await world.runUntil(message?.ack() as Promise<void>);
  }
  assert.deepEqual(seen, ["first", "delayed", "dead"]);
  await world.runUntil(consumer.close());
});

test("send, publish and submit honour their timeout or abort signal during an outage", async () => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const [queue, topic, type] = [q.queue("mail"), q.topic("news", { partitions: 1 }), q.tasks.type<null, null>("job")];
  await world.runUntil(Promise.all([queue.send("there"), topic.publish("there"), type.submit(null)]));
  store.faults.refuse(60_000);
  const sends = (options: { readonly signal?: AbortSignal; readonly timeoutMs?: number }) =>
    Promise.allSettled([queue.send("a", options), topic.publish("a", options), type.submit(null, options)]);
  const codes = async (settled: ReturnType<typeof sends>): Promise<readonly string[]> =>
    (await world.runUntil(settled)).map((result) =>
      result.status === "rejected" ? result.reason.code : result.status,
    );
  const first = sends({ timeoutMs: 2_000 });
  await world.advance(10);
  const controller = new AbortController();
  const second = sends({ signal: controller.signal });
  store.clock.after(1_000, () => controller.abort());
  // The second set of calls is still queued behind the first when it is aborted, so it is never written.
  assert.deepEqual(await codes(second), ["ABORTED", "ABORTED", "ABORTED"]);
  assert.deepEqual(await codes(first), ["OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN"]);
  assert.ok(store.clock.now() < 5_000);
  await world.advance(70_000);
  assert.equal((await world.runUntil(queue.length())).ready, 1);
});

test("an aborted send of a large message leaves no orphaned chunks, even while the sender stays connected", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const [queue, topic] = [q.queue("mail"), q.topic("news")];
  await world.runUntil(Promise.all([queue.send("small", { id: "1" }), topic.publish("small")]));
  const large = "x".repeat(3_000_000);
  for (const passed of [0, 1, 2, 5, 20]) {
    const stop = new AbortController();
    const { signal } = stop;
    const sends = Promise.allSettled([queue.send(large, { signal }), topic.publish(large, { signal })]);
    await world.advance(passed);
    stop.abort();
    await world.runUntil(sends);
  }
  assert.equal((await world.runUntil(queue.send(large, { id: "1" }))).duplicate, true);
  await world.advance(1_000);
  const [ready, published] = [
    (await world.runUntil(queue.length())).ready,
    (await world.runUntil(topic.group("all").lag())).messages,
  ];
  const chunksOf = (kind: string): Promise<number> => world.runUntil(q.kv.count({ prefix: `${kind}//b/` }));
  assert.equal(await chunksOf("queue/mail"), 12 * (ready - 1));
  assert.equal(await chunksOf("topic/news"), 12 * (published - 1));
});

/** Released and current clients share a topic, as they do during a deploy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const options = { skip: missingHistory(LATEST) };
const load = async () => (await importLatest("./core")).Quorate;

test(`with members of ${LATEST} in a group, every partition has one owner and stays there`, options, async () => {
  const Old = await load();
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const consumers = [];
  const claims = () => world.runUntil(Array.fromAsync(q.kv.range({ prefix: "topic/t//g/g/c/" })));
  const assertSettled = async () => {
    await world.advance(2_000);
    const before = await claims();
    assert.deepEqual(
      consumers.flatMap(({ partitions }) => partitions).sort((a, b) => a - b),
      [0, 1, 2, 3, 4, 5, 6, 7],
    );
    await world.advance(3_000);
    assert.deepEqual(await claims(), before);
  };
  for (const Client of [Old, Quorate, Old, Quorate, Quorate, Quorate]) {
    consumers.push(new Client(world.client().store).topic("t").group("g").consumer());
    consumers.at(-1).receive().catch(String);
    await assertSettled();
  }
  for (let left = 0; left < 3; left++) {
    await world.runUntil(consumers.shift().close());
    await assertSettled();
  }
  assert.deepEqual(
    consumers.map(({ partitions }) => partitions.length).sort((a, b) => a - b),
    [2, 3, 3],
  );
});

test(`retainBytes counts the chunks of messages that ${LATEST} published`, options, async () => {
  const Old = await load();
  const world = new MemoryWorld();
  const published = new Old(world.client().store).topic("t", { partitions: 1 });
  for (let count = 0; count < 6; count++) await world.runUntil(published.publish("x".repeat(300_000)));
  const topic = new Quorate(world.client().store).topic("t", { partitions: 1, retainBytes: 850_000 });
  assert.equal(await world.runUntil(topic.trim()), 3);
});

test(`a member of ${LATEST} takes over a partition with a parked key`, options, async () => {
  const Old = await load();
  const world = new MemoryWorld();
  const { store, process } = world.client();
  const topic = new Quorate(store, { sessionTtlMs: 4_000 }).topic("t", { partitions: 1 });
  const values = Array.from({ length: 300 }, (_, n) => `${n}`);
  await world.runUntil(topic.publishAll(values, { key: "slow" }));
  await world.runUntil(topic.publish("other", { key: "other" }));
  const done = [];
  const handle = async ({ value }) => void done.push(value);
  topic.group("g").process((message) => (message.key === "slow" ? message.snooze(600_000) : handle(message)));
  await world.advance(3_000);
  process.kill();
  new Old(world.client().store).topic("t", { partitions: 1 }).group("g").process(handle);
  await world.advance(20_000);
  assert.deepEqual(done, ["other", ...values]);
});

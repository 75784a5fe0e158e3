/** No key, member or retention limit of a topic is starved without a warning. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { captureWarnings } from "../manual/arguments/support.ts";

const HOUR_MS = 3_600_000;
const numbers = (length) => Array.from({ length }, (_, n) => `${n}`);

function fixture(options = {}) {
  const world = new MemoryWorld(1);
  const client = () => {
    const { store, process } = world.client();
    const q = new Quorate(store, { sessionTtlMs: 4_000 });
    const topic = q.topic("t", { partitions: 1, trimMs: HOUR_MS, ...options });
    const sleep = (ms) => new Promise((resolve) => store.clock.after(ms, resolve));
    return { q, process, topic, sleep, group: topic.group("g") };
  };
  const first = client();
  const lag = async () => (await world.runUntil(first.group.lag())).messages;
  const count = (prefix) => world.runUntil(first.q.kv.count({ prefix: `topic/t//${prefix}` }));
  return { ...first, world, client, lag, count };
}

for (const [how, block] of Object.entries({
  snoozed: (message) => message.snooze(20_000),
  "backing off": (message) => message.retry({ delayMs: 20_000 }),
  "being handled": (_, sleep) => sleep(20_000),
})) {
  test(`other keys pass the backlog of a key that is ${how}, which then continues in order`, async () => {
    const f = fixture();
    await f.world.runUntil(f.topic.publishAll(numbers(700), { key: "slow" }));
    await f.world.runUntil(f.topic.publish("other", { key: "other" }));
    const [done, attempts] = [[], []];
    f.group.process(
      async (message) => {
        if (message.value === "0" && attempts.push(message.attempt) === 1) await block(message, f.sleep);
        if (message.held) done.push(message.value);
      },
      { concurrency: 2 },
    );
    await f.world.advance(10_000);
    assert.deepEqual([done, await f.lag()], [["other"], 700]);
    await f.world.advance(30_000);
    assert.deepEqual([done, await f.lag()], [["other", ...numbers(700)], 0]);
    assert.deepEqual(attempts, { snoozed: [1, 1], "backing off": [1, 2], "being handled": [1] }[how]);
    assert.equal((await f.count("g/g/f/")) + (await f.count("g/g/a/")), 0);
  });
}

for (const hasKeys of [true, false]) {
  test(`500 delayed messages ${hasKeys ? "with" : "without"} keys block nothing, and keep their delays`, async () => {
    const f = fixture();
    const values = [...numbers(500), "last"];
    await f.world.runUntil(Promise.all(values.map((value) => f.topic.publish(value, hasKeys ? { key: value } : {}))));
    const done = [];
    const handle = async (message) =>
      message.value !== "last" && message.attempt === 1 ? message.retry({ delayMs: 20_000 }) : done.push(message.value);
    f.group.process(handle, { concurrency: 16 });
    await f.world.advance(19_000);
    assert.deepEqual(done, ["last"]);
    await f.world.advance(20_000);
    assert.deepEqual([done.sort(), await f.lag()], [values.sort(), 0]);
  });
}

test("keys that are snoozed again and again do not occupy the only handler", async () => {
  const f = fixture();
  for (const key of [...numbers(20), "other"]) await f.world.runUntil(f.topic.publish(key, { key }));
  const done = [];
  f.group.process(async (message) => {
    await f.sleep(100);
    return message.key === "other" ? done.push(message.key) : message.snooze(200);
  });
  await f.world.advance(10_000);
  assert.deepEqual(done, ["other"]);
});

test("parked keys lose no message and keep their order while members crash and leave", async () => {
  const f = fixture();
  const keys = ["a", "b", "c", "d"];
  const done = new Map(keys.map((key) => [key, []]));
  await f.world.runUntil(Promise.all(numbers(250).flatMap((n) => keys.map((key) => f.topic.publish(n, { key })))));
  const { clock } = f.q.store;
  const start = clock.now();
  /** When each key can get past its messages 0 and 100, in seconds. */
  const opens = { a: [25, 45], b: [3, 35], c: [14, 16], d: [0, 0] };
  const join = () => {
    const member = f.client();
    const handle = async (message) => {
      const at = opens[message.key][["0", "100"].indexOf(message.value)] ?? 0;
      const waitMs = start + at * 1_000 - clock.now();
      if (waitMs > 0) return await message.snooze(waitMs);
      await message.ack();
      done.get(message.key).push(message.value);
    };
    return { ...member, worker: member.group.process(handle, { concurrency: 3 }) };
  };
  for (const end of ["kill", "drain", "kill"]) {
    const member = join();
    await f.world.advance(11_000);
    assert.equal(done.get("d").length, 250);
    if (end === "kill") member.process.kill();
    else await f.world.runUntil(member.worker.drain());
  }
  join();
  await f.world.advance(30_000);
  for (const key of keys) assert.deepEqual(done.get(key), numbers(250), key);
  assert.equal(await f.lag(), 0);
});

test("the position advances when retention has deleted a parked key's messages", async () => {
  const f = fixture({ retainMs: 1_000, retainUndone: false });
  await f.world.runUntil(f.topic.publishAll(numbers(400), { key: "slow" }));
  await f.world.runUntil(f.topic.publish("other", { key: "other" }));
  const losses = [];
  const handle = async (message) => (message.key === "slow" ? message.snooze(10_000) : undefined);
  f.group.process(handle, { onLost: (loss) => losses.push(loss) });
  await f.world.advance(5_000);
  assert.equal(await f.world.runUntil(f.topic.trim()), 401);
  await f.world.advance(10_000);
  assert.deepEqual([losses.length, await f.count("g/g/f/")], [1, 0]);
});

test("the limit on out-of-order acknowledgements is reported once, and ends with the message", async (t) => {
  const warnings = captureWarnings(t);
  const f = fixture();
  await f.world.runUntil(f.topic.publishAll(numbers(300), { key: "slow" }));
  await f.world.runUntil(f.topic.publishAll(numbers(10_500)));
  let isFirst = true;
  const handle = async (message) => {
    if (!isFirst) return;
    isFirst = false;
    await message.snooze(100_000);
  };
  f.group.process(handle, { concurrency: 64 });
  await f.world.advance(90_000);
  assert.ok((await f.lag()) > 300);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /partition 0 of group "g" of topic "t" is blocked by .* key "slow": 10000 later.*reject/);
  await f.world.advance(30_000);
  assert.equal(await f.lag(), 0);
});

test("the memory limit for parked keys is reported, and all messages are still delivered", async (t) => {
  const warnings = captureWarnings(t);
  const f = fixture();
  await f.world.runUntil(Promise.all(numbers(3_600).map((n) => f.topic.publish(n, { key: n.padEnd(512, "x") }))));
  const handle = async (message) => (message.attempt === 1 ? message.retry({ delayMs: 20_000 }) : undefined);
  f.group.process(handle, { concurrency: 32 });
  await f.world.advance(10_000);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /key "0x+": \d+ keys or messages are waiting for a retry/);
  await f.world.advance(60_000);
  assert.equal(await f.lag(), 0);
});

test("members get equal shares, and a join or a leave moves only the partitions that it must", async () => {
  const f = fixture({ partitions: 8 });
  const consumers = [];
  let owners = [];
  const moved = async () => {
    await f.world.advance(2_000);
    const sizes = consumers.map(({ partitions }) => partitions.length);
    assert.ok(Math.max(...sizes) - Math.min(...sizes) <= 1, sizes.join());
    const before = owners;
    owners = numbers(8).map((_, at) => consumers.find(({ partitions }) => partitions.includes(at)));
    assert.ok(!owners.includes(undefined));
    return owners.filter((owner, at) => owner !== before[at]).length;
  };
  for (let size = 1; size <= 9; size++) {
    consumers.push(f.client().group.consumer());
    consumers.at(-1).receive().catch(String);
    assert.equal(await moved(), Math.floor(8 / size));
  }
  while (consumers.length > 1) {
    const leaving = consumers.shift();
    const held = leaving.partitions.length;
    await f.world.runUntil(leaving.close());
    assert.equal(await moved(), held);
  }
});

for (const [bytes, published, retainBytes] of [
  [100, 1_500, 20_000],
  [50_000, 40, 300_000],
  [300_000, 12, 1_000_000],
]) {
  test(`trim() leaves about retainBytes of ${bytes}-byte messages, also when trims run at once`, async () => {
    const f = fixture({ retainBytes });
    await f.world.runUntil(f.topic.publishAll(Array(published).fill("x".repeat(bytes - 3))));
    await f.world.runUntil(Promise.all([f.topic.trim(), f.topic.trim()]));
    const left = (await f.count("l/")) * bytes;
    assert.ok(left >= retainBytes && left <= retainBytes * (1 + 1 / 32) + bytes, `${left} bytes are left`);
    assert.equal(await f.count("b/"), bytes === 300_000 ? 8 : 0);
  });
}

test("a group without members that keeps a topic above retainBytes is reported", async (t) => {
  const warnings = captureWarnings(t);
  const f = fixture({ retainBytes: 100 });
  await f.world.runUntil(f.topic.group("forgotten").create());
  await f.world.runUntil(f.topic.publishAll(numbers(100)));
  assert.equal(await f.world.runUntil(f.topic.trim()), 0);
  assert.match(warnings.join(), /topic "t" exceeds retainBytes because group "forgotten".*drop\(\)/);
});

test("retention keeps the payload of a large dead letter until the letter is gone", async () => {
  const f = fixture({ retainBytes: 1 });
  const large = "x".repeat(70_000);
  const [{ offset }] = await f.world.runUntil(f.topic.publishAll([large, large, "last"]));
  const worker = f.group.process(async (message) => (message.offset === offset ? message.reject("no") : undefined));
  await f.world.advance(2_000);
  await f.world.runUntil(worker.drain());
  await f.world.runUntil(f.topic.trim());
  assert.deepEqual([await f.count("l/"), await f.count("b/")], [1, 1]);
  await f.world.runUntil(f.group.deadLetters.replay(offset));
  await f.world.runUntil(f.topic.trim());
  const [message] = await f.world.runUntil(f.group.consumer().receive());
  assert.equal(message.value, large);
  await f.world.runUntil(message.ack());
  await f.world.runUntil(f.topic.trim());
  assert.deepEqual([await f.count("b/"), await f.count("k/")], [0, 0]);
});

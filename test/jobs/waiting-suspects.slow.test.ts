/** Interrupted work that waits for a long last attempt does not stop new work, and is neither lost nor repeated. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { SharedLimit } from "../../src/work/handlers/shared-limit.ts";

const VIDEO_MS = 300_000;
const names = (prefix: string, count: number) => Array.from({ length: count }, (_, n) => `${prefix} ${n}`);

function tasks(attempts: number) {
  return {
    send: (q, name) => q.tasks.type("mail").submit(name),
    start: (q, handle, options) => q.tasks.define("mail", handle, { attempts }).start(options),
  };
}

function messages(isKeyed: boolean) {
  return {
    send: (q, name) => q.queue("mail").send(name, isKeyed ? { key: name } : {}),
    start: (q, handle, options) => q.queue("mail").process(({ value }) => handle(value), options),
  };
}

const topic = {
  create: (q) => q.topic("mail", { partitions: 1 }),
  send: (q, name, key) => topic.create(q).publish(name, { key }),
  start: (q, handle, options) =>
    topic
      .create(q)
      .group("g", { from: "earliest" })
      .process(({ value }) => handle(value), options),
};

/** Crashes a process with `videos` videos and the mails `old`, and starts another, whose first video is then running. */
async function afterCrash(
  source,
  old: readonly string[],
  { videos = 1, limit = 0, keyOf = (_: string) => undefined } = {},
) {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const run = (promise) => world.runUntil(promise);
  const send = async (list) => {
    for (const name of list) await run(source.send(q, name, keyOf(name)));
  };
  const boot = () => {
    const { store, process } = world.client();
    const client = new Quorate(store);
    const seen = { started: [] as string[], running: 0, most: 0, videos: 0 };
    const sleep = (ms: number) => new Promise<void>((resolve) => store.clock.after(ms, resolve));
    const shared = limit > 0 ? { sharedLimit: new SharedLimit({ concurrency: limit }) } : {};
    const count = async (ms: number) => {
      seen.most = Math.max(seen.most, ++seen.running);
      await sleep(ms);
      seen.running--;
    };
    const convert = () => (seen.videos++, limit > 0 ? count(VIDEO_MS) : sleep(VIDEO_MS));
    return {
      process,
      seen,
      startVideos: (concurrency = 4, options = shared) =>
        client.tasks.define("video", convert, { attempts: 2 }).start({ concurrency, ...options }),
      startMails: (msOf, concurrency = 2, options = shared) =>
        source.start(client, (name) => (seen.started.push(name), count(msOf(name))), { concurrency, ...options }),
    };
  };
  await run(q.tasks.type("video").submitAll(names("video", videos).map((input) => ({ input }))));
  await send(old);
  const first = boot();
  first.startVideos(videos, {});
  first.startMails(() => VIDEO_MS, Math.max(1, old.length), {});
  await world.advance(5_000);
  first.process.kill();
  await world.advance(30_000);
  const second = boot();
  second.startVideos();
  await world.advance(10_000);
  assert.equal(second.seen.videos, 1);
  return { world, run, send, boot, ...second };
}

const SOURCES = {
  tasks: tasks(5),
  "tasks on their last attempts": tasks(2),
  "queue messages": messages(false),
  "message groups": messages(true),
  "topic messages": topic,
};

for (const [what, source] of Object.entries(SOURCES)) {
  const old = names("old", 6);

  test(`new work passes interrupted ${what}, which run once after the video`, async () => {
    const { world, send, seen, startMails } = await afterCrash(source, old);
    startMails(() => 100);
    await send(["new"]);
    await world.advance(VIDEO_MS - 20_000);
    assert.deepEqual(seen.started, ["new"]);
    await world.advance(30_000);
    assert.deepEqual(seen.started.toSorted(), ["new", ...old]);
    assert.ok(seen.most <= 2);
  });

  test(`interrupted ${what} stay within the concurrency if new work is running when their wait ends`, async () => {
    const { world, send, seen, startMails } = await afterCrash(source, old);
    startMails((name) => (name.startsWith("new") ? VIDEO_MS + 60_000 : 100));
    await world.advance(5_000);
    await send(names("new", 2));
    await world.advance(VIDEO_MS + 30_000);
    assert.deepEqual(seen.started.toSorted(), names("new", 2));
    await world.advance(90_000);
    assert.deepEqual([seen.started.toSorted(), seen.most], [[...names("new", 2), ...old], 2]);
  });

  for (const stop of what.startsWith("tasks") ? ["drain", "pause"] : ["drain"]) {
    test(`${stop}() hands interrupted ${what} back`, async () => {
      const { world, run, boot, seen, startMails } = await afterCrash(source, old);
      const worker = startMails(() => 100);
      await world.advance(5_000);
      await run(worker[stop]({ timeoutMs: 1_000 }));
      const other = boot();
      other.startMails(() => 100);
      await world.advance(20_000);
      assert.deepEqual([seen.started, other.seen.started.toSorted()], [[], old]);
    });
  }
}

test("tasks that wait take no slot of a shared limit, and stay within it afterwards", async () => {
  const old = names("old", 4);
  const { world, send, seen, startMails } = await afterCrash(tasks(5), old, { videos: 3, limit: 2 });
  startMails(() => 100, 4);
  await send(["new"]);
  await world.advance(20_000);
  assert.deepEqual(seen.started, ["new"]);
  await world.advance(3 * VIDEO_MS);
  assert.deepEqual([seen.started.toSorted(), seen.videos, seen.running, seen.most], [["new", ...old], 3, 0, 2]);
});

test("a worker leaves the last attempts beyond its concurrency to others", async () => {
  const { world, boot } = await afterCrash(tasks(5), [], { videos: 5 });
  const others = [boot(), boot()];
  for (const { startVideos } of others) startVideos();
  await world.advance(20_000);
  assert.equal(others[0].seen.videos + others[1].seen.videos, 1);
});

test("last attempts that have waited for another type go to other workers when one of them starts", async () => {
  const { world, boot, seen, startMails } = await afterCrash(tasks(2), names("old", 6));
  startMails(() => VIDEO_MS);
  await world.advance(5_000);
  const other = boot();
  other.startMails(() => 100);
  await world.advance(VIDEO_MS + 20_000);
  assert.deepEqual([seen.started.length, other.seen.started.length], [1, 4]);
});

test("a topic reads past a backlog of interrupted messages, and keeps the order of their key", async () => {
  const [old, later] = [names("old", 300), names("later", 400)];
  const keyOf = (name: string) => (name === "new" ? "other" : "key");
  const { world, send, seen, startMails } = await afterCrash(topic, old, { keyOf });
  startMails(() => 1);
  await send([...later, "new"]);
  await world.advance(20_000);
  assert.deepEqual(seen.started, ["new"]);
  await world.advance(VIDEO_MS);
  assert.deepEqual(seen.started, ["new", ...old, ...later]);
});

/** Listing and watching. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineWallets, scripted, setUp } from "./world.ts";

test("a list yields each key with the prefix once, across pages and a compaction", async () => {
  const { world, run, connect } = setUp();
  const wallets = defineWallets(connect().q);
  const keys = Array.from({ length: 100 }, (_, at) => `eu/é ${at + 100}`);
  await run(Promise.all([...keys, "eu", "us/1"].map((key) => wallets.get(key).set(1))));
  const list = wallets.list({ prefix: "eu/" });
  const { value: first } = await run(list.next());
  await run(wallets.get("us/2").set(1));
  world.server.compact();
  assert.deepEqual(
    [first, ...(await run(Array.fromAsync(list)))],
    keys.map((key) => ({ key, state: { cents: 1 } })),
  );
});

test("a watch yields the state at once, skips to the latest, and ignores a change of the alarms alone", async () => {
  const { world, run, connect } = setUp();
  const { q, store } = connect();
  const { type, call } = scripted(q, { alarms: { ring() {} } });
  const stop = new AbortController();
  const watch = type.watch("k", { signal: stop.signal });
  const next = async () => (await run(watch.next())).value;
  assert.equal(await next(), null);
  for (let at = 0; at < 3; at++) await run(call(({ state }) => state.count++));
  await world.advance(10);
  assert.deepEqual(await next(), { count: 3 });
  await run(call((entity) => entity.setAlarm("ring", { delayMs: 1e6 })));
  const pending = watch.next();
  await world.advance(10);
  store.faults.cutWatches();
  await run(type.erase("k"));
  assert.deepEqual(await run(pending), { value: null, done: false });
  stop.abort();
  assert.equal(await next(), undefined);
});

test("a watch ends when its loop is left while it waits, and when its client closes", async () => {
  const { run, connect } = setUp();
  const { q } = connect();
  const [left, closed] = [defineWallets(q).watch("a"), defineWallets(q).watch("a")];
  await run(Promise.all([left.next(), closed.next()]));
  const pending = [left.next(), closed.next()];
  await run(left.return());
  assert.equal((await run(pending[0])).done, true);
  await run(q.close());
  assert.equal((await run(pending[1])).done, true);
});

/** Counts the client's watches of the store. */
function countWatches(store) {
  const counts = { opened: 0, signals: [] };
  const watch = store.watch.bind(store);
  store.watch = (request, call) => {
    counts.opened += 1;
    counts.signals.push(call.signal);
    return watch(request, call);
  };
  return counts;
}

test("the watches of one key share a read and a watch of the store, which ends with the last of them", async () => {
  const { run, connect } = setUp();
  const { q, store, requests } = connect();
  const counts = countWatches(store);
  const stop = new AbortController();
  const watches = Array.from({ length: 50 }, (_, at) =>
    defineWallets(q).watch("ada", at === 0 ? {} : { signal: stop.signal }),
  );
  const next = async () => (await run(Promise.all(watches.map((watch) => watch.next())))).map(({ value }) => value);
  assert.deepEqual(await next(), Array(50).fill(null));
  assert.equal(requests.length, 1);
  const writer = defineWallets(connect().q).get("ada");
  await run(writer.set(1));
  const states = await next();
  assert.deepEqual(states, Array(50).fill({ cents: 1 }));
  assert.notEqual(states[0], states[1]);
  stop.abort();
  await run(writer.set(2));
  assert.deepEqual(await next(), [{ cents: 2 }, ...Array(49).fill(undefined)]);
  await run(watches[0].return());
  assert.deepEqual([counts.opened, counts.signals[0].aborted], [1, true]);

  const idle = new AbortController();
  assert.deepEqual((await run(defineWallets(q).watch("ada", { signal: idle.signal }).next())).value, { cents: 2 });
  await run(writer.set(3));
  idle.abort();
  assert.deepEqual([counts.opened, counts.signals[1].aborted], [2, true]);
});

test("a new watch starts with the current state and never goes back, although the key's earlier watch is behind", async () => {
  const { world, run, connect } = setUp();
  const { q, store } = connect();
  const held = [];
  const watch = store.watch.bind(store);
  store.watch = async function* (request, call) {
    for await (const batch of watch(request, call)) {
      if (batch.events.length > 0) await new Promise((release) => held.push(release));
      yield batch;
    }
  };
  const wallets = defineWallets(q);
  const early = wallets.watch("ada");
  await run(early.next());
  await world.advance(10);
  for (const cents of [1, 2]) await run(wallets.get("ada").set(cents));
  const late = wallets.watch("ada");
  assert.deepEqual((await run(late.next())).value, { cents: 2 });
  const pending = late.next();
  held.shift()();
  assert.deepEqual((await run(early.next())).value, { cents: 1 });
  await run(wallets.get("ada").set(3));
  for (let batch = 0; batch < 2; batch++) {
    held.shift()?.();
    await world.advance(10);
  }
  assert.deepEqual((await run(pending)).value, { cents: 3 });
});

test("an error of the store's watch reaches each watch of the key, and a later watch starts afresh", async () => {
  const { run, connect } = setUp();
  const { q, store } = connect();
  const watch = store.watch.bind(store);
  const refusal = new Error("refused");
  store.watch = () => {
    throw refusal;
  };
  const wallets = defineWallets(q);
  const outcomes = await run(Promise.allSettled([1, 2].map(() => Array.fromAsync(wallets.watch("ada")))));
  assert.deepEqual(
    outcomes.map(({ reason }) => reason),
    [refusal, refusal],
  );
  store.watch = watch;
  const later = wallets.watch("ada");
  await run(later.next());
  await run(wallets.get("ada").set(1));
  assert.deepEqual((await run(later.next())).value, { cents: 1 });
});

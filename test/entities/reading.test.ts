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

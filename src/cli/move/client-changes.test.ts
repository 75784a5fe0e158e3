import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { Kv } from "../../client/kv/kv.ts";
import { putOp, putRequest } from "../../client/kv/requests.ts";
import { countKeys, MARKER_KEY, Marker, readUnfinishedCopy } from "./marker.ts";

const identity = { moveId: "id", source: "source" };

/** Runs `body` on an unfinished copy with the keys "a" and "leased". */
function withCopy(body, isOld = false) {
  const world = new MemoryWorld();
  const { store } = world.client();
  const kv = Kv.on(store);
  const marker = new Marker(identity);
  const guarded = marker.guard(store);
  const oldMarker = isOld ? [putOp(MARKER_KEY, "run id source")] : [];
  const write = (...ops) =>
    (isOld ? store : guarded).txn({ compare: [], success: [...ops, ...oldMarker], failure: [] });
  const run = async () => {
    await (isOld ? write() : marker.claim(store, false));
    const { id } = await store.grantLease(60);
    await write(putOp("a", "v"), putOp("leased", "v", id));
    const compact = async () => await store.compact((await kv.if().commit()).revision);
    await body({ store, kv, guarded, write, compact, expire: () => store.revokeLease(id) });
  };
  return world.runUntil(run());
}

async function isKept({ store }) {
  const keys = await countKeys(store);
  assert.equal((await readUnfinishedCopy(store)).isUsed, true);
  await assert.rejects(new Marker(identity).claim(store, true), /another client/);
  assert.equal(await countKeys(store), keys);
}

async function isDiscarded({ store }) {
  await new Marker(identity).claim(store, true);
  assert.equal(await countKeys(store), 1);
}

for (const [name, change, check] of [
  ["a new key", ({ kv }) => kv.put("b", "v"), isKept],
  ["a deletion", ({ kv }) => kv.delete("a"), isKept],
  ["the deletion of a leased key", ({ kv }) => kv.delete("leased"), isKept],
  ["a compacted deletion", ({ kv, compact }) => kv.delete("a").then(compact), isKept],
  ["an expiry", ({ expire }) => expire(), isDiscarded],
  ["a compaction", ({ compact }) => compact(), isDiscarded],
] as const) {
  test(`${name} ${check === isKept ? "blocks" : "allows"} a rerun, before or after the last write, also of 0.7`, async () => {
    for (const isOld of [false, true])
      for (const writes of [0, 1, 20])
        await withCopy(async (copy) => {
          await change(copy);
          for (let n = 0; n < writes; n++) await copy.write(putOp(`z${n}`, "v"));
          await check(copy);
        }, isOld);
  });
}

test("an expiry early in a long copy needs no history", () =>
  withCopy(async (copy) => {
    await copy.expire();
    for (let n = 0; n < 20; n++) await copy.write(putOp(`z${n}`, "v"));
    await copy.compact();
    await isDiscarded(copy);
  }));

test("the put of a large value is the move's own, and hides no deletion", async () => {
  for (const check of [isDiscarded, isKept])
    await withCopy(async (copy) => {
      if (check === isKept) await copy.kv.delete("a");
      await copy.guarded.put(putRequest("large", "v"));
      await check(copy);
    });
});

test("a change while the copy is being discarded stops this run and the next", async (t) => {
  for (const value of ["newer", undefined])
    await withCopy(async ({ store, kv }) => {
      const txn = store.txn.bind(store);
      const { mock } = t.mock.method(store, "txn", async (request) => {
        if (request.success.length > 1) {
          mock.restore();
          await (value ? kv.put("a", value) : kv.delete("a"));
        }
        return await txn(request);
      });
      await assert.rejects(new Marker(identity).claim(store, true), /another client/);
      assert.equal((await kv.get("a"))?.value, value);
      await isKept({ store });
    });
});

test("a watch that skips a deletion does not allow a rerun", async (t) => {
  for (const isProgressReported of [true, false])
    await withCopy(async ({ store, kv, expire }) => {
      await kv.delete("a");
      if (!isProgressReported) await expire();
      const watch = store.watch.bind(store);
      t.mock.method(store, "watch", async function* (request) {
        for await (const batch of watch(request)) {
          if (batch.events[0]?.kv.key !== "a") yield batch;
          else if (isProgressReported) yield { ...batch, events: [] };
        }
      });
      assert.match((await readUnfinishedCopy(store)).change.detail, /its history lacks revision \d+/);
      await isKept({ store });
    });
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { Kv } from "../../client/kv/kv.ts";
import { restore } from "../backup/restore.ts";
import { causeOf } from "./advice.ts";
import { requireNoWrites } from "./later-writes.ts";
import { countKeys, Marker, readUnfinishedCopy } from "./marker.ts";
import { verifyCopy } from "./verify.ts";

const identity = { moveId: "id", source: "/my dätä" };
const leases = new Map([[0x777n, 60]]);
const saved = ["a", "leased", "z"].map((key) => ({
  key,
  value: "v",
  version: 1,
  createRevision: 2,
  lease: key === "leased" ? 0x777n : 0n,
}));

async function copied() {
  const world = new MemoryWorld();
  const { store } = world.client();
  const run = (promise) => world.runUntil(promise);
  const marker = new Marker(identity);
  const copy = () => run(restore(marker.guard(store), saved, { overwrite: false, leases }));
  await run(marker.claim(store, false));
  await copy();
  const verify = (elapsedMs) => run(verifyCopy(store, { metadata: { leases }, read: () => saved }, () => elapsedMs));
  const kv = Kv.on(store);
  return { world, store, kv, run, marker, copy, verify, revision: (await run(kv.if().commit())).revision };
}

test("a later run discards an unfinished copy, and excludes the earlier run", async () => {
  const { store, run, marker, copy } = await copied();
  assert.deepEqual(await run(readUnfinishedCopy(store)), { ...identity, isUsed: false });
  await run(new Marker(identity).claim(store, true));
  await assert.rejects(copy, /taken over/);
  await assert.rejects(run(marker.remove(store)), /taken over/);
  assert.equal(await run(countKeys(store)), 1);
});

test("a copy to which a client has written is not discarded", async () => {
  const { store, kv, run } = await copied();
  await run(kv.put("a", "newer"));
  assert.equal((await run(readUnfinishedCopy(store))).isUsed, true);
  await assert.rejects(run(new Marker(identity).claim(store, true)), /another client/);
});

test("a failed copy does not advise a merge", async () => {
  assert.match(await (await copied()).copy().catch(causeOf), /it was not overwritten$/);
});

for (const [problem, change] of Object.entries({
  '"a" has another value': (kv) => kv.put("a", "other"),
  '"a" is missing': (kv) => kv.delete("a"),
  '"leased" is missing': (kv) => kv.delete("leased"),
  '"leased" has gained or lost a lease': (kv) => kv.put("leased", "v"),
  "1 key that the source lacks": (kv) => kv.put("b", "v"),
})) {
  test(`a change is found in a target and in a source: ${problem}`, async () => {
    const { store, kv, run, verify, revision } = await copied();
    assert.equal(await verify(0), 3);
    await run(change(kv));
    await assert.rejects(verify(0), new RegExp(problem));
    await assert.rejects(run(requireNoWrites(store, revision)), /a client changed/);
  });
}

test("an expiry is no change", async () => {
  const { world, store, run, verify, revision } = await copied();
  await world.advance(62_000);
  assert.equal(await verify(62_000), 2);
  await run(requireNoWrites(store, revision));
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../api/quorate.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { Kv } from "../../client/kv/kv.ts";
import type { TransactionName } from "../../transactions/participant.ts";
import { branchKey, encodeBranch } from "../../transactions/store/layout.ts";
import { StoreParticipant } from "../../transactions/store/store-participant.ts";
import type { SavedKey } from "./format.ts";
import { restore } from "./restore.ts";

async function* saved(...names: string[]): AsyncGenerator<SavedKey> {
  for (const name of names) yield { key: name, value: "old", version: 1, createRevision: 2, lease: 0n };
}

test("a value written during a restore is preserved, unless overwriting is enabled", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const kv = Kv.on(store);
  const names = Array.from({ length: 150 }, (_, at) => `k${at + 100}`);
  await world.runUntil(kv.put("k240", "newer"));
  await assert.rejects(world.runUntil(restore(store, saved(...names), { leases: new Map(), overwrite: false })), {
    code: "CALL",
    message: /wrote the key "k240" during the restore, and it was not overwritten; 100 keys restored before that/,
  });
  assert.equal((await world.runUntil(kv.get("k240")))?.value, "newer");
  assert.equal(await world.runUntil(kv.count({ prefix: "" })), 101, "no key of the failed transaction may be written");
  assert.equal(
    (await world.runUntil(restore(store, saved(...names), { leases: new Map(), overwrite: true }))).keys,
    150,
  );
  assert.equal((await world.runUntil(kv.get("k240")))?.value, "old");
});

async function* keysOf(...keys: (Partial<SavedKey> & { key: string })[]): AsyncGenerator<SavedKey> {
  for (const one of keys) yield { value: "", version: 1, createRevision: 2, lease: 0n, ...one };
}

test("a restored lock keeps its holder until the lease expires, and the old lease ID cannot be renewed", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const lock = new Quorate(store).lock("job");
  const waiters = keysOf(
    { key: "lock/job//a1.1", value: "waiter", lease: 0xa1n, createRevision: 9 },
    { key: "lock/job//b2.1", value: "holder", lease: 0xb2n, createRevision: 5 },
  );
  await world.runUntil(
    restore(store, waiters, {
      overwrite: false,
      leases: new Map([
        [0xa1n, 10],
        [0xb2n, 10],
      ]),
    }),
  );
  assert.equal((await world.runUntil(lock.status())).holder?.label, "holder");
  assert.equal((await world.runUntil(store.keepLeaseAlive(0xb2n))).ttlSeconds, 0);
  assert.equal(await world.runUntil(lock.tryAcquire()), null);
  await world.advance(12_000);
  assert.notEqual(await world.runUntil(lock.tryAcquire()), null);
});

test("keys whose lease expires during the backup or the restore are skipped", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const slow = async function* (): AsyncGenerator<SavedKey> {
    yield* keysOf(...Array.from({ length: 101 }, (_, at) => ({ key: `k${at}`, lease: 0xabcn })));
    await new Promise<void>((resolve) => store.clock.after(10_000, resolve));
    yield* keysOf({ key: "x", lease: 8n }, { key: "y" });
  };
  const { keys, skipped } = await world.runUntil(
    restore(store, slow(), { overwrite: false, leases: new Map([[0xabcn, 5]]) }),
  );
  assert.deepEqual([keys, skipped, await world.runUntil(Kv.on(store).count({ prefix: "" }))], [101, 2, 1]);
});

test("a restored prepared transaction can be committed, and the key that it writes expires with the restored lease", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const name = "prepared" as TransactionName;
  const value = encodeBranch({ writes: new Map([["k", { value: "v", lease: 77n }]]), reads: [], hasRanges: false });
  await world.runUntil(
    restore(store, keysOf({ key: branchKey(name), value }), { overwrite: false, leases: new Map([[77n, 60]]) }),
  );
  await world.runUntil(new StoreParticipant("store", store).commit(name, {}));
  assert.equal((await world.runUntil(Kv.on(store).get("k")))?.value, "v");
  await world.advance(62_000);
  assert.equal(await world.runUntil(Kv.on(store).get("k")), null);
});

test("overwriting a per-writer counter restores its saved value, and its writers continue from there", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const [early, late] = [1, 2].map(() => new Quorate(world.client().store).counter("c", { layout: "per-writer" }));
  for (const amount of [1, 2, 4]) await world.runUntil(early.add(amount));
  const entries = await world.runUntil(Array.fromAsync(Kv.on(store).range({ prefix: "counter/c//value" })));
  await world.runUntil(Promise.all([early.add(100), late.add(200)]));
  const backup = keysOf(...entries.map(({ key, value }) => ({ key, value })));
  await world.runUntil(restore(store, backup, { leases: new Map(), overwrite: true }));
  assert.deepEqual([await world.runUntil(early.add()), await world.runUntil(late.add())], [8n, 9n]);
});

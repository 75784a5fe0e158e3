import assert from "node:assert/strict";
import { test } from "node:test";
import { CompareResult, CompareTarget, type PutRequest, type RangeRequest } from "../../../shared/wire/kv.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import type { Watch, WatchRequest } from "../store.ts";
import { MemoryWorld } from "./memory-world.ts";

const RANGE: RangeRequest = rangeRequest("a");
const PUT: PutRequest = { key: "a", value: "1", lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
const WATCH: WatchRequest = { key: "a", rangeEnd: "", startRevision: 0, prevKv: false, without: [], progress: false };

/** Collects the values that a watch delivers until it ends. */
function follow(watch: Watch): { readonly values: string[]; readonly end: Promise<unknown> } {
  const values: string[] = [];
  const end = (async () => {
    for await (const batch of watch) for (const { kv } of batch.events) values.push(`${kv.value}@${batch.revision}`);
  })().catch((error: unknown) => error);
  return { values, end };
}

test("clients share one keyspace", async () => {
  const world = new MemoryWorld();
  const [one, two] = [world.client(), world.client()];
  const put = await world.runUntil(one.store.put(PUT));
  const read = await world.runUntil(two.store.range(RANGE));
  assert.equal(read.kvs[0]?.value, "1");
  assert.equal(read.kvs[0]?.modRevision, put.header.revision);
});

test("a write with an injected fault fails with OUTCOME_UNKNOWN whether it is dropped, applied immediately or applied later", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const code = (value: string): Promise<unknown> =>
    world.runUntil(store.put({ ...PUT, value }).catch((error: { code: string }) => error.code));
  const value = async (): Promise<string | undefined> => (await world.runUntil(store.range(RANGE))).kvs[0]?.value;
  store.faults.nextWrites("lost", "applied", { lateMs: 1_000 });
  assert.equal(await code("lost"), "OUTCOME_UNKNOWN");
  assert.equal(await value(), undefined);
  assert.equal(await code("applied"), "OUTCOME_UNKNOWN");
  assert.equal(await value(), "applied");
  assert.equal(await code("late"), "OUTCOME_UNKNOWN");
  assert.equal(await value(), "applied");
  await world.advance(1_000);
  assert.equal(await value(), "late");
});

test("while the cluster is unreachable, writes fail without effect and reads wait", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  store.faults.refuse(3_000);
  await assert.rejects(world.runUntil(store.put(PUT)), { code: "UNAVAILABLE" });
  const read = await world.runUntil(store.range(RANGE));
  assert.equal(read.count, 0);
  assert.ok(store.clock.now() >= 3_000);
  store.faults.refuse(30_000);
  await assert.rejects(world.runUntil(store.range(RANGE)), { code: "TIMEOUT" });
});

test("a write that is aborted after it was sent has an unknown outcome", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const controller = new AbortController();
  const put = store.put(PUT, { signal: controller.signal });
  controller.abort();
  await assert.rejects(world.runUntil(put), { code: "OUTCOME_UNKNOWN" });
  await assert.rejects(world.runUntil(store.put(PUT, { signal: controller.signal })), { code: "ABORTED" });
});

test("a lease expires after its TTL and its keys are deleted, unless it is renewed", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const { id, ttlSeconds } = await world.runUntil(store.grantLease(5));
  assert.equal(ttlSeconds, 5);
  await world.runUntil(store.put({ ...PUT, lease: id }));
  await world.advance(4_000);
  assert.equal((await world.runUntil(store.keepLeaseAlive(id))).ttlSeconds, 5);
  await world.advance(4_000);
  assert.deepEqual((await world.runUntil(store.leaseState(id, true))).keys, ["a"]);
  await world.advance(2_000);
  assert.equal((await world.runUntil(store.range(RANGE))).count, 0);
  assert.equal((await world.runUntil(store.keepLeaseAlive(id))).ttlSeconds, 0);
  assert.equal((await world.runUntil(store.leaseState(id, false))).ttlSeconds, -1);
});

test("a 700 s lease causes no timer events while more than 10 s remain, and still expires", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const { id } = await world.runUntil(store.grantLease(700));
  const before = world.timeline.events;
  await world.advance(689_900);
  assert.equal(world.timeline.events, before);
  assert.equal((await world.runUntil(store.leaseState(id, false))).ttlSeconds, 10);
  await world.advance(11_000);
  assert.equal((await world.runUntil(store.leaseState(id, false))).ttlSeconds, -1);
});

test("a watch delivers each change once and in order, including past changes", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const first = await world.runUntil(store.put(PUT));
  const all = follow(store.watch({ ...WATCH, startRevision: first.header.revision }));
  const fresh = store.watch(WATCH);
  const later = follow(fresh);
  assert.equal(await world.runUntil(fresh.ready), first.header.revision + 1);
  for (const value of ["2", "3"]) await world.runUntil(store.put({ ...PUT, value }));
  await world.advance(10);
  assert.deepEqual(all.values, ["1@2", "2@3", "3@4"]);
  assert.deepEqual(later.values, ["2@3", "3@4"]);
  await store.close();
  assert.equal(await world.runUntil(all.end), undefined);
});

test("a watch ends with an error if it is disconnected or its start revision was compacted", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  for (const value of ["1", "2", "3"]) await world.runUntil(store.put({ ...PUT, value }));
  const cut = follow(store.watch(WATCH));
  await world.advance(10);
  store.faults.cutWatches();
  assert.equal(((await world.runUntil(cut.end)) as { code: string }).code, "UNAVAILABLE");
  world.server.compact();
  const old = follow(store.watch({ ...WATCH, startRevision: 2 }));
  assert.equal(((await world.runUntil(old.end)) as { code: string }).code, "COMPACTED");
});

test("a paused process receives its responses when it resumes, and a killed process never does", async () => {
  const world = new MemoryWorld();
  const [one, two] = [world.client(), world.client()];
  let responses = 0;
  const count = (): void => {
    responses++;
  };
  one.store.put(PUT).then(count, count);
  two.store.put({ ...PUT, key: "b" }).then(count, count);
  one.process.pause();
  two.process.kill();
  await world.advance(1_000);
  assert.equal(world.server.keyspace.keyCount, 2);
  assert.equal(responses, 0);
  one.process.resume();
  await world.advance(1);
  assert.equal(responses, 1);
});

test("a read-only transaction waits for an unreachable cluster, like a read", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  store.faults.refuse(1_000);
  const compare = {
    result: CompareResult.equal,
    target: CompareTarget.create,
    key: "a",
    rangeEnd: "",
    version: 0,
    createRevision: 0,
    modRevision: 0,
    value: "",
    lease: 0n,
  };
  const request = { compare: [compare], success: [{ type: "range" as const, request: RANGE }], failure: [] };
  assert.equal((await world.runUntil(store.txn(request))).succeeded, true);
});

test("invalid requests are rejected with the same error codes as on a member", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const put = { type: "put" as const, request: PUT };
  const twice = store.txn({ compare: [], success: [put, put], failure: [] });
  await assert.rejects(world.runUntil(twice), { code: "DUPLICATE_KEY" });
  const many = Array.from({ length: 129 }, (_, index) => ({
    type: "put" as const,
    request: { ...PUT, key: `${index}` },
  }));
  await assert.rejects(world.runUntil(store.txn({ compare: [], success: many, failure: [] })), {
    code: "TOO_MANY_OPS",
  });
  await assert.rejects(world.runUntil(store.put({ ...PUT, key: "" })), { code: "KEY_NOT_PROVIDED" });
});

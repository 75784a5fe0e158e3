import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { json } from "./codec.ts";
import { Kv } from "./kv.ts";

test("a cache tracks its range, and includes all earlier writes after refresh()", async () => {
  const world = new MemoryWorld();
  const [writer, reader] = [Kv.on(world.client().store), world.client()];
  await world.runUntil(writer.put("c/a", "1"));
  const cache = await world.runUntil(Kv.on(reader.store).namespace("c/").cache({ prefix: "" }));
  assert.equal(cache.get("a")?.value, "1");
  reader.store.faults.latencyMs = () => 50;
  await world.runUntil(writer.put("c/b", "2"));
  assert.equal(cache.size, 1, "the watch event has not arrived yet");
  await world.runUntil(cache.refresh());
  assert.deepEqual(
    cache.entries().map(({ key, value }) => `${key}=${value}`),
    ["a=1", "b=2"],
  );
  // The watch reports this deletion late. No remaining key shows that it happened, so `refresh` must detect it from the
  // key count.
  await world.runUntil(writer.delete("c/a"));
  reader.store.faults.latencyMs = () => 0.5;
  assert.equal(cache.get("a")?.value, "1");
  await world.runUntil(cache.refresh());
  assert.equal(cache.get("a"), null);
  await world.runUntil(writer.put("elsewhere", "x"));
  await world.runUntil(cache.refresh({ timeoutMs: 1_000 }));
  await world.runUntil(cache.close());
  assert.throws(() => cache.get("a"), { code: "CLOSED" });
});

test("a cache recovers from broken watches and compactions", async () => {
  const world = new MemoryWorld();
  const [writer, reader] = [Kv.on(world.client().store), world.client()];
  const cache = await world.runUntil(Kv.on(reader.store).cache({ prefix: "c/" }));
  for (let n = 0; n < 5; n++) {
    await world.runUntil(writer.put(`c/${n}`, "x"));
    if (n > 0) await world.runUntil(writer.delete(`c/${n - 1}`));
    reader.store.faults.refuse(100);
    reader.store.faults.cutWatches();
    await world.runUntil(writer.put("other", "x"));
    world.server.compact();
    await world.runUntil(cache.refresh());
    assert.deepEqual(
      cache.entries().map(({ key }) => key),
      [`c/${n}`],
    );
  }
});

test("a cache fails with CLOSED when its store is closed", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const cache = await world.runUntil(Kv.on(store).cache({ prefix: "" }));
  await store.close();
  await world.advance(100);
  assert.equal(cache.failed?.code, "CLOSED");
  await assert.rejects(cache.refresh(), { code: "CLOSED" });
});

test("opening a cache rejects an empty key, and times out if the store is unavailable", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  await assert.rejects(Kv.on(store).cache(""), { code: "INVALID_ARGUMENT" });
  store.faults.refuse(60_000);
  await assert.rejects(world.runUntil(Kv.on(store).cache({ prefix: "" }, { timeoutMs: 500 })), { code: "TIMEOUT" });
});

test("changes() yields at once and after each change of the range, and a slow consumer skips to the latest state", async () => {
  const world = new MemoryWorld();
  const [writer, reader] = [Kv.on(world.client().store), world.client()];
  const cache = await world.runUntil(Kv.on(reader.store).of(json()).cache({ prefix: "c/" }));
  const changes = cache.changes();
  assert.equal((await world.runUntil(changes.next())).value, cache.revision);

  await world.runUntil(writer.put("c/a", "1"));
  const malformed = await world.runUntil(writer.put("c/a", "{"));
  await world.runUntil(cache.refresh());
  assert.equal((await world.runUntil(changes.next())).value, malformed.revision);

  const next = changes.next();
  await world.runUntil(writer.put("other", "x"));
  // Reloading an unchanged range is no change.
  reader.store.faults.refuse(100);
  reader.store.faults.cutWatches();
  await world.runUntil(writer.put("other", "y"));
  world.server.compact();
  await world.advance(5_000);
  const deleted = await world.runUntil(writer.delete("c/a"));
  assert.equal((await world.runUntil(next)).value, deleted.revision);
  assert.equal(cache.size, 0);
});

test("a waiting changes() ends with its signal, return(), the cache or the store", async () => {
  for (const cause of ["signal", "return", "cache", "store"]) {
    const world = new MemoryWorld();
    const { store } = world.client();
    const cache = await world.runUntil(Kv.on(store).cache("c"));
    const controller = new AbortController();
    const changes = cache.changes({ signal: controller.signal });
    await world.runUntil(changes.next());
    const next = changes.next();
    await world.advance(10);
    if (cause === "signal") controller.abort();
    else if (cause === "return") void changes.return();
    else void (cause === "cache" ? cache : store).close();
    assert.equal((await world.runUntil(next)).done, true, cause);
  }
});

test("changes() throws the permanent error of the cache's watch, and rejects an invalid option", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const denied = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "the role has lost this range");
  const failure = Promise.withResolvers<never>();
  store.watch = async function* () {
    yield await failure.promise;
  };
  const cache = await world.runUntil(Kv.on(store).cache("c"));
  assert.throws(() => cache.changes({ signal: 1 as never }), { code: "INVALID_ARGUMENT" });
  const revisions = Array.fromAsync(cache.changes());
  failure.reject(denied);
  await assert.rejects(world.runUntil(revisions), denied);
});

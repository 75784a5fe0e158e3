import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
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

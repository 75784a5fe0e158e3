/** Released and current clients share a counter while its layout changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/client/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { checkOut, importEntryPoint, missingHistory, releasesSince, V0_1, V0_2, V0_3 } from "./releases.ts";

for (const release of [...V0_1, ...V0_2]) {
  test(`${release} refuses a per-writer counter, and continues once it is converted back`, {
    skip: missingHistory(release),
  }, async () => {
    const api = await importEntryPoint<{ Quorate: typeof Quorate }>(
      checkOut(release, ["src", "package.json"]),
      "./core",
    );
    const world = new MemoryWorld();
    const [old, q] = [new api.Quorate(world.client().store), new Quorate(world.client().store)];
    const cached = old.counter("c");
    assert.equal(await world.runUntil(q.counter("c").add()), 1n);
    assert.equal(await world.runUntil(q.highRateCounter("c").add()), 2n);
    assert.equal(await world.runUntil(q.counter("c", { layout: "per-writer" }).get()), 2n);
    assert.equal(await world.runUntil(cached.add()), 3n);

    for (const amount of [10, 100]) await world.runUntil(q.counter("c", { layout: "per-writer" }).add(amount));
    for (const call of [
      () => cached.add(),
      () => cached.set(0),
      () => cached.get(),
      () => old.highRateCounter("c").add(),
    ]) {
      await assert.rejects(world.runUntil(call()), { code: "MISMATCH", message: /per-writer/ });
    }

    assert.equal(await world.runUntil(q.counter("c", { layout: "single" }).add(0)), 113n);
    assert.equal(await world.runUntil(cached.get()), 113n);
    assert.equal(await world.runUntil(cached.add()), 114n);
  });
}

for (const release of releasesSince(V0_3[0])) {
  test(`${release} shares a per-writer counter, which either version converts back`, {
    skip: missingHistory(release),
  }, async () => {
    const api = await importEntryPoint(checkOut(release, ["src", "package.json"]), "./core");
    const world = new MemoryWorld();
    const clients = [new api.Quorate(world.client().store), new Quorate(world.client().store)];
    for (const [index, converter] of clients.entries()) {
      const counters = clients.map((q) => q.counter(`c${index}`, { layout: "per-writer" }));
      await world.runUntil(Promise.all(counters.flatMap((counter) => [counter.add(1), counter.add(10)])));
      for (const counter of counters) assert.equal(await world.runUntil(counter.get()), 22n);
      assert.equal(await world.runUntil(converter.counter(`c${index}`, { layout: "single" }).add(1)), 23n);
      for (const q of clients) assert.equal(await world.runUntil(q.counter(`c${index}`).get()), 23n);
    }
  });
}

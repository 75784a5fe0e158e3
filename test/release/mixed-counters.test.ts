/** Released and current clients share a counter while its layout changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/client/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { checkOut, importEntryPoint, missingHistory, releases } from "./releases.ts";

for (const release of releases()) {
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

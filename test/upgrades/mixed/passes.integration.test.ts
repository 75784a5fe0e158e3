/** A full worker passes its tasks on beside workers of the latest release, which take no pass. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../../jobs/program.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

test(`full workers delay a task by at most a grace period if the free one is of ${LATEST} or current`, {
  skip: missingHistory(LATEST),
}, async (t) => {
  const old = await importLatest("./core");
  const warnings = captureWarnings(t);
  for (const seed of [1, 2, 3]) {
    const world = new MemoryWorld(seed);
    const waits = [];
    for (const isOld of [true, false, true, false]) {
      const q = isOld ? new old.Quorate(world.client().store) : addClient(world).q;
      const handler = (at) => {
        waits.push(world.timeline.now - at);
        return new Promise((resolve) => q.store.clock.after(3_000, resolve));
      };
      q.tasks.type("job").work(handler, { concurrency: 4 });
    }
    const type = addClient(world).q.tasks.type("job");
    await world.advance(1_000);
    for (let n = 0; n < 16; n++) {
      void type.submit(world.timeline.now, { affinity: `${n % 3}` });
      await world.advance(150);
    }
    await world.advance(5_000);
    assert.equal(waits.length, 16);
    assert.ok(Math.max(...waits) <= 110, waits.join());
    assert.equal(await world.runUntil(type.count({ state: "done" })), 16);
  }
  assert.deepEqual(warnings, []);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../api/quorate.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../client/kv/requests.ts";
import { restore } from "./restore.ts";

// The keys of 2 tasks fit into one transaction, and those of 120 do not.
for (const length of [2, 120]) {
  test(`after a restore of ${length} debounced tasks, a submission replaces each that was not rescheduled`, async () => {
    const [source, target] = [new MemoryWorld(), new MemoryWorld()].map((world) => {
      const { store } = world.client();
      const type = new Quorate(store).tasks.type("index");
      const submit = (_, at) => type.submit(at, { debounce: { key: `k${at}`, windowMs: 3_600_000 } });
      return { world, store, submitAll: () => world.runUntil(Promise.all(Array.from({ length }, submit))) };
    });
    const before = await source.submitAll();
    await source.world.runUntil(before[0].reschedule({ delayMs: 600_000 }));
    const { kvs } = await source.world.runUntil(source.store.range(rangeRequest("task/", { rangeEnd: "task0" })));
    const leases = new Map(kvs.map(({ lease }) => [lease, 3_600]));
    // Both worlds would otherwise generate the same IDs.
    await target.world.advance(60_000);
    const { keys } = await target.world.runUntil(restore(target.store, kvs, { overwrite: false, leases }));
    assert.equal(keys, kvs.length);

    const isReplaced = (await target.submitAll()).map(({ id }, at) => id === before[at].id);
    assert.deepEqual(isReplaced, [false, ...Array(length - 1).fill(true)]);
  });
}

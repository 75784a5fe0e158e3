/** A restore separates the revisions of slots and tickets from those of their messages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../api/quorate.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../client/kv/requests.ts";
import { restore } from "./restore.ts";

for (const more of [{}, { fair: true }, { rate: { limit: 1, windowMs: 5_000 } }]) {
  test(`admitted tasks run once and in their key's order after a restore, with ${JSON.stringify(more)}`, async () => {
    const options = { perKey: { concurrency: 1, ...more } };
    const [source, target] = [new MemoryWorld(), new MemoryWorld()];
    const [from, to] = [source.client().store, target.client().store];
    const stuck = new Quorate(from).tasks.define("job", () => new Promise(() => undefined), options);
    // Large inputs put the messages into other batches than the slots.
    const tasks = Array.from({ length: 24 }, (_, n) => ({ input: String(n).padEnd(8_000), key: `k${n % 8}` }));
    await source.runUntil(stuck.submitAll(tasks));
    stuck.start({ concurrency: 1 });
    await source.advance(1_000);
    const { kvs } = await source.runUntil(from.range(rangeRequest("task/", { rangeEnd: "task0" })));
    assert.ok(kvs.filter(({ key }) => key.includes("//g/l/")).length > 1);
    await target.advance(60_000);
    await target.runUntil(restore(to, kvs, { overwrite: false, leases: new Map(kvs.map(({ lease }) => [lease, 5])) }));

    const runs: number[] = [];
    new Quorate(to).tasks.define("job", (input) => void runs.push(Number(input)), options).start();
    await target.advance(60_000);
    for (let key = 0; key < 8; key++)
      assert.deepEqual(
        runs.filter((n) => n % 8 === key),
        [key, key + 8, key + 16],
      );
  });
}

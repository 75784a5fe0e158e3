/** A restore may separate the revisions of slots and tickets from those of their messages, or make them equal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../api/quorate.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { snooze } from "../../client/context/snooze.ts";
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

const HOUR_MS = 3_600_000;
const WAITS = {
  "a retry": () => Promise.reject(new Error("down")),
  "the end of a snooze": () => Promise.reject(snooze(HOUR_MS)),
};

for (const [title, wait] of Object.entries(WAITS)) {
  test(`a restored task that waits for ${title} keeps its slot when it is rescheduled`, async () => {
    const options = { perKey: { concurrency: 1, holdWhileWaiting: true }, retry: () => HOUR_MS };
    const [source, target] = [new MemoryWorld(), new MemoryWorld()];
    const [from, to] = [source.client().store, target.client().store];
    const waiting = new Quorate(from).tasks.define("job", wait, options);
    await source.runUntil(waiting.submitAll(["holder", "next"].map((id) => ({ input: id, id, key: "k" }))));
    waiting.start().on("failed", () => undefined);
    await source.advance(5_000);
    const { kvs } = await source.runUntil(from.range(rangeRequest("task/", { rangeEnd: "task0" })));
    await target.runUntil(restore(to, kvs, { overwrite: false, leases: new Map() }));

    const runs: unknown[] = [];
    const type = new Quorate(to).tasks.define("job", (input) => void runs.push(input), options);
    await target.runUntil(type.handle("holder").reschedule({ delayMs: 10_000 }));
    type.start();
    await target.advance(60_000);
    assert.deepEqual(runs, ["holder", "next"]);
  });
}

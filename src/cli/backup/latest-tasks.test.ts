import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../api/quorate.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../client/kv/requests.ts";
import { LatestTasks } from "./latest-tasks.ts";
import { restore } from "./restore.ts";

const ALL = rangeRequest("task/", { rangeEnd: "task0" });

function record(type: string, id: number, modRevision: number, value = '{"state":"done"}') {
  return { key: `task/${type}//t/${id}`, value, version: 2, createRevision: 1, modRevision, lease: 0n };
}

test("finished tasks are listed in the same order after a restore", async () => {
  const [source, target] = [new MemoryWorld(), new MemoryWorld()].map((world) => {
    const { store } = world.client();
    const type = new Quorate(store).tasks.define("job", (ok) => assert.ok(ok), { attempts: 1 });
    const newest = async (state) =>
      (await world.runUntil(type.page({ state, order: "newest" }))).tasks.map(({ id }) => id).join("");
    return { world, store, type, newest };
  });
  const worker = source.type.start();
  for (const id of "czaxby") {
    const handle = await source.world.runUntil(source.type.submit(id < "x", { id }));
    await source.world.runUntil(Promise.allSettled([handle.result()]));
  }
  await source.world.runUntil(worker.drain());
  const { kvs } = await source.world.runUntil(source.store.range(ALL));
  const leases = new Map(kvs.map(({ lease }) => [lease, 3_600]));
  const result = await target.world.runUntil(restore(target.store, kvs, { overwrite: false, leases }));
  assert.equal(result.orderedTasks, undefined);
  assert.deepEqual([await target.newest("done"), await target.newest("failed")], ["bac", "yxz"]);
});

test("the latest 1,000 tasks keep their order, and a busy type does not displace another's", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const busy = Array.from({ length: 1_200 }, (_, id) => record("busy", id, 10 + ((id * 7) % 1_200)));
  const saved = [...busy, record("rare", 1, 3), record("rare", 2, 2)];
  const result = await world.runUntil(restore(store, saved, { overwrite: false, leases: new Map() }));
  assert.deepEqual([result.keys, result.orderedTasks], [1_202, 1_000]);
  const { kvs } = await world.runUntil(store.range(ALL));
  for (const type of ["busy", "rare"]) {
    const latest = (all) =>
      all
        .filter(({ key }) => key.includes(type))
        .sort((a, b) => b.modRevision - a.modRevision)
        .slice(0, 1_000)
        .map(({ key }) => key);
    assert.deepEqual(latest(kvs), latest(saved));
  }
});

test("held records are bounded in bytes, and a small old one does not overtake a released one", () => {
  const latest = new LatestTasks();
  const large = '{"state":"done"}'.padEnd(1 << 20);
  const released = Array.from({ length: 20 }, (_, id) => latest.exchange(record("a", id, 10 + id, large))).flat();
  assert.deepEqual([released.length, latest.ordered, latest.exchange(record("a", 99, 2)).length], [5, 15, 1]);
  assert.equal(latest.takeRounds().length, 15);
});

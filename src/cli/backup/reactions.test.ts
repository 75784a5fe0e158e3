import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../api/quorate.ts";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import { deleteOp, rangeRequest } from "../../client/kv/requests.ts";
import { restore } from "./restore.ts";

const LATER = { delayMs: 3_600_000 };
const debounce = { key: "user", windowMs: 3_600_000, collect: { maxItems: 10 } };

test("a restore neither repeats nor loses a follower, and a pending task keeps collecting", async () => {
  const [source, target] = [new MemoryWorld(), new MemoryWorld(2)];
  const [old, restored] = [source, target].map((world) => new Quorate(world.client().store));
  const startWorker = (world: MemoryWorld) =>
    new Quorate(world.client().store).tasks.type("job", { whenEnded: { cancelled: "alert" } }).work(() => {});
  const cancel = (id: string) =>
    source.runUntil(
      old.tasks
        .type("job")
        .submit(null, { id, ...LATER })
        .then((handle) => handle.cancel()),
    );
  // The cursor's revision is then beyond all those of the restored store.
  for (let n = 0; n < 200; n++) await source.runUntil(old.kv.put("padding", `${n}`));
  const worker = startWorker(source);
  await source.advance(1_000);
  await cancel("followed");
  await source.advance(30_000);
  await source.runUntil(worker.drain());
  await cancel("noticed");
  // Without the settings, a client writes no notice.
  await source.runUntil(old.store.txn({ compare: [], success: [deleteOp("task/job//o/settings")], failure: [] }));
  await cancel("missed");
  const pending = await source.runUntil(old.tasks.type("digest").submit([1], { debounce }));

  const { kvs } = await source.runUntil(old.store.range(rangeRequest("task/", { rangeEnd: "task0" })));
  const leases = new Map(kvs.map(({ lease }) => [lease, 3_600]));
  await target.runUntil(restore(restored.store, kvs, { overwrite: false, leases }));
  startWorker(target);
  await target.advance(60_000);

  const inputOf = async (type: string, id: string) =>
    (await target.runUntil(restored.tasks.type(type).handle(id).status({ details: true }))).input;
  const followed: string[] = [];
  for (const { id } of await target.runUntil(Array.fromAsync(restored.tasks.type("alert").list())))
    followed.push((await inputOf("alert", id)).id);
  assert.deepEqual(followed.sort(), ["followed", "missed", "noticed"]);
  await target.runUntil(restored.tasks.type("digest").submit([2], { debounce }));
  assert.deepEqual(await inputOf("digest", pending.id), [1, 2]);
});

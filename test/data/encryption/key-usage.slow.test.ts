import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { encrypted, keyUsage } from "../../../src/integrations/encryption/index.ts";
import { addClient } from "../../jobs/program.ts";
import { OLD, oldCodec, rotatedCodec } from "./sample-keys.ts";

function withClient(name, body) {
  test(name, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world).q));
  });
}

withClient("a key is listed until its last value is gone", async (q) => {
  assert.deepEqual(await keyUsage(q), []);
  const queue = q.queue("a/ü", { codec: oldCodec });
  await queue.sendAll(["x".repeat(600_000), ...Array(150).keys()]);
  await q.topic("news", { codec: rotatedCodec }).publish(1);
  const current = { id: "new", values: 1, foundIn: ["topic/news"] };
  assert.deepEqual(await keyUsage(q), [current, { id: "old", values: 151, foundIn: ["queue/a/ü"] }]);
  await queue.purge();
  assert.deepEqual(await keyUsage(q), [current]);
});

withClient("a header is counted once wherever chunks split it, also in base64", async (q) => {
  const id = "k".repeat(64);
  const value = String(encrypted({ keys: [{ ...OLD, id }] }).encode(1));
  for (const stored of [value, ...["", "a", "ab"].map((start) => btoa(start + value))]) {
    for (let cut = 0; cut <= stored.length; cut++) {
      await q.kv.put("chunks//0", stored.slice(0, cut));
      await q.kv.put("chunks//1", stored.slice(cut));
      assert.deepEqual(await keyUsage(q), [{ id, values: 1, foundIn: ["chunks"] }], `${stored} at ${cut}`);
    }
  }
});

withClient("a value that moves behind the scan is counted", async (q) => {
  for (let n = 0; n < 100; n++) await q.kv.put(`m${n}`, "");
  await q.kv.put("z", oldCodec.encode(1));
  const range = q.store.range.bind(q.store);
  q.store.range = async (...call) => {
    const page = await range(...call);
    assert.ok(page.kvs.length <= 64);
    await q.kv.put("a", oldCodec.encode(1));
    await q.kv.delete("z");
    return page;
  };
  assert.deepEqual(await keyUsage(q), [{ id: "old", values: 1, foundIn: ["z"] }]);
});

withClient("bad arguments and an abort reject", async (q) => {
  await assert.rejects(keyUsage(undefined), { code: "INVALID_ARGUMENT" });
  await assert.rejects(keyUsage(q, { signal: AbortSignal.abort() }), { code: "ABORTED" });
});

/** `refresh()` of a large cache, against a scripted member. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as methods from "../../shared/wire/methods.ts";
import { header } from "../connection/remote/testing/store-fixture.ts";
import { put, receivedRequests, response, watchFixture } from "../connection/remote/testing/watch-fixture.ts";
import { Kv } from "./kv.ts";

/** Opens a cache at revision 10. The cluster is then at 20, and its last put in the range was at 5. */
async function largeCache(version?: string) {
  const { world, members, cluster, stream } = watchFixture(1, version);
  const kvs = Array.from({ length: 300 }, (_, at) => put(`c/${at}`, 5).kv);
  const result = { kvs, more: false, count: kvs.length, keysOnly: false };
  const seen = { scans: 0 };
  for (const member of members) {
    member.on(methods.range, () => ({ header: header(cluster.revision), result }));
    member.on(methods.txn, () => {
      seen.scans++;
      const range = { type: "range", revision: cluster.revision, result };
      return { header: header(cluster.revision), result: { succeeded: true, responses: [range, range] } };
    });
  }
  const cache = await world.runUntil(Kv.on(world.store(members)).cache({ prefix: "c/" }));
  await world.advance(10);
  cluster.revision = 20;
  return { world, cache, seen, stream: stream(0) };
}

test("refresh() waits for the changes and the progress up to the store's revision, and then needs only a read", async () => {
  const { world, cache, seen, stream } = await largeCache();
  const sizes: number[] = [];
  void cache.refresh().then(() => sizes.push(cache.size));
  while (receivedRequests(stream, "progressRequest").length === 0) await world.advance(0.5);
  stream.send(response(1, 14));
  await world.advance(2);
  assert.deepEqual(sizes, []);
  stream.send(response(1, 15, { events: [{ ...put("c/0", 15), type: "delete" }] }));
  stream.send(response(-1, 20));
  await world.advance(2);
  assert.deepEqual([sizes, cache.revision], [[299], 15]);
  await world.runUntil(cache.refresh());
  assert.deepEqual([seen.scans, receivedRequests(stream, "progressRequest").length], [0, 1]);
});

test("refresh() scans the range once if the member ignores the progress request", async () => {
  const { world, cache, seen } = await largeCache();
  for (let n = 0; n < 2; n++) await world.runUntil(cache.refresh({ timeoutMs: 50 }));
  assert.equal(seen.scans, 1);
});

test("refresh() does not ask an etcd whose progress can overtake its events", async () => {
  const { world, cache, seen, stream } = await largeCache("3.4.23");
  await world.runUntil(cache.refresh());
  assert.deepEqual([seen.scans, receivedRequests(stream, "progressRequest").length], [1, 0]);
});

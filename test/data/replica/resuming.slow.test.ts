/** What a link sends first, what it remembers, and that it does not rely on that. */
import assert from "node:assert/strict";
import { put } from "../../../src/client/kv/conditions.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { replica } from "../../../src/integrations/merging/index.ts";
import { Network } from "./simulation/network.ts";
import { across, fill } from "./simulation/poor-networks.ts";
import { inSites, PREFIX, syncOnce, valuesOf } from "./sites.ts";

const HINTS = { prefix: "replica///retail//" };
const refusal = (code) => Promise.reject(new QuorateError(code, GrpcStatus.failedPrecondition, "refused"));
const networkOf = (sites, bytesPerSecond, bytesPerConnection = Infinity) =>
  new Network(sites.server.clock, () => ({ bytesPerSecond, bytesPerConnection, downMs: Infinity }));

inSites("one short connection carries the recent writes both ways, with or without a position", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  await fill(hub, "catalog", 1_500);
  await syncOnce(a, hub);
  for (const position of ["stored", "lost"]) {
    if (position === "lost") await a.q.kv.delete(HINTS);
    await Promise.all([a.map.put("tea", position), hub.map.put("milk", position)]);
    await using link = sites.site(a).shop.sync(across(sites, networkOf(sites, 50_000, 100_000), hub).q);
    await assert.rejects(link.caughtUp({ timeoutMs: 5_000 }), { code: "TIMEOUT" });
    assert.deepEqual([await valuesOf(hub, "tea"), await valuesOf(a, "milk")], [[position], [position]]);
  }
});

inSites("a wrong or unreadable position hides no record", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  await fill(hub, "m", 150);
  await syncOnce(a, hub);
  const [{ key }] = await Array.fromAsync(a.q.kv.range(HINTS));
  for (const hint of ["1 HERE THERE map/prices//m-5", "1 HERE THERE zzz", "1 99999 99999 ", "2 later format"]) {
    await Promise.all([a.map.put("a", hint), hub.map.put("z", hint), hub.map.put("m-5", hint)]);
    const [here, there] = [a, hub].map(({ server }) => String(server.keyspace.revision));
    await a.q.kv.put(key, hint.replace("HERE", here).replace("THERE", there));
    await syncOnce(a, hub);
    assert.deepEqual(await a.keys(), await hub.keys());
  }
});

inSites("a user who may write only the replica's prefix gets a warning, and a working link", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  await fill(hub, "key", 300);
  for (const method of ["put", "range"]) {
    const send = a.store[method].bind(a.store);
    a.store[method] = (request, call) =>
      request.key.startsWith(PREFIX) ? send(request, call) : refusal("PERMISSION_DENIED");
  }
  await syncOnce(a, hub);
  assert.deepEqual([await a.keys(), a.warnings], [await hub.keys(), ["QUORATE_REPLICA_LINK"]]);
});

inSites("a link stays inside its client's namespace", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  const shop = replica({ kv: a.q.kv.namespace("app/"), close: () => a.q.close() }, "retail");
  await fill({ map: shop.map("prices") }, "key", 150);
  await syncOnce({ shop }, hub);
  assert.equal((await hub.keys()).length, 151);
  assert.equal(await a.q.kv.count({ prefix: "" }), await a.q.kv.count({ prefix: "app/" }));
});

inSites("a record that cannot cross within the time limit does not stop the others", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  const { seen } = await hub.map.get("large");
  await Promise.all(Array.from({ length: 10 }, () => hub.map.put("large", "x".repeat(16_000), { seen })));
  await Promise.all([fill(hub, "a", 20), fill(hub, "z", 20)]);
  await using link = a.shop.sync(across(sites, networkOf(sites, 2_000), hub).q);
  await assert.rejects(link.caughtUp({ timeoutMs: 300_000 }), { code: "TIMEOUT" });
  assert.equal((await Array.fromAsync(a.map.range())).length, 40);
});

inSites("requests that time out get smaller", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  await Promise.all([fill(hub, "price", 150, 200), fill(a, "order", 150, 200)]);
  await using link = a.shop.sync(across(sites, networkOf(sites, 1_000), hub).q, { requestTimeoutMs: 4_000 });
  await link.caughtUp({ timeoutMs: 1_200_000 });
  assert.deepEqual(await a.keys(), await hub.keys());
});

inSites("overwritten values are read once, and again if they are then damaged", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  await fill(hub, "key", 10, 1_000);
  await syncOnce(a, hub);
  for (const { q } of [a, hub])
    for await (const { key, value } of q.kv.range({ prefix: PREFIX })) await q.kv.put(key, value);
  await syncOnce(a, hub);
  const network = networkOf(sites, 50_000);
  await syncOnce(sites.site(a), across(sites, network, hub));
  assert.ok(network.bytes < 5_000, `${network.bytes} bytes`);
  await hub.q.kv.put((await hub.keys())[3], "garbage");
  for (let round = 0; round < 2; round++) await assert.rejects(syncOnce(a, hub), { code: "MALFORMED" });
});

inSites("compareIntervalMs sets the time between listings", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  assert.throws(() => a.shop.sync(hub.q, { compareIntervalMs: 0 }), { code: "INVALID_ARGUMENT" });
  const range = hub.store.range.bind(hub.store);
  for (const [compareIntervalMs, ms, expected] of [
    [60_000, 200_000, 4],
    [86_400_000, 3_700_000, 1],
  ]) {
    let listings = 0;
    hub.store.range = (...args) => {
      listings += 1;
      return range(...args);
    };
    await using _link = a.shop.sync(hub.q, { compareIntervalMs });
    await sites.sleep(ms);
    assert.equal(listings, expected);
  }
});

inSites("the key in a refused record's error can be deleted as printed", async (sites) => {
  const [a, hub] = [sites.site(), sites.site()];
  await a.map.put('thé "vert"', "4");
  const txn = hub.store.txn.bind(hub.store);
  hub.store.txn = (request, call) => (request.compare.length > 0 ? refusal("REQUEST_TOO_LARGE") : txn(request, call));
  const { message } = await syncOnce(a, hub).then(assert.fail, (error) => error);
  const { deleted } = await a.q.kv.delete(JSON.parse(/the key (".*") of the local store/.exec(message)[1]));
  assert.equal(deleted, 1);
  await syncOnce(a, hub);
});

inSites("changes that a watch cannot deliver within the time limit are copied in batches", async (sites) => {
  const [a, hub, b] = [sites.site(), sites.site(), sites.site()];
  await using link = a.shop.sync(across(sites, networkOf(sites, 1_000), hub).q);
  const codes = new Set();
  link.onError(({ code }) => codes.add(code));
  await link.caughtUp();
  await fill(b, "key", 50, 3_000);
  const puts = await Array.fromAsync(b.q.kv.range({ prefix: PREFIX }), ({ key, value }) => put(key, value));
  await hub.q.kv
    .if()
    .then(...puts)
    .commit();
  await link.caughtUp({ timeoutMs: 400_000 });
  assert.deepEqual([await a.keys(), [...codes]], [await hub.keys(), ["TIMEOUT"]]);
});

/** The map and the counter at one site. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { bytes, json } from "../../../src/index.ts";
import { encrypted, keyUsage } from "../../../src/integrations/encryption/index.ts";
import { replica } from "../../../src/integrations/merging/index.ts";
import { inSites, meter, PREFIX, Sites, syncOnce, valuesOf } from "./sites.ts";

inSites("a put replaces the values in seen, and by default all that the site has", async (sites) => {
  const a = sites.site();
  const missing = await a.map.get("tea");
  assert.deepEqual(missing.values, []);
  await a.map.put("tea", "1");
  const first = await a.map.get("tea");
  await a.map.put("tea", "2", { seen: missing.seen });
  assert.deepEqual(await valuesOf(a, "tea"), ["1", "2"]);
  await a.map.put("tea", "3", { seen: first.seen });
  assert.deepEqual(await valuesOf(a, "tea"), ["2", "3"]);
  await a.map.delete("tea", { seen: first.seen });
  assert.deepEqual(await valuesOf(a, "tea"), ["2", "3"]);
  await a.map.put("tea", "4");
  assert.deepEqual(await valuesOf(a, "tea"), ["4"]);
  await a.map.delete("tea");
  assert.deepEqual(await valuesOf(a, "tea"), []);
  assert.equal((await a.keys()).length, 2, "one version and the token");
});

inSites("deleting a missing key stores nothing", async (sites) => {
  const a = sites.site();
  await a.map.delete("tea");
  assert.deepEqual(await a.keys(), []);
});

inSites("a seen from another site replaces values that have not arrived yet", async (sites) => {
  const [a, b] = [sites.site(), sites.site()];
  await a.map.put("tea", "old");
  await b.map.put("tea", "new", { seen: (await a.map.get("tea")).seen });
  await syncOnce(a, b);
  assert.deepEqual([await valuesOf(a, "tea"), await valuesOf(b, "tea")], [["new"], ["new"]]);
});

inSites("a seen that was changed, or is from another key, map or replica, is refused", async (sites) => {
  const a = sites.site();
  await a.map.put("tea", "1");
  const { seen } = await a.map.get("tea");
  const refused = { code: "INVALID_ARGUMENT", message: /seen is .*unchanged `seen` of an entry with this key/ };
  await assert.rejects(a.map.put("coffee", "2", { seen }), refused);
  await assert.rejects(a.shop.map("other").put("tea", "2", { seen }), refused);
  await assert.rejects(replica(a.q, "other").map("prices").delete("tea", { seen }), refused);
  for (const changed of [seen.replace("-1.", "-9."), "", "x"]) {
    await assert.rejects(a.map.put("tea", "2", { seen: changed }), refused);
  }
  await assert.rejects(a.map.put("tea", "2", { seen: null }), { code: "INVALID_ARGUMENT", message: /seen is null/ });
  assert.deepEqual(await valuesOf(a, "tea"), ["1"]);
});

inSites("a range selects keys in order, without deleted ones or those of other maps", async (sites) => {
  const a = sites.site();
  for (const key of ["b", "a/1", "", "a", "é", "gone", "a//x"]) await a.map.put(key, key);
  await a.map.delete("gone");
  await a.shop.map("prices/old").put("a", "other");
  await a.shop.map("price").put("s", "other");
  const keysIn = (keys?) => Array.fromAsync(a.map.range(keys), ({ key }) => key);
  assert.deepEqual(await keysIn(), ["", "a", "a//x", "a/1", "b", "é"]);
  assert.deepEqual(await keysIn("a"), ["a"]);
  assert.deepEqual(await keysIn({ prefix: "a/" }), ["a//x", "a/1"]);
  assert.deepEqual(await keysIn({ from: "a/1", to: "é" }), ["a/1", "b"]);
  assert.deepEqual(await keysIn({ from: "b" }), ["b", "é"]);
  for (const keys of [{ prefx: "a" }, ["a"], { prefix: "a", to: "b" }, { prefix: undefined }, null]) {
    assert.throws(() => a.map.range(keys), { code: "INVALID_ARGUMENT" });
  }
});

inSites("concurrent puts by the clients of one site are all shown, also across the pages of a range", async (sites) => {
  const a = sites.site();
  const clients = Array.from({ length: 150 }, () => sites.site(a));
  await Promise.all(clients.map(({ map }, at) => map.put("tea", String(at))));
  assert.equal((await valuesOf(a, "tea")).length, 150);
  assert.deepEqual(await Array.fromAsync(a.map.range(), ({ values }) => values.length), [150]);
  await a.map.put("tea", "one");
  assert.deepEqual(await valuesOf(a, "tea"), ["one"]);
});

inSites("a watch yields local and merged changes, and can start with the existing keys", async (sites) => {
  const [a, b] = [sites.site(), sites.site()];
  await a.map.put("milk", "1");
  const seen: unknown[] = [];
  const stop = new AbortController();
  const watching = (async () => {
    for await (const { key, values } of a.map.watch({ prefix: "" }, { existing: true, signal: stop.signal })) {
      seen.push([key, ...values]);
    }
  })();
  await a.map.put("tea", "1");
  await a.map.put("tea", "2");
  await a.counter.add(1);
  await b.map.put("tea", "3");
  await syncOnce(a, b);
  await a.map.delete("milk");
  a.store.faults.refuse(20_000);
  await sites.sleep(30_000);
  stop.abort();
  await watching;
  assert.deepEqual(seen, [["milk", "1"], ["tea", "1"], ["tea", "2"], ["tea", "2", "3"], ["milk"]]);
});

inSites("a watch ends without an error when its client is closed", async (sites) => {
  const a = sites.site();
  const watching = Array.fromAsync(a.map.watch());
  await sites.sleep(10);
  await a.q.close();
  assert.deepEqual(await watching, []);
});

inSites("codecs and encryption work, and a hub needs no key", async (sites) => {
  const [a, hub, b] = [sites.site(), sites.site(), sites.site()];
  const secret = encrypted({ keys: [{ id: "k1", secret: randomBytes(32) }], codec: structured() });
  const samples = [
    ["bytes", bytes, new Uint8Array([0, 10, 255])],
    ["json", json(), { text: "é\n" }],
    ["secret", secret, { at: new Date(5), text: "card number" }],
  ];
  for (const [name, codec, value] of samples) await a.shop.map(name, { codec }).put("k", value);
  await syncOnce(a, hub);
  await syncOnce(b, hub);
  for (const [name, codec, value] of samples) {
    const [read] = (await b.shop.map(name, { codec }).get("k")).values;
    assert.deepEqual(name === "bytes" ? new Uint8Array(read) : read, value);
  }
  for await (const entry of hub.q.kv.range({ prefix: PREFIX })) {
    assert.doesNotMatch(Buffer.from(entry.bytes()).toString("latin1"), /card number/);
  }
  assert.deepEqual(await keyUsage(hub.q), [{ id: "k1", values: 1, foundIn: ["replica/retail"] }]);
});

inSites("a value that the codec cannot decode fails only its own entry, and can be replaced", async (sites) => {
  const a = sites.site();
  await a.map.put("a", "not json");
  await a.map.put("b", "2");
  const map = a.shop.map("prices", { codec: json() });
  const [bad, good] = await Array.fromAsync(map.range());
  assert.throws(() => bad.values, { code: "NOT_JSON", message: /^key "a" in map "prices"/ });
  assert.deepEqual(good.values, [2]);
  await map.put("a", 1, { seen: bad.seen });
  assert.deepEqual((await map.get("a")).values, [1]);
});

inSites("limits are checked before a write", async (sites) => {
  const a = sites.site();
  const invalid = (message) => ({ code: "INVALID_ARGUMENT", message });
  await a.map.put("é".repeat(512), "x".repeat(16_384));
  await assert.rejects(a.map.put("k", "x".repeat(16_385)), invalid(/16385 bytes, and the limit is 16384/));
  await assert.rejects(a.map.put("é".repeat(513), "x"), invalid(/1026 bytes, give at most 1024/));
  await assert.rejects(a.map.put("a\0b", "x"), invalid(/without NUL/));
  await assert.rejects(a.map.get(7), invalid(/key is 7/));
  await assert.rejects(a.map.put("k", 4), invalid(/map\(name, \{ codec: json/));
  for (const delta of [1.5, Number.NaN, "1", 2 ** 53, null])
    await assert.rejects(a.counter.add(delta), invalid(/delta/));
  for (const name of ["", "a//b", "a/", "a\0", "x".repeat(257)]) {
    for (const open of [() => replica(a.q, name), () => a.shop.map(name), () => a.shop.counter(name)]) {
      assert.throws(open, { code: "INVALID_ARGUMENT" });
    }
  }
  assert.throws(() => replica(Promise.resolve(a.q), "retail"), invalid(/await start\(\)/));
  assert.equal((await a.keys()).length, 2);
});

inSites("a put that would make a record too large is refused alone, and one without seen shrinks it", async (sites) => {
  const a = sites.site();
  const { seen } = await a.map.get("tea");
  const puts = await Promise.allSettled(
    Array.from({ length: 70 }, (_, at) => a.map.put("tea", String(at).padEnd(16_384), { seen })),
  );
  const refused = puts.filter(({ status }) => status === "rejected");
  assert.equal(refused.length, 7);
  assert.match(refused[0].reason.message, /key "tea" in map "prices" of replica "retail" would have \d+ bytes/);
  assert.equal((await valuesOf(a, "tea")).length, 63);
  await a.map.put("tea", "small");
  assert.deepEqual(await valuesOf(a, "tea"), ["small"]);
});

inSites("concurrent writes of one client share commits and one writer, even through new handles", async (sites) => {
  const a = sites.site();
  const counts = meter(a.store);
  await Promise.all(Array.from({ length: 5_000 }, () => replica(a.q, "retail").counter("sold").add(2)));
  await Promise.all(Array.from({ length: 1_000 }, (_, at) => a.shop.map("prices").put("tea", String(at))));
  await a.counter.add(-(2n ** 70n));
  assert.equal(await a.counter.get(), 10_000n - 2n ** 70n);
  assert.deepEqual(await valuesOf(a, "tea"), ["999"]);
  assert.equal((await a.keys()).length, 3);
  assert.ok(counts.writes <= 30, `${counts.writes} commits`);
});

for (const outcome of ["lost", "applied", { lateMs: 500 }]) {
  inSites(`a write whose outcome is unknown (${JSON.stringify(outcome)}) counts once`, async (sites) => {
    const a = sites.site();
    a.store.faults.nextWrites(outcome, outcome);
    await a.counter.add(1);
    await a.counter.add(10);
    a.store.faults.nextWrites(outcome, outcome);
    await a.map.put("tea", "1");
    await a.map.put("tea", "2");
    await sites.sleep(1_000);
    assert.equal(await a.counter.get(), 11n);
    assert.deepEqual(await valuesOf(a, "tea"), ["2"]);
  });
}

inSites("a write that gives up in doubt says so, and cannot displace a later one", async (sites) => {
  const a = sites.site();
  await a.counter.add(1);
  a.store.faults.nextWrites({ lateMs: 500 });
  await assert.rejects(a.counter.add(100, { timeoutMs: 3 }), { code: "OUTCOME_UNKNOWN" });
  await a.counter.add(10);
  await sites.sleep(1_000);
  assert.equal(await a.counter.get(), 111n);
});

inSites("while the local store is down, writes time out after 10 s and have no effect", async (sites) => {
  const a = sites.site();
  a.store.faults.refuse(11_000);
  const writes = [a.map.put("tea", "1"), a.map.put("tea", "2"), a.map.delete("tea", { signal: AbortSignal.abort() })];
  const codes = (await Promise.allSettled(writes)).map(({ reason }) => reason.code);
  assert.deepEqual(codes, ["TIMEOUT", "TIMEOUT", "ABORTED"]);
  assert.equal(Math.round(a.store.clock.now() / 1_000), 10);
  await sites.sleep(5_000);
  assert.deepEqual(await a.keys(), []);
});

test("clients whose stores draw the same random numbers get different writers", async () => {
  const [one, other] = [new Sites(), new Sites()];
  const [a, b] = [one.site(), other.site()];
  await one.runUntil(a.counter.add(1));
  await other.runUntil(b.counter.add(1));
  assert.notEqual((await one.runUntil(a.keys()))[0], (await other.runUntil(b.keys()))[0]);
});

inSites("a counter with 1,000 writers warns", async (sites) => {
  const a = sites.site();
  for (let writers = 0; writers < 999; writers++) await sites.site(a).counter.add(1);
  await a.counter.get();
  assert.deepEqual(a.warnings, []);
  await a.counter.add(1);
  assert.equal(await a.counter.get(), 1_000n);
  assert.deepEqual(a.warnings, ["QUORATE_REPLICA_WRITERS"]);
});

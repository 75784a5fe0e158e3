/** How the address of an instance becomes the host of a call. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { serviceFetch } from "../../src/client/discovery/adapters/service-fetch.ts";
import { testCluster } from "../../src/testkit/test-cluster.ts";

test("an address with a port is refused, also in an update", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const register = (address) => q.services.register({ service: "shop", address, port: 80 });
  const first = await register("[::1]");
  for (const address of ["::1", "fd00::80", "fe80::1%eth0", "shop-1"]) await register(address);
  const refusal = { code: "INVALID_ARGUMENT", message: /includes a port/ };
  for (const address of ["10.0.0.1:80", "shop-1:8080", "[::1]:80", ":80", "shop-1:http"]) {
    await assert.rejects(register(address), refusal);
    await assert.rejects(async () => await first.update({ address }), refusal);
  }
});

/** Stores an instance with any address, as 0.12 does. Returns a `serviceFetch` that responds with the URL of its request. */
async function callerOf(q, addresses) {
  for (const [n, address] of addresses.entries()) {
    await q.services.register({ service: "shop", id: `i${n}`, address: `placeholder${n}`, port: 81 });
    const { key, value, lease } = (await Array.fromAsync(q.kv.range({ prefix: "" }))).find(({ value }) =>
      value.includes(`placeholder${n}`),
    );
    await q.kv.put(key, JSON.stringify({ ...JSON.parse(value), address }), { lease });
  }
  const listed = await q.services.instances("shop");
  assert.deepEqual(
    listed.map(({ address }) => address),
    addresses,
  );
  return serviceFetch(q.services, { fetch: async (url) => new Response(url.href) });
}

for (const address of [
  "10.0.0.1:80",
  "[::1]:80",
  "fe80::1%eth0",
  "user@host",
  "host?a",
  "host#a",
  "host\\a",
  "1.2.3.4.5",
]) {
  test(`a stored instance at ${address} is listed, and no call is sent for it`, async () => {
    await using cluster = await testCluster({ members: 1 });
    await using call = await callerOf(await cluster.connect(), [address]);
    await assert.rejects(call("http://shop/", { method: "POST" }), /"i0" of service "shop".*a URL cannot hold/);
  });
}

test("calls pass such an instance, and reach an address in brackets", async () => {
  await using cluster = await testCluster({ members: 1 });
  await using call = await callerOf(await cluster.connect(), ["10.0.0.1:80", "[::1]"]);
  for (let n = 0; n < 6; n++)
    assert.equal(await (await call("http://shop:9/a?b", { method: "POST" })).text(), "http://[::1]:81/a?b");
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { testCluster } from "../../src/testkit/test-cluster.ts";

test("only a wildcard address is refused, also in an update", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const register = (address: string) => q.services.register({ service: "shop", address, port: 80 });
  const first = await register("::1");
  for (const address of ["10.0.0.0", "ffff::", "0.example"]) await register(address);
  const refusal = { code: "INVALID_ARGUMENT", message: /wildcard address/ };
  for (const address of ["::", "[::]", "::%eth0", "0.0.0.0", "0", "*", "0:0:0:0:0:0:0:0", "::ffff:0.0.0.0"]) {
    await assert.rejects(register(address), refusal);
    await assert.rejects(async () => await first.update({ address }), refusal);
  }
  await first.update({ port: 81 });
  const listed = (await q.services.instances("shop")).map(({ address }) => address);
  assert.deepEqual(listed.sort(), ["0.example", "10.0.0.0", "::1", "ffff::"]);
});

test("an outage of 15 s unlists an instance with the default TTL until it ends, but not one with a TTL of 30 s", async () => {
  await using cluster = await testCluster({ members: 1 });
  const reader = await cluster.connect();
  const clients = { long: await cluster.connect({ sessionTtlMs: 30_000 }), short: await cluster.connect() };
  for (const [id, q] of Object.entries(clients))
    await q.services.register({ service: "shop", id, address: "10.0.0.1", port: 80 });
  const listed = async () => (await reader.services.instances("shop")).map(({ id }) => id).sort();
  await cluster.advance(9_000);
  cluster.partition([...cluster.members, reader], Object.values(clients));
  await cluster.advance(15_000);
  assert.deepEqual(await listed(), ["long"]);
  cluster.heal();
  for (let second = 0; second < 30; second++) {
    await cluster.advance(1_000);
    assert((await listed()).includes("long"));
  }
  assert.deepEqual(await listed(), ["long", "short"]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { testCluster } from "../../src/simulator/testkit/test-cluster.ts";

test("only a wildcard address gets a warning, and it is still published", async () => {
  await using cluster = await testCluster({ members: 1 });
  let warnings = 0;
  const log = (...args: unknown[]) =>
    void (warnings += Number(JSON.stringify(args).includes("QUORATE_WILDCARD_ADDRESS")));
  const q = await cluster.connect({ logger: { debug: log, info: log, warn: log, error: log } });
  const register = (address: string) => q.services.register({ service: "shop", address, port: 80 });
  for (const address of ["::1", "10.0.0.0", "ffff::", "0.example"]) await register(address);
  assert.equal(warnings, 0);
  for (const address of ["::", "0.0.0.0", "0:0:0:0:0:0:0:0", "::ffff:0.0.0.0", "::"]) await register(address);
  assert.equal(warnings, 4);
  assert.equal((await q.services.instances("shop")).length, 9);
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

/** Merging replicas on real stores: shops in their own processes, and hubs on PostgreSQL, a member and etcd. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect, start } from "../../../src/index.ts";
import { replica } from "../../../src/integrations/merging/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { ETCD, missing } from "../../support/programs.ts";

const CALL = { timeoutMs: 120_000 };
const timeout = 600_000;
const folder = mkdtempSync(join(tmpdir(), "quorate-replica-"));
after(() => rmSync(folder, { recursive: true, force: true }));

async function startShop(t, name: string, hubUrl: string) {
  const child = fork(new URL("shop.ts", import.meta.url), [join(folder, name), hubUrl], { execArgv: [] });
  const exited = once(child, "exit");
  const reply = async () => {
    const [message] = await Promise.race([once(child, "message"), exited]);
    assert.ok(message instanceof Object, `the shop ${name} exited`);
    return message.result;
  };
  const kill = async () => {
    child.kill("SIGKILL");
    await exited;
  };
  t.after(kill);
  await reply();
  const call = (...message) => (child.send(message), reply());
  return { call, kill, exited, disconnect: () => child.disconnect() };
}

test("shops write offline, crash, are copied and restored, and agree through a PostgreSQL hub", {
  skip: missing(POSTGRES),
  timeout,
}, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  using proxy = await FaultProxy.start(server.port);
  const hubUrl = server.connectionString.replace(`:${server.port}`, `:${proxy.port}`);
  await using hub = await connectPostgres(server.connectionString, { ...CALL, connectTimeoutMs: 120_000 });
  const atHub = replica(hub, "retail");

  proxy.refuse(() => "");
  let north = await startShop(t, "north", hubUrl);
  await north.call("put", "tea", "4");
  await north.call("add", 1);
  await eventually("the link reports its failure", async () => assert.match(await north.call("error"), /connect/), {
    withinMs: 60_000,
  });
  await north.kill();

  cpSync(join(folder, "north"), join(folder, "south"), {
    recursive: true,
    filter: (path) => !/\/lock[^/]*$/.test(path),
  });
  cpSync(join(folder, "south"), join(folder, "backup"), { recursive: true });
  north = await startShop(t, "north", hubUrl);
  const south = await startShop(t, "south", hubUrl);
  await Promise.all([
    north.call("put", "tea", "5"),
    south.call("put", "tea", "6"),
    atHub.counter("sold").add(1_000, CALL),
  ]);
  await Promise.all([north.call("add", 10), south.call("add", 100)]);

  proxy.heal();
  const agree = (expected, ...shops) =>
    eventually(
      "the sites agree",
      async () => {
        for (const shop of shops) assert.deepEqual(await shop.call("read", "tea"), expected);
        assert.deepEqual(
          [(await atHub.map("prices").get("tea")).values, Number(await atHub.counter("sold").get())],
          expected,
        );
      },
      { withinMs: 120_000 },
    );
  await agree([["5", "6"], 1_111], north, south);

  await north.kill();
  const restored = await startShop(t, "backup", hubUrl);
  await restored.call("add", 10_000);
  await server.restart();
  await restored.call("caughtUp");
  await restored.call("put", "tea", "7");
  await agree([["7"], 11_111], restored, south);

  await south.call("close");
  south.disconnect();
  assert.deepEqual(await south.exited, [0, null], "closing the local client ends the link and the process");
});

for (const [target, skip] of [
  ["quorate", false],
  ["etcd", missing(ETCD)],
]) {
  test(`a hub on ${target} is refilled after a wipe, and a compaction loses nothing`, { skip, timeout }, async (t) => {
    const cluster = await ClusterUnderTest.start({ size: 1, target });
    t.after(() => cluster.stop());
    const { port } = new URL(cluster.endpoints[0].replace(/^(http:\/\/)?/, "http://"));
    using proxy = await FaultProxy.start(Number(port));
    await using hub = await connect(cluster.endpoints, { ...CALL, connectTimeoutMs: 120_000 });
    await using local = await start({ dataDir: join(folder, target) });
    const [shop, atHub] = [replica(local, "retail"), replica(hub, "retail")];
    const stateOf = async (site) => [
      await Array.fromAsync(site.map("prices").range({ prefix: "" }, CALL)),
      await site.counter("sold").get(CALL),
    ];
    const longKey = "k".repeat(1_024);
    await Promise.all(
      Array.from({ length: 300 }, (_, at) => shop.map("prices").put(`key-${at}`, "x".repeat(50 * at), CALL)),
    );
    await shop.map("prices").put(longKey, "here", CALL);
    await atHub.map("prices").put(longKey, "there", CALL);
    await using link = shop.sync(() => connect(`http://127.0.0.1:${proxy.port}`));
    await link.caughtUp(CALL);

    proxy.refuse(() => "");
    for (const site of [atHub, atHub, shop]) await site.counter("sold").add(1, CALL);
    await hub.store.compact((await hub.kv.put("other", "x")).revision);
    proxy.heal();
    await link.caughtUp(CALL);
    const expected = await stateOf(shop);
    assert.deepEqual([expected[0].length, expected[0][300].values, expected[1]], [301, ["here", "there"], 3n]);
    assert.deepEqual(await stateOf(atHub), expected);

    await hub.kv.delete({ prefix: "replica/" }, { includeReserved: true });
    await link.caughtUp(CALL);
    assert.deepEqual(await stateOf(atHub), expected);
  });
}

test("on PostgreSQL, updates need no comparison, and a deleted record comes back", {
  skip: missing(POSTGRES),
  timeout,
}, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await using hub = await connectPostgres(server.connectionString, { ...CALL, connectTimeoutMs: 120_000 });
  await using local = await start({ dataDir: join(folder, "updates") });
  const sites = [local, hub].map((q) => replica(q, "r".repeat(256)));
  const maps = sites.map((site) => site.map(randomBytes(128).toString("hex")));
  const key = randomBytes(512).toString("hex");
  await using link = sites[0].sync(hub);
  await link.caughtUp(CALL);
  const listings = t.mock.method(hub.store, "range");
  for (let round = 0; round < 6; round++) {
    await maps[round % 2].put(key, String(round), CALL);
    await sites[round % 2].counter("sold").add(1, CALL);
    await link.caughtUp(CALL);
  }
  // A link's batch mixes puts and deletions, and its token must be the last event of their revision.
  for (const value of ["1", "2"]) {
    await Promise.all(Array.from({ length: 50 }, (_, at) => maps[0].put(`key-${at}`, value, CALL)));
    await link.caughtUp(CALL);
  }
  assert.equal(listings.mock.calls.filter(({ arguments: [request] }) => request.keysOnly).length, 0);

  await hub.kv.delete({ prefix: `replica/${"r".repeat(256)}//counter/` });
  const check = async () => assert.equal(await sites[1].counter("sold").get(CALL), 6n);
  await eventually("the counter is copied again", check, { withinMs: 120_000 });
});

/** Tests routing on a Redis Cluster and through Sentinel, with a URL, a node-redis client and an ioredis client. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createClient, createCluster, createSentinel } from "@redis/client";
import { Cluster, Redis } from "ioredis";
import { script } from "../../../src/backends/redis/connection/connection.ts";
import type { RedisTarget } from "../../../src/backends/redis/connection/options.ts";
import { slotOf } from "../../../src/backends/redis/connection/slot.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { INCREMENT, listen, open, set, until } from "./probes.ts";
import { REDIS, RedisServer } from "./server.ts";
import { RedisCluster, startSentinelGroup, untilOutput } from "./topologies.ts";

const host = "127.0.0.1";

const CLUSTER_TARGETS: Record<string, (port: number) => RedisTarget> = {
  URL: (port) => `redis://${host}:${port}`,
  "node-redis": (port) => createCluster({ rootNodes: [{ url: `redis://${host}:${port}` }] }),
  ioredis: (port) =>
    new Cluster([{ host, port }], { lazyConnect: true, keyPrefix: "app:", slotsRefreshTimeout: 60_000 }),
};

const SENTINEL_TARGETS: Record<string, (port: number) => RedisTarget> = {
  URL: (port) => `redis+sentinel://${host}:${port}/main/2`,
  "node-redis": (port) =>
    createSentinel({ name: "main", sentinelRootNodes: [{ host, port }], nodeClientOptions: { database: 2 } }),
  ioredis: (port) => new Redis({ name: "main", sentinels: [{ host, port }], db: 2, lazyConnect: true }),
};

describe("Redis topologies", { skip: missing(REDIS), concurrency: 4 }, () => {
  for (const [kind, target] of Object.entries(CLUSTER_TARGETS)) {
    test(`Cluster, ${kind}: requests reach a slot's new node after a migration, and subscriptions survive a restart of all nodes`, async (t) => {
      await using cluster = await RedisCluster.start(2);
      const { owner } = await cluster.locate("a");
      const connection = await open(t, target(owner.port));
      const channels = ["a", "b"].map((name) => listen(connection, name));
      await set(connection, "before", "a", "{a}2");
      const migration = await cluster.migrate("a");
      await migration.moveKeys(1);
      // ioredis repeats a TRYAGAIN on random nodes, and reports the last reply.
      const message = kind === "ioredis" ? /TRYAGAIN|MOVED/ : /TRYAGAIN/;
      await assert.rejects(set(connection, "split", "a", "{a}2"), { code: "UNAVAILABLE", message });
      await migration.moveKeys();
      assert.deepEqual(await set(connection, "asked", "a", "{a}2"), ["asked", 2]);
      await migration.finish();
      await set(connection, "moved", "a", "{a}2");
      assert.equal(await owner.cli("-c", "GET", "a"), "moved");
      for (const channel of channels) await channel.delivers("before");

      await Promise.all(cluster.nodes.map((node) => node.restart()));
      for (const channel of channels) await channel.delivers("after");
      await connection.close();
      for (const node of cluster.nodes) await untilOutput(node, "INFO clients", /connected_clients:1\b/);
    });

    test(`Cluster, ${kind}: does not repeat a script whose response was lost`, async (t) => {
      await using cluster = await RedisCluster.start(1);
      const { owner } = await cluster.locate("count");
      using proxy = await FaultProxy.start(owner.port);
      await owner.cli("CONFIG", "SET", "cluster-announce-ip", host, "cluster-announce-port", String(proxy.port));
      const connection = await open(t, target(proxy.port));
      await set(connection, "0", "count");
      proxy.freezeAfter("INCR");
      const lost = assert.rejects(connection.run(INCREMENT, ["count"], []), { code: "OUTCOME_UNKNOWN" });
      await untilOutput(owner, "GET count", /^1$/);
      proxy.disconnect();
      proxy.heal();
      await lost;
      await until("a new connection", () => set(connection, "v", "key"));
      assert.equal(await owner.cli("GET", "count"), "1");
    });
  }

  for (const [kind, target] of Object.entries(SENTINEL_TARGETS)) {
    test(`Sentinel, ${kind}: writes and subscriptions move to the new primary after a failover`, async (t) => {
      await using group = await startSentinelGroup();
      const connection = await open(t, target(group.sentinel.port));
      const channel = listen(connection, "news");
      await channel.delivers("before");
      await group.failOver();
      await until("a write on the new primary", async () => {
        await set(connection, "v", "key");
        assert.equal(await group.replica.cli("-n", "2", "GET", "key"), "v");
      });
      await group.primary.kill();
      await channel.delivers("after");
    });
  }

  test("every kind of client reports an unreachable server and a missing password", async (t) => {
    await using server = await RedisServer.start({ password: "secret" });
    await using sentinel = await RedisServer.start({ password: "secret", sentinel: true });
    const absent = await freePort();
    for (const target of [...Object.values(CLUSTER_TARGETS), ...Object.values(SENTINEL_TARGETS)]) {
      await assert.rejects(open(t, target(absent)), { code: "UNAVAILABLE" });
      const { port } = Object.values(SENTINEL_TARGETS).includes(target) ? sentinel : server;
      await assert.rejects(open(t, target(port)), /NOAUTH/, String(target));
    }
  });

  test("Cluster: skips dead and unresponsive seed nodes, and keeps working after its seed node stops", async (t) => {
    await using cluster = await RedisCluster.start(1);
    const { owner } = await cluster.locate("key");
    const replica = await cluster.addNode();
    await replica.cli("CLUSTER", "REPLICATE", await owner.cli("CLUSTER", "MYID"));
    await untilOutput(replica, "INFO replication", /master_link_status:up/);
    await owner.cli("SET", "key", "old");
    await untilOutput(owner, "CLUSTER SLOTS", new RegExp(`^${replica.port}$`, "m"));
    using silent = await FaultProxy.start(owner.port);
    silent.freeze();
    const connection = await open(
      t,
      `redis+cluster://${host}:${await freePort()},${host}:${silent.port},${owner.address}`,
    );
    await owner.kill();
    await replica.cli("CLUSTER", "FAILOVER", "TAKEOVER");
    await until("a write on the new primary", () => set(connection, "new", "key"));
    assert.equal(await replica.cli("GET", "key"), "new");
  });

  test("Cluster: computes hash slots as Redis does, and a script that a slot migration interrupts fails with OUTCOME_UNKNOWN", async (t) => {
    await using cluster = await RedisCluster.start(2);
    for (const key of ["123456789", "é🔒", "x{y}z", "{}x{y}", "a}b{c", "{{a}}", "{a}{b}"]) {
      assert.equal(String(slotOf(key)), (await cluster.locate(key)).slot, key);
    }
    const { owner } = await cluster.locate("a");
    await assert.rejects(open(t, createClient({ url: owner.url })), { code: "CONFIG", message: /cluster client/ });
    await owner.cli("ACL", "SETUSER", "default", "-info");
    const connection = await open(t, owner.url);
    await set(connection, "on the other node", "b");
    await set(connection, "v", "a");
    await cluster.migrate("a");
    const deleteAndRead = script("redis.call('DEL', KEYS[1]) return redis.call('GET', KEYS[1])");
    await assert.rejects(connection.run(deleteAndRead, ["a"], []), { code: "OUTCOME_UNKNOWN" });
    await untilOutput(owner, "DBSIZE", /^0$/);
  });

  test("a URL that does not match the server's topology fails with a CONFIG error that explains the mismatch", async (t) => {
    await using group = await startSentinelGroup();
    const { primary, replica, sentinel } = group;
    for (const [url, message] of [
      [sentinel.url, /is a sentinel; connect to redis\+sentinel:.*\/main/],
      [`${sentinel.url}/1`, /redis\+sentinel:/],
      [replica.url, new RegExp(`its primary ${primary.address}`)],
      [`${primary.url},${host}:${await freePort()}`, /Redlock/],
      [`redis+sentinel://${sentinel.address}/other`, /no primary named "other"/],
      [`redis+sentinel://${primary.address}/main`, /not a sentinel/],
      [`redis+cluster://${primary.address}`, /not a Cluster node/],
    ] as const) {
      await assert.rejects(open(t, url), { code: "CONFIG", message });
    }
  });

  test("Sentinel: uses separate credentials, and an open connection keeps working after the sentinel is killed", async (t) => {
    await using primary = await RedisServer.start({ password: "data" });
    const config = [`sentinel monitor main ${host} ${primary.port} 1`, "sentinel auth-pass main data"];
    await using sentinel = await RedisServer.start({ sentinel: true, password: "watch", config });
    const url = `redis+sentinel://:data@${host}:${await freePort()},${sentinel.address}/main`;
    await assert.rejects(open(t, url), { code: "AUTH_FAILED", message: /sentinelPassword/ });
    const connection = await open(t, `${url}?sentinelPassword=watch`);
    await sentinel.kill();
    assert.deepEqual(await set(connection, "v", "key"), ["v", 1]);
  });
});

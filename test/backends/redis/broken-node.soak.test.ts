import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Redis } from "ioredis";
import { connect } from "../../../src/backends/redis/index.ts";
import { missing } from "../../support/programs.ts";
import { assertClientsContinue } from "../conformance/broken-node.ts";
import { INCREMENT, open, PATIENT, set, until } from "./probes.ts";
import { REDIS, RedisServer } from "./server.ts";
import { RedisCluster, startSentinelGroup, untilOutput } from "./topologies.ts";

const ttlMs = 40_000;
const OPTIONS = { ...PATIENT, sessionTtlMs: ttlMs, checkSettings: false };

async function freezeWhenReplicated(primary: RedisServer, replica: RedisServer): Promise<void> {
  await untilOutput(replica, "DBSIZE", new RegExp(`^${await primary.cli("DBSIZE")}$`));
  primary.signal("SIGSTOP");
}

describe("one broken Redis node", { skip: missing(REDIS), concurrency: true }, () => {
  test("Sentinel: clients leave a frozen primary, and ignore its late replies", async (t) => {
    await using group = await startSentinelGroup();
    const { primary, replica, sentinel } = group;
    const own = new Redis({ sentinels: [{ host: "127.0.0.1", port: sentinel.port }], name: "main", lazyConnect: true });
    await using byUrl = await connect(group.url, OPTIONS);
    await using byClient = await connect(own, OPTIONS);
    const warnings = t.mock.method(process, "emitWarning");
    await assertClientsContinue({
      clients: [byUrl, byClient],
      ttlMs,
      async fail() {
        await freezeWhenReplicated(primary, replica);
        // The first renewals are sent before the failover.
        await sentinel.cli("SENTINEL", "SET", "main", "down-after-milliseconds", String(0.35 * ttlMs));
      },
      repair: () => primary.signal("SIGCONT"),
    });
    for (const call of warnings.mock.calls) assert.doesNotMatch(String(call.arguments[0]), /hash tags/);
  });

  test("Sentinel: clients leave a cut-off sentinel and its deposed primary, which still accepts writes", async (t) => {
    await using group = await startSentinelGroup();
    const { primary, replica, sentinel } = group;
    // These ACLs keep one sentinel from learning of the failover, and the other from demoting the primary.
    await primary.cli("ACL", "SETUSER", "isolated", "on", ">secret", "+ping");
    await primary.cli("ACL", "SETUSER", "default", "-slaveof", "-replicaof");
    const settings = [`monitor main 127.0.0.1 ${primary.port} 2`, "auth-user main isolated", "auth-pass main secret"];
    await using isolated = await RedisServer.start({
      sentinel: true,
      config: settings.map((line) => `sentinel ${line}`),
    });
    const url = `redis+sentinel://${isolated.address},${sentinel.address}/main`;
    const earlier = await open(t, url, OPTIONS);
    await group.failOver();
    for (const [key, connection] of Object.entries({ earlier, later: await open(t, url, OPTIONS) })) {
      await until(`the ${key} client writes to the new primary`, async () => {
        await set(connection, "1", key);
        assert.equal(await replica.cli("GET", key), "1");
      });
    }
    assert.equal(await isolated.cli("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main"), `127.0.0.1\n${primary.port}`);
    assert.equal(await primary.cli("SET", "writable", "1"), "OK");
  });

  test("Cluster: a client leaves a frozen primary", async () => {
    await using cluster = await RedisCluster.start(3);
    const { owner } = await cluster.locate("{a}");
    const replica = await cluster.addNode();
    await replica.cli("CLUSTER", "REPLICATE", await owner.cli("CLUSTER", "MYID"));
    await untilOutput(replica, "INFO replication", /master_link_status:up/);
    for (const node of cluster.nodes) await node.cli("CONFIG", "SET", "cluster-node-timeout", "8000");
    for (const node of cluster.nodes) await untilOutput(node, "CLUSTER NODES", /slave/);
    await using q = await connect(cluster.url, OPTIONS);
    await assertClientsContinue({
      clients: [q],
      ttlMs,
      prefix: "{a}",
      fail: () => freezeWhenReplicated(owner, replica),
      repair: () => owner.signal("SIGCONT"),
    });
  });

  test("Cluster: the connection check fails until the node that refused a write accepts writes", async (t) => {
    await using cluster = await RedisCluster.start(2);
    const connection = await open(t, cluster.url, OPTIONS);
    const { owner } = await cluster.locate("a");
    for (const [setting, message] of Object.entries({ "min-replicas-to-write": /NOREPLICAS/, maxmemory: /OOM/ })) {
      await owner.cli("CONFIG", "SET", setting, "1");
      await until("a refused write", () => assert.rejects(connection.run(INCREMENT, ["a"], []), { message }));
      await assert.rejects(connection.ping());
      await assert.rejects(connection.ping());
      await owner.cli("CONFIG", "SET", setting, "0");
      await until("the recovery", () => connection.ping());
    }
    assert.equal(await owner.cli("DBSIZE"), "0");
  });
});

/** Tests that the ACL rules in docs/backends/redis.md are sufficient for every primitive. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { connect } from "../../../src/backends/redis/index.ts";
import { missing } from "../../support/programs.ts";
import { PATIENT } from "./probes.ts";
import { REDIS, RedisServer } from "./server.ts";
import { RedisCluster, startSentinelGroup, untilOutput } from "./topologies.ts";
import { useEveryPrimitive } from "./use-every-primitive.ts";

const PAGE = readFileSync(new URL("../../../docs/backends/redis.md", import.meta.url), "utf8");
const CREATE_USER = /^ACL SETUSER app .*/m.exec(PAGE)?.[0].split(" ") ?? [];
const SCRIPTS = new URL("../../../src/backends/redis/scripts/", import.meta.url);
/** The session TTL is long enough that a waiter that is neither notified nor polling fails with the `LIMIT` timeout. */
const OPTIONS = { ...PATIENT, username: "app", password: "secret", sessionTtlMs: 600_000 };
const LIMIT = { timeoutMs: 60_000 };

async function checkPermissions(url: string): Promise<void> {
  await using first = await connect(url, OPTIONS);
  await using second = await connect(url, OPTIONS);
  await useEveryPrimitive(first, second);
  await assert.rejects(first.lock("payroll").acquire(LIMIT), { code: "PERMISSION_DENIED" });
}

describe("the documented ACL", { skip: missing(REDIS), concurrency: true }, () => {
  test("grants exactly the commands that the Lua scripts and the connection layer use", () => {
    const source = readdirSync(SCRIPTS)
      .map((file) => readFileSync(new URL(file, SCRIPTS), "utf8"))
      .join("");
    const used = Array.from(source.matchAll(/call\('(\w+)'/g), ([, command = ""]) => `+${command.toLowerCase()}`);
    const granted = CREATE_USER.filter((rule) => rule.startsWith("+"));
    assert.deepEqual(new Set(granted), new Set([...used, "+eval", "+evalsha", "+subscribe", "+unsubscribe", "+ping"]));
  });

  test("permits every primitive on a standalone server, including a lock waiter's subscription", async () => {
    await using server = await RedisServer.start({ password: "admin" });
    await server.cli(...CREATE_USER);
    await checkPermissions(server.url);
    await using q = await connect(server.url, OPTIONS);
    await server.cli("SET", "invoice/1", "native");
    const waiting = q.lock("invoice/1").acquire(LIMIT);
    await untilOutput(server, "PUBSUB CHANNELS", /quorate:/);
    await server.cli("DEL", "invoice/1");
    await waiting;
  });

  test("permits every primitive even without Pub/Sub channel permissions, but connect() fails if EVAL is denied", async () => {
    await using server = await RedisServer.start();
    await server.cli(...CREATE_USER, "resetchannels");
    await checkPermissions(server.url);
    await server.cli(...CREATE_USER, "-eval");
    await assert.rejects(connect(server.url, OPTIONS), { code: "PERMISSION_DENIED", message: /eval/ });
  });

  test("permits every primitive on a Redis Cluster", async () => {
    await using cluster = await RedisCluster.start(2);
    for (const node of cluster.nodes) await node.cli(...CREATE_USER, "+cluster|slots", "+asking");
    await checkPermissions(cluster.url);
  });

  test("permits every primitive when the client connects through Sentinel", async () => {
    await using group = await startSentinelGroup();
    await group.primary.cli(...CREATE_USER, "+select");
    await group.sentinel.cli("ACL", "SETUSER", "finder", "on", ">pw", "+sentinel|get-master-addr-by-name");
    await checkPermissions(`${group.url}/1?sentinelUsername=finder&sentinelPassword=pw`);
  });
});

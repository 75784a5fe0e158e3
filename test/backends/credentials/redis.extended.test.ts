import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { createClient } from "@redis/client";
import { Cluster, Redis } from "ioredis";
import { connect } from "../../../src/backends/redis/index.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { REDIS, RedisServer } from "../redis/server.ts";
import { RedisCluster, startSentinelGroup } from "../redis/topologies.ts";
import { CALL, clientCertificate, keepsLocks, NEW, OLD, OPTIONS, SERVER_FILES, until } from "./rotation.ts";

const SETTINGS = { ...OPTIONS, checkSettings: false };
const LOGIN = { username: "app", password: OLD };
const at = ({ port }: RedisServer) => ({ host: "127.0.0.1", port });

async function setPassword(servers: RedisServer[], password: string): Promise<void> {
  for (const server of servers) {
    await server.cli("ACL", "SETUSER", "app", "on", "resetpass", `>${password}`, "~*", "&*", "+@all");
    await server.cli("CLIENT", "KILL", "USER", "app");
  }
}

function untilNoLoginFails(servers: RedisServer[]): Promise<unknown> {
  return until(async () => {
    for (const server of servers) await server.cli("ACL", "LOG", "RESET");
    await delay(1_000);
    for (const server of servers) assert.equal(await server.cli("ACL", "LOG"), "");
  });
}

async function rotate(servers: RedisServer[], target, supply: () => unknown, options = {}): Promise<void> {
  await setPassword(servers, OLD);
  await using q = await connect(target, { ...SETTINGS, ...options });
  await keepsLocks(q, { revoke: () => setPassword(servers, NEW), supply });
  await untilNoLoginFails(servers);
}

async function rotateFunction(servers: RedisServer[], url: string): Promise<void> {
  let password = OLD;
  await rotate(servers, url, () => (password = NEW), { ...LOGIN, password: async () => password });
  for (const wrong of [() => OLD, () => JSON.parse(OLD)]) {
    await assert.rejects(connect(url, { ...SETTINGS, ...LOGIN, password: wrong }), {
      code: "AUTH_FAILED",
      message: /^(?!.*s3cret)/,
    });
  }
}

describe("rotation on Redis", { skip: missing(REDIS), concurrency: true, timeout: 300_000 }, () => {
  test("a password function, on one server", async () => {
    await using server = await RedisServer.start();
    await rotateFunction([server], server.url);
  });

  test("a password function, on a Cluster", async () => {
    await using cluster = await RedisCluster.start(3);
    await rotateFunction(cluster.nodes, cluster.url);
  });

  test("a password function, through Sentinel", async () => {
    await using group = await startSentinelGroup();
    await rotateFunction([group.primary], group.url);
  });

  test("the options of ioredis", async () => {
    await using server = await RedisServer.start();
    const client = new Redis({ ...at(server), ...LOGIN, lazyConnect: true });
    await rotate([server], client, () => (client.options.password = NEW));
  });

  test("the options of an ioredis Cluster", async () => {
    await using cluster = await RedisCluster.start(3);
    const client = new Cluster(cluster.nodes.map(at), { redisOptions: { ...LOGIN }, lazyConnect: true });
    await rotate(cluster.nodes, client, () => Object.assign(client.options.redisOptions ?? {}, { password: NEW }));
  });

  test("the options of an ioredis Cluster that loses its subscriber and one node", async () => {
    await using cluster = await RedisCluster.start(3);
    const client = new Cluster(cluster.nodes.map(at), { redisOptions: { ...LOGIN }, lazyConnect: true });
    await setPassword(cluster.nodes, OLD);
    await using q = await connect(client, SETTINGS);
    const locks = await Promise.all("abcdef".split("").map((name) => q.lock(name).acquire(CALL)));
    const waiter = q.lock("a").run(() => undefined, CALL);
    const onAll = async (...command: string[]) =>
      (await Promise.all(cluster.nodes.map((node) => node.cli(...command)))).join("");
    const untilSubscribed = () => until(async () => assert.match(await onAll("PUBSUB", "CHANNELS"), /quorate/));
    await untilSubscribed();
    for (const node of cluster.nodes) await node.cli("ACL", "SETUSER", "app", "resetpass", `>${NEW}`);
    Object.assign(client.options.redisOptions ?? {}, { password: NEW });
    await onAll("CLIENT", "KILL", "TYPE", "pubsub");
    await untilSubscribed();
    await setPassword(cluster.nodes.slice(0, 1), NEW);
    for (const lock of locks) await lock.release(CALL);
    await waiter;
    for (const name of "abcdef") assert.ok(await q.lock(name).tryAcquire(CALL));
    await untilNoLoginFails(cluster.nodes);
  });

  test("the options of ioredis, with the sentinels' password", async () => {
    await using group = await startSentinelGroup();
    const sentinel = { sentinels: [at(group.sentinel)], name: "main", sentinelUsername: "app", sentinelPassword: OLD };
    const client = new Redis({ ...sentinel, ...LOGIN, lazyConnect: true });
    await rotate([group.sentinel, group.primary], client, () =>
      Object.assign(client.options, { password: NEW, sentinelPassword: NEW }),
    );
  });

  test("the credentials provider of node-redis", async () => {
    await using server = await RedisServer.start();
    let password = OLD;
    const client = createClient({
      url: server.url,
      credentialsProvider: { type: "async-credentials-provider", credentials: async () => ({ ...LOGIN, password }) },
    });
    await rotate([server], client, () => (password = NEW));
  });

  test("a client certificate", async () => {
    const port = await freePort();
    const { ca, cert, key } = SERVER_FILES;
    await using _server = await RedisServer.start({
      config: [`tls-port ${port}`, `tls-cert-file ${cert}`, `tls-key-file ${key}`, `tls-ca-cert-file ${ca}`],
    });
    using proxy = await FaultProxy.start(port);
    const certificate = clientCertificate(proxy);
    await using q = await connect(`rediss://127.0.0.1:${proxy.port}`, { ...SETTINGS, tls: certificate.tls });
    await keepsLocks(q, certificate);
  });
});

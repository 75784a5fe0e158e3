/** Tests Redis behind a proxy, with the restrictions of hosted services, and in its oldest supported versions. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { createClient } from "@redis/client";
import { connect, type RedisClient } from "../../../src/backends/redis/index.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { fromNpm } from "../../support/install.ts";
import { freePort } from "../../support/ports.ts";
import { missing, output, type Program } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";
import { PATIENT, until } from "./probes.ts";
import { OLDEST_REDIS, REDIS, RedisServer } from "./server.ts";
import { untilOutput } from "./topologies.ts";
import { useEveryPrimitive } from "./use-every-primitive.ts";

const TWEMPROXY: Program = { name: "twemproxy", package: "nutcracker", probe: ["/usr/sbin/nutcracker", "--version"] };
const OLDEST_CLIENTS = fromNpm("the oldest Redis clients", ["@redis/client@1.0.6", "ioredis@5.0.0"]);
const LIMIT = { timeoutMs: 60_000 };
/** Leaves several seconds of slack on a loaded machine. */
const TTL_MS = 18_000;
const QUIET = { ...PATIENT, checkSettings: false };

/** Waits until the servers have extended as many keys as there are locks. Acquiring a free lock extends none. */
function untilRenewed(locks: readonly unknown[], ...servers: RedisServer[]): Promise<void> {
  const check = async (): Promise<void> => {
    const stats = (await Promise.all(servers.map((server) => server.cli("INFO", "commandstats")))).join();
    const calls = Array.from(stats.matchAll(/cmdstat_pexpire:calls=(\d+)/g), ([, count]) => Number(count));
    assert.ok(calls.reduce((sum, count) => sum + count, 0) >= locks.length);
  };
  return eventually("the locks are renewed", check, { withinMs: TTL_MS, everyMs: 500 });
}

/** Starts twemproxy, and returns its URL. */
async function startTwemproxy(t: TestContext, servers: RedisServer[], hashTags: boolean): Promise<string> {
  const proxy = new ServerProcess({ name: "twemproxy" });
  t.after(() => proxy.remove());
  const port = await freePort();
  const lines = [
    `listen: 127.0.0.1:${port}`,
    "redis: true",
    "hash: md5",
    ...(hashTags ? ['hash_tag: "{}"'] : []),
    "servers:",
    ...servers.map(({ address }, index) => ` - ${address}:1 shard${index}`),
  ];
  writeFileSync(join(proxy.folder, "proxy.yml"), `pool:\n  ${lines.join("\n  ")}\n`);
  proxy.start(TWEMPROXY.probe[0], ["-c", "proxy.yml", "-a", "127.0.0.1", "-s", String(await freePort())]);
  const url = `redis://127.0.0.1:${port}`;
  await until("twemproxy listens", async () => (await connect(url, QUIET)).close());
  return url;
}

/** Starts a Cluster of one node that announces its IP address, with a certificate for `hosts`. */
async function startTlsCluster(
  t: TestContext,
  hosts: string,
): Promise<{ node: RedisServer; port: number; ca: Buffer }> {
  const authority = await CertificateAuthority.create();
  const { cert, key } = await authority.sign("redis", hosts);
  const port = await freePort();
  const node = await RedisServer.start({
    config: [
      "cluster-enabled yes",
      `cluster-port ${await freePort()}`,
      "cluster-announce-ip 127.0.0.1",
      `tls-port ${port}`,
      `tls-cert-file ${cert}`,
      `tls-key-file ${key}`,
      `tls-ca-cert-file ${authority.cacert}`,
      "tls-cluster yes",
      "tls-auth-clients no",
    ],
  });
  t.after(() => Promise.all([node.stop(), authority[Symbol.asyncDispose]()]));
  await node.cli("CLUSTER", "ADDSLOTSRANGE", "0", "16383");
  await untilOutput(node, "CLUSTER INFO", /cluster_state:ok/);
  return { node, port, ca: readFileSync(authority.cacert) };
}

describe("Redis as it is deployed", { skip: missing(REDIS), concurrency: true, timeout: 300_000 }, () => {
  const noProxy = { skip: missing(TWEMPROXY) };

  test("twemproxy: every primitive works on two shards, and a shard's restart is outlasted", noProxy, async (t) => {
    await using a = await RedisServer.start();
    await using b = await RedisServer.start();
    const url = await startTwemproxy(t, [a, b], true);
    await using first = await connect(url, PATIENT);
    await using second = await connect(url, PATIENT);
    await useEveryPrimitive(first, second);

    await Promise.all([a.kill(), b.kill()]);
    await assert.rejects(first.lock("down").acquire({ timeoutMs: 2_000 }), { code: "TIMEOUT", message: /Connection/ });
    const waiting = first.lock("down").acquire(LIMIT);
    await Promise.all([a.restart(), b.restart()]);
    assert.ok((await waiting).held);
    await assert.rejects(connect(`${url}/1`, PATIENT), /proxy.*SELECT/);
  });

  test("twemproxy: locks are renewed without hash tags, with a warning", noProxy, async (t) => {
    await using a = await RedisServer.start();
    await using b = await RedisServer.start();
    const url = await startTwemproxy(t, [a, b], false);
    const warnings: string[] = [];
    const record = ({ message }: Error): number => warnings.push(message);
    process.on("warning", record);
    t.after(() => process.off("warning", record));
    await using q = await connect(url, { ...PATIENT, sessionTtlMs: TTL_MS });
    const locks = await Promise.all(Array.from({ length: 16 }, (_, n) => q.lock(`job/${n}`).acquire(LIMIT)));
    await untilRenewed(locks, a, b);
    await until("the warning", () => assert.ok(warnings.some((message) => message.includes("hash tags"))));
    for (const lock of locks) lock.assertHeld();
    assert.equal(warnings.filter((message) => message.includes("ignores hash tags")).length, 1);
  });

  test("twemproxy: the application's own connection stays open", noProxy, async (t) => {
    await using server = await RedisServer.start();
    const url = await startTwemproxy(t, [server], true);
    const settings = { url, RESP: 2, disableClientInfo: true, socket: { reconnectStrategy: false } } as const;
    // The client must close before the proxy stops, because it reports a lost connection as an uncaught error.
    using cleanup = new DisposableStack();
    const client = cleanup.adopt(await createClient(settings).connect(), (open) => open.destroy());
    await using q = await connect(client, PATIENT);
    await using _lock = await q.lock("own").acquire(LIMIT);
    assert.match((await client.get("own")) ?? "", /^quorate:/);
  });

  test("connect sends no script without a key, and needs no permission for the key that it names", async () => {
    await using server = await RedisServer.start({ config: ["user app on >pw ~job ~quorate:queue:* +@all"] });
    await using q = await connect(server.url, { ...QUIET, username: "app", password: "pw" });
    assert.ok((await q.lock("job").acquire(LIMIT)).held);
    assert.match(await server.cli("ACL", "LOG"), /quorate:probe/);
  });

  test("a server without scripts is refused promptly, with the reason", async () => {
    await using server = await RedisServer.start({ config: ['rename-command EVAL ""'] });
    await assert.rejects(connect(server.url, QUIET), { code: "UNIMPLEMENTED", message: /EVAL.*Lua scripts/ });
  });

  test("a TLS Cluster may announce IP addresses while its certificate has only the URL's host name", async (t) => {
    const { node, port, ca } = await startTlsCluster(t, "DNS:localhost");
    await using q = await connect(`rediss://localhost:${port}`, { ...QUIET, tls: { ca }, sessionTtlMs: TTL_MS });
    // The names are in different hash slots, so their renewals cannot share a request.
    const locks = await Promise.all(["a", "b", "c", "d"].map((name) => q.lock(name).acquire(LIMIT)));
    await untilRenewed(locks, node);
    for (const lock of locks) lock.assertHeld();
    await assert.rejects(connect(`rediss://127.0.0.1:${port}`, { ...QUIET, tls: { ca } }), /tls\.serverName/);
  });

  test("a call fails promptly if an announced node's certificate has neither its address nor the URL's host", async (t) => {
    const [seed, other] = await Promise.all([startTlsCluster(t, "DNS:localhost"), startTlsCluster(t, "DNS:other")]);
    await seed.node.cli("CONFIG", "SET", "cluster-announce-tls-port", String(other.port));
    const tls = { ca: Buffer.concat([seed.ca, other.ca]) };
    await using q = await connect(`rediss://localhost:${seed.port}`, { ...QUIET, tls });
    await assert.rejects(q.lock("job").acquire(LIMIT), { code: "AUTH_FAILED", message: /tls\.serverName/ });
  });

  test("many holders share one spare connection when theirs dies", async () => {
    await using server = await RedisServer.start();
    using proxy = await FaultProxy.start(server.port);
    await using q: RedisClient = await connect(`redis://127.0.0.1:${proxy.port}`, { ...QUIET, sessionTtlMs: TTL_MS });
    const locks = await Promise.all(Array.from({ length: 200 }, (_, n) => q.lock(`job/${n}`).acquire(LIMIT)));
    // Each redis-cli opens a connection too, and sends one INFO.
    const connections = async (): Promise<number> => {
      const info = await server.cli("INFO", "stats", "commandstats");
      return (
        Number(/total_connections_received:(\d+)/.exec(info)?.[1]) - Number(/cmdstat_info:calls=(\d+)/.exec(info)?.[1])
      );
    };
    const before = await connections();
    proxy.killSilently();
    await untilRenewed(locks, server);
    for (const lock of locks) lock.assertHeld();
    const opened = (await connections()) - before;
    assert.ok(opened < 12, `the client opened ${opened} connections`);
  });

  const oldest = { skip: missing(OLDEST_REDIS) || missing(OLDEST_CLIENTS) };
  test("every primitive works on Redis 6.2, with the oldest node-redis and ioredis", oldest, async () => {
    await using server = await RedisServer.start({ program: OLDEST_REDIS, password: "secret" });
    const program = `
      import assert from "node:assert/strict";
      import { createRequire, registerHooks } from "node:module";
      const [directory, url] = process.argv.slice(1);
      const require = createRequire(directory + "/");
      const peer = require.resolve("@redis/client");
      registerHooks({ resolve: (name, context, next) => next(name === "@redis/client" ? peer : name, context) });
      const { connect } = await import(${JSON.stringify(import.meta.resolve("../../../src/backends/redis/index.ts"))});
      const { useEveryPrimitive } = await import(${JSON.stringify(import.meta.resolve("./use-every-primitive.ts"))});
      const options = { connectTimeoutMs: 60000, checkSettings: false };
      const targets = [
        (url) => url,
        (url) => require("@redis/client").createClient({ url }),
        (url) => new (require("ioredis"))(url, { lazyConnect: true }),
      ];
      for (const [database, target] of targets.entries()) {
        await using first = await connect(target(url + "/" + database), options);
        await using second = await connect(target(url + "/" + database), options);
        await useEveryPrimitive(first, second);
        await assert.rejects(connect(target(url.replace("secret", "wrong")), options), { code: "AUTH_FAILED" });
        await assert.rejects(connect(target("redis://127.0.0.1:${await freePort()}"), options), /ECONNREFUSED/);
      }`;
    const url = `redis://:secret@${server.address}`;
    await output(process.execPath, ["--input-type=module", "--eval", program, OLDEST_CLIENTS.directory, url], {
      timeoutMs: 240_000,
    });
    for (const database of [0, 1, 2]) assert.match(await server.cli("INFO", "keyspace"), new RegExp(`db${database}:`));
  });
});

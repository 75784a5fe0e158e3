/** Tests connections to one Redis server: URLs, application-supplied clients, TLS, error replies and network faults. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { describe, type TestContext, test } from "node:test";
import { inspect, promisify } from "node:util";
import { createClient, RESP_TYPES } from "@redis/client";
import { Redis } from "ioredis";
import type { RedisTarget } from "../../../src/backends/redis/connection/options.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { INCREMENT, listen, open, set, until } from "./probes.ts";
import { DURABLE, REDIS, RedisServer } from "./server.ts";
import { untilOutput } from "./topologies.ts";

const TARGETS: Record<string, (url: string) => RedisTarget> = {
  URL: (url) => new URL(url),
  "node-redis": (url) => createClient({ url }),
  ioredis: (url) => new Redis(url, { lazyConnect: true }),
};

describe("a Redis connection", { skip: missing(REDIS), concurrency: 4 }, () => {
  for (const [kind, target] of Object.entries(TARGETS)) {
    test(`${kind}: logs in, selects the database and never shows the password`, async (t) => {
      await using server = await RedisServer.start({ password: "admin", config: ["user app on >p@ss/:% ~* +@all"] });
      const url = `redis://app:${encodeURIComponent("p@ss/:%")}@${server.address}`;
      assert.deepEqual(await set(await open(t, target(`${url}/3`)), "é", "key"), ["é", 1]);
      assert.equal(await server.cli("-n", "3", "GET", "key"), "é");
      await assert.rejects(open(t, target(`${url}/99`)), /DB index is out of range/);
      await assert.rejects(open(t, target(server.url)), { code: "AUTH_FAILED" });
      const wrong = open(t, target(`redis://app:hunter2@${server.address}`));
      await assert.rejects(wrong, { code: "AUTH_FAILED" });
      await assert.rejects(wrong, (error) => !inspect(error, { depth: null }).includes("hunter2"));
    });

    test(`${kind}: reports an unreachable server and a server that is not Redis`, async (t) => {
      const absent = target(`redis://127.0.0.1:${await freePort()}`);
      await assert.rejects(open(t, absent), { code: "UNAVAILABLE", message: /ECONNREFUSED/ });
      const web = createServer((socket) =>
        socket.on("error", () => {}).once("data", () => socket.write("HTTP/1.1 400\r\n\r\n")),
      );
      t.after(() => web.close());
      await once(web.listen(0, "127.0.0.1"), "listening");
      const url = `redis://127.0.0.1:${(web.address() as AddressInfo).port}`;
      await assert.rejects(open(t, target(url)), /not in the Redis protocol/);
    });

    test(`${kind}: does not resend a script whose response was lost, and replaces half-open connections`, async (t) => {
      await using server = await RedisServer.start();
      using proxy = await FaultProxy.start(server.port);
      const connection = await open(t, target(`redis://127.0.0.1:${proxy.port}`));
      proxy.loseResponse();
      await assert.rejects(connection.run(INCREMENT, ["count"], []), { code: "OUTCOME_UNKNOWN" });
      const channel = listen(connection, "news");
      await channel.delivers("before");
      assert.equal(await server.cli("GET", "count"), "1");

      const idle = connection.subscribe("idle", { onMessage() {}, onSubscribed() {} });
      await until("the subscription", () => assert.ok(idle.active));
      const notices = channel.notices();
      proxy.freeze();
      await assert.rejects(connection.run(INCREMENT, ["count"], []), {
        code: "OUTCOME_UNKNOWN",
        message: /no response/,
      });
      await until("the heartbeat fails", () => assert.ok(!idle.active));
      proxy.heal();
      await channel.delivers("after");
      assert.ok(channel.notices() > notices);

      await connection.close();
      await assert.rejects(set(connection, "v", "key"), { code: "CLOSED" });
      await untilOutput(server, "INFO clients", /connected_clients:1\b/);
    });

    test(`${kind}: maps Redis error replies to error codes, and works again once the cause is removed`, async (t) => {
      await using server = await RedisServer.start();
      const connection = await open(t, target(server.url));
      await set(connection, "a", "key");
      await server.cli("SCRIPT", "FLUSH");
      assert.deepEqual(await set(connection, "b", "key"), ["b", 1]);
      for (const [cause, cure, code, message] of [
        ["CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "NO_SPACE", /maxmemory/],
        [`REPLICAOF 127.0.0.1 ${await freePort()}`, "REPLICAOF NO ONE", "UNAVAILABLE", /READONLY/],
        ["CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0", "UNAVAILABLE", /NOREPLICAS/],
        ["ACL SETUSER default -set", "ACL SETUSER default +set", "PERMISSION_DENIED", /'set'/],
        ["ACL SETUSER default resetkeys", "ACL SETUSER default allkeys", "PERMISSION_DENIED", /key/],
      ] as const) {
        await server.cli(...cause.split(" "));
        await assert.rejects(set(connection, "c", "key"), { code, message });
        await server.cli(...cure.split(" "));
        await set(connection, "d", "key");
      }
      await server.kill();
      await until("a refusal", () => assert.rejects(set(connection, "e", "key"), { code: "UNAVAILABLE" }));
      await server.restart();
      await set(connection, "f", "key");
    });
  }

  test("uses the database and key prefix of an already connected client, and leaves that client open", async (t) => {
    await using server = await RedisServer.start();
    const commandOptions = { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer } };
    const nodeRedis = await createClient({ url: `${server.url}/1`, keyPrefix: "app:", commandOptions }).connect();
    const ioredis = new Redis(`${server.url}/1`, { keyPrefix: "app:", stringNumbers: true, enableOfflineQueue: false });
    try {
      await once(ioredis, "ready");
      for (const client of [nodeRedis, ioredis]) {
        await client.select(2);
        const connection = await open(t, client);
        assert.deepEqual(await set(connection, "v", `${connection.keyPrefix}key`), ["v", 1]);
        await connection.close();
        assert.equal(Number(await client.del("key")), 1);
        await assert.rejects(open(t, client, { password: "x" }), /password applies to URLs only/);
      }
    } finally {
      nodeRedis.destroy();
      ioredis.disconnect();
    }
  });

  test("does not load node-redis when given an ioredis client, and lets the process exit without close()", async () => {
    await using server = await RedisServer.start();
    const program = `
      import { registerHooks } from "node:module";
      import { Redis } from "ioredis";
      registerHooks({ resolve: (name, context, next) => next(name.replace("@redis/client", "./absent"), context) });
      const { connect } = await import("../../../src/backends/redis/index.ts");
      const q = await connect(new Redis(process.argv[1], { lazyConnect: true }), { connectTimeoutMs: 60000 });
      await q.counter("count").add(7, { timeoutMs: 60000 }).then(String).then(console.log);`;
    const args = ["--input-type=module", "--eval", program, server.url];
    const { stdout } = await promisify(execFile)(process.execPath, args, {
      cwd: import.meta.dirname,
      timeout: 120_000,
    });
    assert.equal(stdout, "7\n");
  });

  test("waits for a server that is loading its data", async (t) => {
    await using server = await RedisServer.start({
      config: ["enable-debug-command yes", "loading-process-events-interval-bytes 1024", "rdbcompression no"],
    });
    await server.cli("DEBUG", "POPULATE", "5000", "key", "1100");
    await server.cli("CONFIG", "SET", "key-load-delay", "20000");
    const reloaded = server.cli("DEBUG", "RELOAD");
    await untilOutput(server, "INFO persistence", /^loading:1/m);
    const opening = open(t, server.url);
    await untilOutput(server, "INFO errorstats", /LOADING/);
    await server.cli("CONFIG", "SET", "key-load-delay", "0");
    await reloaded;
    assert.deepEqual(await set(await opening, "v", "key"), ["v", 1]);
  });

  test("a subscription that the ACL denies stays inactive and does not affect subscriptions to other channels", async (t) => {
    await using server = await RedisServer.start({ config: ["user app on >pw ~* &allowed +@all"] });
    const connection = await open(t, server.url, { username: "app", password: "pw" });
    const denied = connection.subscribe("denied", { onMessage() {}, onSubscribed() {} });
    connection.subscribe("allowed", { onMessage() {}, onSubscribed() {} }).close();
    await listen(connection, "allowed").delivers("hello");
    assert.equal(denied.active, false);
  });

  test("verifies the server's certificate and presents a client certificate (mTLS)", async (t) => {
    await using authority = await CertificateAuthority.create();
    const { cert, key } = await authority.sign("redis");
    const port = await freePort();
    await using server = await RedisServer.start({
      config: [
        `tls-port ${port}`,
        `tls-cert-file ${cert}`,
        `tls-key-file ${key}`,
        `tls-ca-cert-file ${authority.cacert}`,
      ],
    });
    const url = `rediss://127.0.0.1:${port}`;
    const ca = readFileSync(authority.cacert);
    const identity = { cert: readFileSync(cert), key: readFileSync(key) };
    await listen(await open(t, url, { tls: { ca, ...identity } }), "news").delivers("hello");
    await set(await open(t, url, { tls: { insecureSkipVerify: true, ...identity } }), "v", "key");
    assert.equal(await server.cli("GET", "key"), "v");
    await assert.rejects(open(t, url), /TLS .*self-signed/);
    await assert.rejects(open(t, url, { tls: { ca, ...identity, serverName: "other" } }), /TLS .*other/);
    await assert.rejects(open(t, url, { tls: { ca } }), /certificate/);
    await assert.rejects(open(t, `redis://127.0.0.1:${port}`), /rediss/);
  });

  test("warns about settings that can lose a lock", async (t) => {
    assert.equal(await warningFor(t, []), "");
    assert.equal(await warningFor(t, ["maxmemory-policy allkeys-lru"]), "");
    assert.equal(await warningFor(t, ["appendonly no"], false), "");
    assert.equal(await warningFor(t, ["appendonly no", "user default on nopass ~* +@all -info -config"]), "");
    assert.match(await warningFor(t, ["appendfsync everysec"]), /appendfsync is everysec/);
    const hosted = ['rename-command CONFIG ""', "appendonly no", "maxmemory 1gb", "maxmemory-policy volatile-lru"];
    assert.match(await warningFor(t, hosted), /appendonly is no.*maxmemory-policy is volatile-lru/);
  });
});

async function warningFor(t: TestContext, config: string[], checkSettings = true): Promise<string> {
  await using server = await RedisServer.start({ config: [...DURABLE, ...config] });
  const warnings: string[] = [];
  const record = (warning: Error): number => warnings.push(warning.message);
  process.on("warning", record);
  await set(await open(t, server.url, { checkSettings }), "v", "key");
  process.off("warning", record);
  return warnings.filter((message) => message.includes(server.address)).join("\n");
}

/** Tests behaviour specific to ZooKeeper, which the conformance suite does not cover. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import zookeeper from "node-zookeeper-client";
import { connect, type ZooKeeperClient } from "../../../src/backends/zookeeper/index.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT } from "../conformance/steps.ts";
import { longQueues } from "./long-queues.ts";
import { lostResponses } from "./lost-responses.ts";
import { LONG_TIMEOUTS, ZOOKEEPER, ZooKeeperServer } from "./server.ts";

const { ACL, Id, Permission, CreateMode } = zookeeper;
const anyone = (permission: number): zookeeper.ACL => new ACL(permission, new Id("world", "anyone"));

describe("ZooKeeper client", { skip: missing(ZOOKEEPER), timeout: 300_000 }, () => {
  let server: ZooKeeperServer;
  let q: ZooKeeperClient;
  let admin: zookeeper.Client;

  const children = (path: string): Promise<string[]> =>
    new Promise((resolve, reject) =>
      admin.getChildren(path, (error, names) => (error ? reject(error) : resolve(names))),
    );
  const create = (path: string, acl: zookeeper.ACL[], mode: number = CreateMode.PERSISTENT): Promise<void> =>
    promisify((done: (error: unknown) => void) => admin.create(path, acl, mode, done))();

  before(async () => {
    server = await ZooKeeperServer.standalone();
    q = await connect(server.url, LONG_TIMEOUTS);
    admin = zookeeper.createClient(server.address, { sessionTimeout: LONG_TIMEOUTS.sessionTtlMs });
    admin.connect();
  });
  after(async () => {
    await children("/");
    admin.close();
    await q.close();
    await server.remove();
  });

  describe("long queues", { concurrency: true }, () => longQueues(() => ({ server, admin })));

  describe("lost responses", () => lostResponses(() => ({ server, admin })));

  test("run() rejects if its znode was deleted just before the release", async () => {
    for (const [path, resource] of [
      ["/gone-lock", q.lock("gone-lock")],
      ["/gone-writer", q.readWriteLock("gone-writer").write],
      ["/gone-pool/leases", q.semaphore("gone-pool", { permits: 1 })],
    ] as const) {
      const evict = async () => await promisify(admin.remove.bind(admin))(`${path}/${(await children(path))[0]}`, -1);
      await assert.rejects(resource.run(evict, LIMIT), { code: "EVICTED" });
    }
  });

  test("invalid URLs are rejected", async () => {
    const problems = {
      [`${server.url}?dialect=java`]: /dialect.*"curator".*"kazoo"/,
      [`${server.url}?acl=creator`]: /needs credentials/,
      [`${server.url}/a//b`]: /chroot/,
      [`${server.url}/a%00`]: /chroot/,
      [`zookeeper://app@${server.address}`]: /password/,
    };
    for (const [url, message] of Object.entries(problems)) {
      await assert.rejects(connect(url), { code: "INVALID_ARGUMENT", message });
    }
  });

  test("a held lock survives failover to another server, and unreachable servers are skipped", async () => {
    using first = await FaultProxy.start(server.port);
    using second = await FaultProxy.start(server.port);
    const hosts = `127.0.0.1:${first.port},127.0.0.1:${await freePort()},127.0.0.1:${second.port}`;
    await using client = await connect(`zookeeper://${hosts}`, LONG_TIMEOUTS);
    await using held = await client.lock("moving").acquire(LIMIT);
    first[Symbol.dispose]();
    second.disconnect();
    assert.equal(await client.counter("moved").add(1, LIMIT), 1n);
    held.assertHeld();
    assert.equal(await q.lock("moving").tryAcquire(LIMIT), null);
  });

  test("the client uses the session timeout that the server negotiated, and warns that it differs from the requested timeout", async (t) => {
    const warn = t.mock.method(process, "emitWarning", () => undefined);
    await using client = await connect(server.url, { ...LONG_TIMEOUTS, sessionTtlMs: 5_000_000 });
    assert.equal(client.capabilities.takeoverMs, 1.75 * 40_000);
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /40000 ms, not 5000000/);
  });

  test("locks with the same ttlMs share a session, which is closed once it is unused", async (t) => {
    const warn = t.mock.method(process, "emitWarning", () => undefined);
    using proxy = await FaultProxy.start(server.port);
    await using client = await connect(`zookeeper://127.0.0.1:${proxy.port}`, LONG_TIMEOUTS);
    const ownerOf = async (name: string): Promise<string> => {
      const path = `/ttl/${name}/${(await children(`/ttl/${name}`))[0]}`;
      return (await promisify(admin.exists.bind(admin))(path)).ephemeralOwner.toString("hex");
    };
    const ttls = { a: 30_000, b: 30_000, c: 100_000, d: LONG_TIMEOUTS.sessionTtlMs, e: undefined };
    const holds = await Promise.all(
      Object.entries(ttls).map(([name, ttlMs]) => client.lock(`ttl/${name}`, { ttlMs }).acquire(LIMIT)),
    );
    const owners = await Promise.all(Object.keys(ttls).map(ownerOf));
    assert.deepEqual(
      owners.map((owner) => owners.indexOf(owner)),
      [0, 0, 2, 3, 3],
    );
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /40000 ms, not 100000: change ttlMs/);
    await Promise.all([holds[0].release(LIMIT), holds[2].release(LIMIT)]);
    await eventually("one session is closed", () => assert.equal(proxy.connections, 2), { withinMs: 15_000 });
    holds[1].assertHeld();
    await client.lock("ttl/c", { ttlMs: ttls.c }).acquire(LIMIT);
    assert.notEqual(await ownerOf("c"), owners[2]);
  });

  test("deleting a lock holder's znode aborts the lock's signal, even if the holder has to reconnect", async () => {
    using proxy = await FaultProxy.start(server.port);
    await using client = await connect(`zookeeper://127.0.0.1:${proxy.port}`, LONG_TIMEOUTS);
    const { signal } = await client.lock("evicted").acquire(LIMIT);
    const [name] = await children("/evicted");
    proxy.disconnect();
    admin.remove(`/evicted/${name}`, assert.ifError);
    await once(signal, "abort");
    assert.equal(signal.reason.code, "EVICTED");
  });

  for (const dialect of ["curator", "kazoo"] as const) {
    test(`${dialect}: names that resemble a semaphore's znodes take none of its permits`, async () => {
      await using client = await connect(`${server.url}/${dialect}`, { ...LONG_TIMEOUTS, dialect });
      for (const suffix of ["", "/locks", "/leases", "-__lock__", `/${"a".repeat(32)}`, "/leases/x-lease-0000000000"]) {
        await client.lock(`pool${suffix}`).acquire(LIMIT);
      }
      await client.counter("pool").set(9, LIMIT);
      const pool = client.semaphore("pool", { permits: 2 });
      await pool.acquire(LIMIT);
      await pool.acquire(LIMIT);
      assert.equal(await pool.tryAcquire(LIMIT), null);
    });
  }

  test("a counter update that overflows fails with OUT_OF_RANGE, and concurrent updates still succeed", async () => {
    const counter = q.counter("overflow");
    const [, , value] = await Promise.all([
      counter.set(2n ** 63n - 1n, LIMIT),
      assert.rejects(counter.add(1, LIMIT), { code: "OUT_OF_RANGE" }),
      counter.add(-1, LIMIT),
    ]);
    assert.equal(value, 2n ** 63n - 2n);
  });

  test("an election value is limited to 1,000,000 bytes", async () => {
    const value = "é".repeat(500_000);
    await using leadership = await q.election("large").campaign(value, LIMIT);
    await assert.rejects(leadership.proclaim(`${value}x`, LIMIT), { code: "REQUEST_TOO_LARGE" });
    await assert.rejects(q.election("large").campaign(`${value}x`, LIMIT), { code: "REQUEST_TOO_LARGE" });
    assert.equal((await q.election("large").leader(LIMIT))?.value, value);
  });

  test("locks and counters fail with MISMATCH if another program has an ephemeral znode on their path", async () => {
    await create("/foreign", [anyone(Permission.ALL)], CreateMode.EPHEMERAL);
    await assert.rejects(q.lock("foreign").acquire(LIMIT), { code: "MISMATCH" });
    await assert.rejects(q.lock("foreign/a/b").acquire(LIMIT), { code: "MISMATCH" });
    await assert.rejects(q.counter("foreign").add(1, LIMIT), { code: "MISMATCH" });
  });

  test("an authenticated client's znodes are inaccessible to other clients unless its URL has acl=open", async () => {
    const options = { ...LONG_TIMEOUTS, username: "app", password: "p:w" };
    await using owner = await connect(`${server.url}/private`, options);
    await owner.lock("a").acquire(LIMIT);
    await assert.rejects(connect(`${server.url}/private`, LONG_TIMEOUTS), { code: "AUTH_FAILED" });
    await assert.rejects(q.lock("private/a").acquire(LIMIT), { code: "PERMISSION_DENIED" });
    await assert.rejects(q.lock("private/b/c").acquire(LIMIT), { code: "PERMISSION_DENIED" });

    await using sharing = await connect(`${server.url}/public?acl=open`, options);
    await sharing.lock("a").acquire(LIMIT);
    assert.equal(await q.lock("public/a").tryAcquire(LIMIT), null);
  });

  test("under a world-readable chroot, a wrong password is detected and writable subtrees work", async () => {
    const digest = new Id("digest", `app:${createHash("sha1").update("app:right").digest("base64")}`);
    await create("/readable", [anyone(Permission.READ), new ACL(Permission.ALL, digest)]);
    const url = (password: string): string => `zookeeper://app:${password}@${server.address}/readable?acl=open`;
    await assert.rejects(connect(url("wrong"), LONG_TIMEOUTS), { code: "AUTH_FAILED" });
    await using owner = await connect(url("right"), LONG_TIMEOUTS);
    assert.deepEqual(await children("/readable"), []);
    await owner.lock("open").acquire(LIMIT);
    assert.ok((await q.lock("readable/open/a/b").acquire(LIMIT)).held);
  });
});

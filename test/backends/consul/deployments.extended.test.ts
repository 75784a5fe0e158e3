/** Tests Consul behind a proxy, with many holders and watches per client, and across datacenters. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/backends/consul/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { HttpProxy, type Intercepted } from "./http-proxy.ts";
import { CONSUL, ConsulServer } from "./server.ts";

const SLOW = { timeoutMs: 60_000 };
const AT = { address: "127.0.0.1", port: 8080 };
let server: ConsulServer;
let remote: ConsulServer;

const open = (url = server.url, options = {}) =>
  connect(url, { sessionTtlMs: 120_000, connectTimeoutMs: 60_000, ...options });
const until = (check: () => unknown) => eventually(String(check), check, { withinMs: 40_000, everyMs: 100 });
const register = (Name: string, at = server) => at.call("PUT", "agent/service/register", { Name, Port: 80 });
const entryOf = async (key: string, at = server) => (await at.call<{ Session: string }[]>("GET", `kv/${key}`))?.[0];
const names = (prefix: string, length: number) => Array.from({ length }, (_, at) => `${prefix}-${at}`);

/** Returns an array that grows with the size of each view, or with the error. */
function sizesOf(views: AsyncIterable<{ instances: readonly unknown[] }>): unknown[] {
  const sizes: unknown[] = [];
  void (async () => {
    for await (const { instances } of views) sizes.push(instances.length);
  })().catch((error) => sizes.push(error));
  return sizes;
}

describe("Consul deployments", { skip: missing(CONSUL), concurrency: true, timeout: 300_000 }, () => {
  before(async () => {
    [server, remote] = await Promise.all(
      ["east", "west"].map((datacenter) => ConsulServer.start({ config: { datacenter } })),
    );
    await server.federate(remote);
  });
  after(() => Promise.all([server?.remove(), remote?.remove()]));

  test("discovery keeps its state during a proxy's refusals, and reports them", async () => {
    using proxy = await HttpProxy.start(server.port);
    await using q = await open(proxy.url, { sessionTtlMs: 10_000 });
    const services = names("proxied", 7);
    for (const service of services) await register(service);
    const instance = await q.services.register({ ...AT, service: "proxied" }, SLOW);
    const watches = services.map((service) => sizesOf(q.services.watch(service)));
    await until(() => assert.ok(watches.every((sizes) => sizes.at(-1) === 1)));
    const seen = structuredClone(watches);
    const states = q.status()[Symbol.asyncIterator]();
    await states.next();

    const statuses = [404, 200, 401, 403, 302, 400, 503];
    proxy.intercept = ({ response }) => !!response.writeHead(statuses[proxy.requests.length % 7]).end("no route");
    proxy.disconnect();
    const { value: stalled } = await states.next();
    assert.match(stalled.error.message, /no route/);
    await assert.rejects(q.services.instances("proxied", {}, { timeoutMs: 3_000 }), {
      code: "TIMEOUT",
      message: /no route/,
    });
    assert.deepEqual(watches, seen);

    for (const service of services) await server.call("PUT", `agent/service/deregister/${service}`);
    proxy.intercept = () => false;
    assert.equal((await states.next()).value.is, "connected");
    await until(() => assert.ok(instance.registered && watches.every((sizes) => sizes.at(-1) === 0)));
  });

  test("connections and idle traffic do not grow with holders, waiters and watched services", async () => {
    using proxy = await HttpProxy.start(server.port);
    await using q = await open(proxy.url);
    await using other = await open();
    const held = await Promise.all(names("held", 70).map((name) => q.lock(name).acquire()));
    const taken = await Promise.all(names("taken", 70).map((name) => other.lock(name).acquire()));
    const waiters = names("taken", 70).map((name) => q.lock(name).acquire());
    const watches = names("watched", 40).map((service) => sizesOf(q.services.watch(service)));
    await until(() => assert.ok(watches.every((sizes) => sizes.length === 1)));

    // Other tests change the catalog, which makes the client read the services again.
    await until(async () => {
      const start = proxy.requests.length;
      await delay(3_000);
      assert.ok(proxy.requests.length - start <= 25, `${proxy.requests.length - start} requests in 3 s`);
    });
    assert.ok(proxy.connections <= 14, `${proxy.connections} connections`);
    assert.equal(proxy.requests.filter((url) => url.includes("session/create")).length, 1);

    await Promise.all([register("watched-39"), server.call("DELETE", "kv/held-69/.lock")]);
    await Promise.all([...taken.map((lock) => lock.release(SLOW)), ...waiters]);
    await until(() => assert.deepEqual([watches[39], held[69].held], [[0, 1], false]));
    assert.equal(held.filter((lock) => lock.held).length, 69);
  });

  for (const kind of ["lock", "semaphore"] as const) {
    const resource = (q, name: string) => (kind === "lock" ? q.lock(name) : q.semaphore(name, { permits: 1 }));

    /** Answers the next transaction with an error, and returns a function that delivers it late. */
    const delayWrite = (proxy: HttpProxy): Promise<Intercepted["send"]> =>
      new Promise((resolve) => {
        proxy.intercept = ({ url, body, response, send }) => {
          if (!url.includes("txn") || body.includes("get-tree")) return false;
          proxy.intercept = () => false;
          resolve(send);
          return !!response.writeHead(504).end();
        };
      });

    test(`a ${kind} that a late request acquires after its release is freed, although its session lives on`, async () => {
      using proxy = await HttpProxy.start(server.port);
      await using q = await open(proxy.url);
      const bystander = await q.lock(`late-${kind}-other`).acquire();
      const late = delayWrite(proxy);
      await resource(q, `late-${kind}`).run(async () => undefined);
      assert.equal((await (await late)()).resume().statusCode, 200);
      await using other = await open();
      await resource(other, `late-${kind}`).acquire(SLOW);
      bystander.assertHeld();
    });

    test(`a late release of a ${kind} does not affect the same client's next hold`, async () => {
      using proxy = await HttpProxy.start(server.port);
      await using q = await open(proxy.url);
      await q.lock(`again-${kind}-other`).acquire();
      const first = await resource(q, `again-${kind}`).acquire();
      const late = delayWrite(proxy);
      await first.release(SLOW);
      await resource(q, `again-${kind}`).acquire();
      await once((await (await late)()).resume(), "end");
      await using other = await open();
      assert.equal(await resource(other, `again-${kind}`).tryAcquire(SLOW), null);
    });
  }

  test("a lock with its own TTL gets a session with that TTL and lock delay", async () => {
    await using q = await connect(server.url, { connectTimeoutMs: 60_000 });
    const termsOf = async (name: string, options = {}) => {
      await q.lock(name, options).acquire();
      const [session] = await server.call("GET", `session/info/${(await entryOf(`${name}/.lock`))?.Session}`);
      return [session.TTL, session.LockDelay / 1e6];
    };
    assert.deepEqual(await termsOf("ttl-default"), ["15000ms", 30_000]);
    assert.deepEqual(await termsOf("ttl-own", { ttlMs: 45_000 }), ["45000ms", 45_000]);
    assert.throws(() => q.lock("ttl-short", { ttlMs: 5_000 }), { code: "INVALID_ARGUMENT", message: /5000.*10000/ });
  });

  test("sessions belong to sessionNode, which must be in the catalog", async () => {
    await using q = await open(server.url, { sessionNode: "locks" });
    await assert.rejects(q.lock("node").acquire(), { code: "INVALID_ARGUMENT", message: /"locks".*catalog/ });
    await server.call("PUT", "catalog/register", { Node: "locks", Address: "127.0.0.1" });
    await q.lock("node").acquire();
    assert.equal((await server.call<unknown[]>("GET", "session/node/locks"))?.length, 1);
  });

  test("stale reads apply to discovery, and never to locks, elections, counters or registration", async () => {
    using proxy = await HttpProxy.start(server.port);
    await using q = await open(`${proxy.url}?stale`);
    proxy.requests.length = 0;
    await q.lock("stale").run(() => q.lock("stale").status(SLOW));
    await q.election("stale").leader(SLOW);
    await q.counter("stale").add(1, SLOW);
    await q.services.register({ ...AT, service: "fresh" }, SLOW);
    const isStale = (url: string) => /[?&]stale=/.test(url);
    assert.deepEqual(proxy.requests.splice(0).filter(isStale), []);
    await q.services.list(SLOW);
    const lookups = proxy.requests.filter((url) => /^\/v1\/(health|catalog)/.test(url));
    assert.ok(lookups.length > 1 && lookups.every(isStale));
  });

  test("a client uses the locks, counters and services of another datacenter", async () => {
    await until(async () => assert.equal((await server.call<string[]>("GET", "catalog/datacenters"))?.length, 2));
    await using q = await open(`${server.url}?dc=west`);
    await using west = await open(remote.url);
    await using east = await open(server.url, { datacenter: "east" });
    await q.lock("far").acquire(SLOW);
    assert.equal(await west.lock("far").tryAcquire(SLOW), null);
    assert.notEqual(await east.lock("far").tryAcquire(SLOW), null);
    await q.counter("far").add(3, SLOW);
    assert.equal(await west.counter("far").get(SLOW), 3n);

    const sizes = sizesOf(q.services.watch("far"));
    await west.services.register({ ...AT, service: "far" }, SLOW);
    await until(() => assert.equal(sizes.at(-1), 1));
    await east.services.register({ ...AT, service: "near" }, SLOW);
    await assert.rejects(q.services.register({ ...AT, service: "far" }, SLOW), { code: "UNIMPLEMENTED" });
    await assert.rejects(open(server.url, { datacenter: "north" }), { code: "INVALID_ARGUMENT", message: /"west"/ });
  });
});

import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, describe, type TestContext, test } from "node:test";
import { connect } from "../../../src/backends/consul/index.ts";
import { type Instance, type ServiceDiscovery, serveDns, serviceDispatcher, serviceFetch } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { CONSUL, ConsulServer } from "./server.ts";

const TOKEN = "management-token";
const OPTIONS = { token: TOKEN, sessionTtlMs: 120_000, connectTimeoutMs: 60_000 };
const CALL = { timeoutMs: 60_000 };
const AT = { address: "127.0.0.1", port: 8080 };
const SOON = { withinMs: 20_000, everyMs: 200 };

describe("services on Consul", { skip: missing(CONSUL), timeout: 300_000 }, () => {
  let server: ConsulServer;
  let q: Awaited<ReturnType<typeof connect>>;
  let services: ServiceDiscovery;
  before(async () => {
    server = await ConsulServer.start({ token: TOKEN });
    q = await connect(server.url, OPTIONS);
    services = q.services;
  });
  after(async () => {
    await q?.close();
    await server?.remove();
  });

  test("a caller has a retry budget by default", async () => {
    await using _instance = await services.register({ service: "overloaded", ...AT }, CALL);
    await using caller = services.caller("overloaded", CALL);
    await caller.call(async () => undefined);
    let attempts = 0;
    const fail = () => Promise.reject(new Error(`attempt ${++attempts}`));
    await Promise.allSettled(Array.from({ length: 100 }, () => caller.call(fail, { idempotent: true })));
    assert.ok(attempts > 100 && attempts <= 130, `${attempts} attempts`);
  });

  const native = (Name: string, more: object) =>
    server.call("PUT", "agent/service/register", { Name, Port: 80, ...more });
  const passing = async (name: string) =>
    (await server.call<unknown[]>("GET", `health/service/${name}?passing`))?.length;

  /** Waits until the instances of a service have these fields. */
  function listed(service: string, expected: readonly Partial<Instance>[]): Promise<readonly Instance[]> {
    return eventually(
      `the instances of ${service} have the expected fields`,
      async () => {
        const found = await services.instances(service, { states: "all" }, CALL);
        assert.deepEqual(
          found,
          expected.map((fields, at) => ({ ...found[at], ...fields })),
        );
        return found;
      },
      SOON,
    );
  }

  async function httpServer(t: TestContext, body: string): Promise<number> {
    const http = createServer((_, response) => response.setHeader("connection", "close").end(body));
    await once(http.listen(0, "127.0.0.1"), "listening");
    t.after(() => http.close());
    return (http.address() as AddressInfo).port;
  }

  describe("with the server running", { concurrency: true }, () => {
    test("an instance is listed with its registered fields and current state, and Consul stops reporting it as passing when it is not up", async () => {
      const fields = { ...AT, service: "shop", id: "a", weight: 0.5, zone: "z", tags: ["v1"], metadata: { k: "é" } };
      let failure = "";
      const check = { name: "db", everyMs: 50, ...CALL, probe: async () => assert.ok(failure === "", failure) };
      const instance = await services.register({ ...fields, checks: [check] }, CALL);
      const [first] = await listed("shop", [{ ...fields, state: "up" }]);
      assert.equal(await passing("shop"), 1);
      failure = "é".repeat(600);
      await listed("shop", [{ state: "down", reason: `db: ${"é".repeat(254)}` }]);
      await instance.drain("deploy");
      await listed("shop", [{ state: "draining", reason: "deploy" }]);
      await eventually("Consul reports no passing instance", async () => assert.equal(await passing("shop"), 0), SOON);
      assert.deepEqual(await services.instances("shop", {}, CALL), []);
      failure = "";
      await instance.resume();
      await server.call("PUT", "agent/service/maintenance/shop:a?enable=true&reason=disk");
      await instance.update({ tags: ["v2"] });
      await listed("shop", [{ state: "maintenance", reason: "disk", tags: ["v2"] }]);
      await server.call("PUT", "agent/service/maintenance/shop:a?enable=false");
      await listed("shop", [{ state: "up", fence: first?.fence ?? 0n }]);
      await instance.release();
      assert.equal(await server.call("GET", "agent/service/shop:a"), null);
    });

    test("an update does not take the instance out of service", async () => {
      const instance = await services.register({ ...AT, service: "steady" }, CALL);
      await listed("steady", [{ state: "up" }]);
      const checks = await server.call("GET", "health/checks/steady");
      await instance.update({ weight: 3 });
      await listed("steady", [{ weight: 3 }]);
      assert.deepEqual(await server.call("GET", "health/checks/steady"), checks);
    });

    test("instance IDs are case-sensitive and scoped to their service, and registering an ID that is in use fails with TAKEN", async () => {
      await using other = await connect(server.url, OPTIONS);
      const ids = ["../é ?\0", "A", "a", "a:state"];
      for (const service of ["ids", "ids/é %41?"]) {
        for (const id of ids) await other.services.register({ ...AT, service, id }, CALL);
        await listed(
          service,
          ids.map((id) => ({ id, state: "up" })),
        );
      }
      for (const client of [q, other])
        await assert.rejects(client.services.register({ ...AT, service: "ids", id: "a" }, CALL), { code: "TAKEN" });
      assert.equal((await services.list(CALL)).get("ids")?.length, ids.length);
    });

    test("closing a client deregisters its instances and ends its watches", async () => {
      const other = await connect(server.url, OPTIONS);
      const instance = await other.services.register({ ...AT, service: "closing" }, CALL);
      const views = other.services.watch("never");
      await views.next();
      const next = views.next();
      await other.close();
      assert.equal((await next).done, true);
      assert.equal(instance.signal.aborted, true);
      await listed("closing", []);
      await assert.rejects(other.services.list(), { code: "CLOSED" });
    });

    test("services registered directly in Consul are listed with their node's address, unique IDs, scaled weights and health state", async () => {
      for (const [Node, Status, Warning] of [
        ["n1", "passing", 1],
        ["n2", "warning", 500],
        ["n3", "critical", 1],
        ["n4", "warning", 0],
      ]) {
        await server.call("PUT", "catalog/register", {
          Node,
          Address: "127.0.0.2",
          Service: { Service: "web", Port: 80, Weights: { Passing: 2_000, Warning } },
          Check: { Name: "disk", Status, Output: "full" },
        });
      }
      await native("web", { ID: "no-port", Port: 0 });
      await listed("web", [
        { id: "web@n1", address: "127.0.0.2", state: "up", weight: 1_000, tags: [], metadata: {}, lease: 0n },
        { id: "web@n2", state: "up", weight: 250 },
        { id: "web@n3", state: "down", reason: "disk: full" },
        { id: "web@n4", state: "down" },
      ]);
    });

    test("the HTTP adapters balance across instances registered through Quorate and directly in Consul, and skip an unreachable instance", async (t) => {
      await services.register({ ...AT, service: "api", port: await httpServer(t, "ours") }, CALL);
      await native("api", { Port: await httpServer(t, "native") });
      await native("api", { ID: "dead", Port: await freePort() });
      await listed("api", [{ state: "up" }, { state: "up" }, { state: "up" }]);
      await using call = serviceFetch(services, { policy: "roundRobin", ...CALL });
      const bodies = new Set<string>();
      for (let n = 0; n < 6; n++) bodies.add(await (await call("http://api/")).text());
      assert.deepEqual(bodies, new Set(["ours", "native"]));
      await using dispatcher = serviceDispatcher(services, CALL);
      assert.ok(bodies.has(await (await fetch("http://api/", { dispatcher })).text()));
    });

    test("serveDns() picks up a newly registered service, and returns its address only once its health check passes", async () => {
      await using dns = await serveDns(services);
      const resolver = new Resolver();
      resolver.setServers([`127.0.0.1:${dns.address.port}`]);
      const lookUp = () => resolver.resolve4("db.service.quorate");
      await eventually("the lookup fails with ENOTFOUND", () => assert.rejects(lookUp, { code: "ENOTFOUND" }), SOON);
      await native("db", { Check: { TTL: "1h" } });
      await eventually("the lookup fails with ENODATA", () => assert.rejects(lookUp, { code: "ENODATA" }), SOON);
      await server.call("PUT", "agent/check/pass/service:db");
      assert.deepEqual(await eventually("the lookup returns an address", lookUp, SOON), ["127.0.0.1"]);
    });

    test("registrations and updates that exceed Consul's limits are rejected and leave the registered instance unchanged", async () => {
      const entries = (length: number) =>
        Object.fromEntries(Array.from({ length }, (_, n) => [`k${n}`, "v".repeat(512)]));
      const instance = await services.register(
        { ...AT, service: "limits", id: "I".repeat(512), zone: "z", metadata: entries(58) },
        CALL,
      );
      for (const [fields, message] of [
        [{ metadata: entries(59) }, /59 metadata entries/],
        [{ metadata: { "a.b": "" } }, /"a.b"/],
        [{ metadata: { "quorate-id": "" } }, /"quorate-id"/],
        [{ id: "é".repeat(257) }, /514 bytes/],
        [{ service: "a/../b" }, /cannot look up/],
      ] as const) {
        await assert.rejects(services.register({ ...AT, service: "limits", ...fields }, CALL), {
          code: "INVALID_ARGUMENT",
          message,
        });
      }
      assert.throws(() => instance.update({ zone: "z".repeat(513) }), /513 bytes/);
      await listed("limits", [{ zone: "z", metadata: entries(58) }]);
    });

    test("a client can register only the services for which its ACL token has write permission", async () => {
      const Rules = 'service "allowed" { policy = "write" } node_prefix "" { policy = "read" }';
      await server.call("PUT", "acl/policy", { Name: "allowed", Rules });
      const token = await server.call<{ SecretID: string }>("PUT", "acl/token", { Policies: [{ Name: "allowed" }] });
      await using limited = await connect(server.url, { ...OPTIONS, token: token?.SecretID ?? "" });
      await limited.services.register({ ...AT, service: "allowed" }, CALL);
      await listed("allowed", [{ state: "up" }]);
      assert.equal((await limited.services.instances("allowed", {}, CALL)).length, 1);
      await assert.rejects(limited.services.register({ ...AT, service: "denied" }, CALL), {
        code: "PERMISSION_DENIED",
      });
    });

    test("a disconnected instance expires, and re-registers unless its ID was taken", async () => {
      using proxy = await FaultProxy.start(server.port);
      await using cut = await connect(`consul://127.0.0.1:${proxy.port}`, { ...OPTIONS, sessionTtlMs: 10_000 });
      const replaced = await cut.services.register({ ...AT, service: "cut", id: "a" }, CALL);
      await cut.services.register({ ...AT, service: "cut", id: "b" }, CALL);
      const [old] = await listed("cut", [{ id: "a" }, { id: "b" }]);
      proxy.freeze();
      await listed("cut", []);
      assert.equal(replaced.registered, false);
      await services.register({ ...AT, service: "cut", id: "a", port: 2 }, CALL);
      proxy.disconnect();
      proxy.heal();
      await once(replaced.signal, "abort");
      assert.throws(() => replaced.signal.throwIfAborted(), { code: "TAKEN" });
      await replaced.release();
      const [successor] = await listed("cut", [
        { id: "a", port: 2 },
        { id: "b", state: "up" },
      ]);
      assert.ok(old && successor && successor.fence > old.fence);
    });

    test("an instance re-registers after it is deregistered, and fails over when its agent's address is unreachable", async () => {
      using proxy = await FaultProxy.start(server.port);
      await using two = await connect(`consul://127.0.0.1:${proxy.port},127.0.0.1:${server.port}`, {
        ...OPTIONS,
        sessionTtlMs: 10_000,
      });
      const instance = await two.services.register({ ...AT, service: "moving", id: "a" }, CALL);
      await server.call("PUT", "agent/service/deregister/moving:a");
      await listed("moving", [{ state: "up" }]);
      proxy[Symbol.dispose]();
      await instance.update({ weight: 2 });
      await listed("moving", [{ state: "up", weight: 2 }]);
    });

    test("registration survives a lost response at each step", async () => {
      using proxy = await FaultProxy.start(server.port);
      await using lossy = await connect(`consul://127.0.0.1:${proxy.port}`, OPTIONS);
      for (let step = 1; step <= 5; step++) {
        proxy.loseResponse(step);
        await using instance = await lossy.services.register({ ...AT, service: "lossy" }, CALL);
        await listed("lossy", [{ id: instance.id, state: "up" }]);
      }
      assert.equal(proxy.lostResponses, 5);
    });
  });

  test("registrations and watches continue after the Consul server restarts", async () => {
    const instance = await services.register({ ...AT, service: "restart" }, CALL);
    const views = services.watch("restart", { tags: ["new"] });
    assert.deepEqual((await views.next()).value?.instances, []);
    const next = views.next();
    await server.kill();
    await Promise.all([instance.update({ tags: ["new"] }), server.restart()]);
    assert.equal((await next).value?.instances[0]?.id, instance.id);
  });
});

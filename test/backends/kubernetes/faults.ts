/** Tests of proxies, dead connections and the number of connections. */
import assert from "node:assert/strict";
import { it } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { fromNpm } from "../../support/install.ts";
import { missing } from "../../support/programs.ts";
import { runWithPeer } from "../old-peer.ts";
import { ALL_VERBS, createAccount, grant } from "./accounts.ts";
import { CALL, connectTo, LONG_LIMITS, through } from "./clients.ts";
import { startHttpProxy } from "./http-proxy.ts";
import type { ApiServer } from "./server.ts";

const OLDEST_LIBRARY = fromNpm("the oldest Kubernetes client", ["@kubernetes/client-node@0.20.0"]);
const until = (check): Promise<void> => eventually(String(check), check, { withinMs: 30_000 });
const namesOf = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, index) => `${prefix}-${index}`);

export function faultTests(server: ApiServer): void {
  it("a response of a proxy never ends an observer or a waiter, and never passes for a missing Lease", async () => {
    const bodies = ["<html>down</html>", '{"message":"no route"}', ""];
    const refusals = [404, 403, 401, 409, 400, 302, 200].map((status, at) => [status, bodies[at % 3]]);
    refusals.push([404, '{"kind":"Status","details":{}}'], [200, '{"kind":"Status"}']);
    let refusal = null;
    let refused = 0;
    using proxy = await startHttpProxy(server, (_request, response) => {
      if (refusal === null) return false;
      refused++;
      return Boolean(response.writeHead(refusal[0]).end(refusal[1]));
    });
    await using direct = await connectTo(server);
    await using q = await connectTo(server, proxy);
    const first = await direct.election("refused").campaign("first", CALL);
    const calls = [];
    for (refusal of refusals) {
      const before = refused;
      calls.push(q.election("refused").leader(CALL));
      await until(() => assert.ok(refused > before));
    }
    const standby = q.election("refused").campaign("second", CALL);
    const observer = q.election("refused").observe();
    calls.push(observer.next().then(({ value }) => value));
    const before = refused;
    await until(() => assert.ok(refused > before + 1));
    refusal = null;
    for (const leader of await Promise.all(calls)) assert.equal(leader?.value, "first");
    await first.resign(CALL);
    await standby;
    await observer.return();
  });

  it("waits for Retry-After before it asks again", async () => {
    const times = [];
    using proxy = await startHttpProxy(server, ({ method }, response) => {
      if (method !== "GET" || times.push(performance.now()) > 1) return false;
      return Boolean(response.writeHead(429, { "retry-after": "2" }).end("Too many requests"));
    });
    await using q = await connectTo(server, proxy);
    assert.equal(await q.election("limited").leader(CALL), null);
    assert.ok(times[1] - times[0] > 1_900);
  });

  it("calls, releases and watches continue when every open connection dies silently", async () => {
    using proxy = await FaultProxy.start(server.port);
    await using direct = await connectTo(server);
    await using q = await connectTo(server, through(proxy));
    const observer = q.election("silent").observe();
    assert.equal((await observer.next()).value, null);
    const change = observer.next();
    const [lock] = await Promise.all(namesOf("silent", 12).map((name) => q.lock(name).acquire(CALL)));
    proxy.killSilently();
    await direct.election("silent").campaign("a", CALL);
    // Trying the dead connections in turn would take two minutes.
    await lock.release({ timeoutMs: 30_000 });
    assert.ok(await q.lock("silent-0").tryAcquire({ timeoutMs: 30_000 }));
    assert.equal((await change).value?.value, "a");
    await observer.return();
  });

  it("a renewal whose response is lost conflicts with the next, which keeps the lock", async () => {
    let renewals = 0;
    using proxy = await startHttpProxy(server, ({ method }, response) => {
      if (method === "PUT" && ++renewals === 1) response.socket.cork();
      if (method === "PUT" && renewals === 1) response.socket.uncork = () => {};
      return false;
    });
    await using q = await connectTo(server, proxy, { sessionTtlMs: 13_000 });
    const lock = await q.lock("overlap").acquire(CALL);
    await delay(13_000);
    lock.assertHeld();
    assert.ok(renewals >= 3 && renewals <= 8, `${renewals} writes`);
  });

  it("waiters for 30 names share five watches, and each gets its lock", async () => {
    const watches = new Set();
    const listed = new Set();
    using proxy = await startHttpProxy(server, ({ url }, response) => {
      if (url.includes("watch=true")) watches.add(/fieldSelector=([^&]*)/.exec(url)?.[1]);
      else if (url.includes("fieldSelector")) response.on("close", () => listed.add(url));
      return false;
    });
    await using direct = await connectTo(server);
    await using q = await connectTo(server, proxy);
    const names = namesOf("shared", 30);
    const held = await Promise.all(names.map((name) => direct.lock(name).acquire(CALL)));
    const waiters = Promise.all(names.map((name) => q.lock(name).acquire(CALL)));
    await until(() => assert.deepEqual([listed.size, watches.size], [30, 5]));
    await Promise.all(held.map((lock) => lock.release(CALL)));
    for (const [at, { fence }] of (await waiters).entries()) assert.ok(fence > held[at].fence);
  });

  it("watches each name if the Role does not allow a watch of the namespace", async () => {
    const names = namesOf("named", 7);
    const { user, token } = await createAccount(server, "default", "named");
    await grant(server, user, [{ verbs: ["create"] }, { verbs: ALL_VERBS, resourceNames: names }]);
    await using q = await connectTo(server, { user: { token } });
    const observers = names.map((name) => q.election(name).observe());
    await Promise.all(observers.map((observer) => observer.next()));
    const changes = Promise.all(observers.map(async (observer) => (await observer.next()).value?.value));
    await Promise.all(names.map((name) => q.election(name).campaign(name, CALL)));
    assert.deepEqual(await changes, names);
    await Promise.all(observers.map((observer) => observer.return()));
  });

  it("works with the oldest supported client library", { skip: missing(OLDEST_LIBRARY) }, async () => {
    const options = { ...LONG_LIMITS, kubeconfig: server.kubeconfig() };
    const program = `
      const { connect } = await import("${import.meta.resolve("../../../src/backends/kubernetes/index.ts")}");
      const q = await connect("kubernetes://", ${JSON.stringify(options)});
      console.log(await q.lock("oldest").run(async (lock) => lock.held));
      await q.close();`;
    assert.equal(await runWithPeer("@kubernetes/client-node", OLDEST_LIBRARY, program), "true\n");
  });
}

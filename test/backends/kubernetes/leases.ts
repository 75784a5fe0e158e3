import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { json } from "node:stream/consumers";
import { it } from "node:test";
import { type LeaseObject, microTime, writtenAt } from "../../../src/backends/kubernetes/layout.ts";
import { eventually } from "../../support/eventually.ts";
import { CALL, connectTo, LEASES } from "./clients.ts";
import { startHttpProxy } from "./http-proxy.ts";
import type { ApiServer } from "./server.ts";

export function leaseTests(server: ApiServer): void {
  const read = (name: string): Promise<LeaseObject> => server.call("GET", `${LEASES}/${name}`);
  const patch = (name: string, changes: object): Promise<unknown> => server.call("PATCH", `${LEASES}/${name}`, changes);
  const holdNatively = (name: string, leaseDurationSeconds?: number, skewMs = 0): Promise<unknown> => {
    const spec = { holderIdentity: "native", leaseDurationSeconds, renewTime: microTime(Date.now() + skewMs) };
    return server.call("POST", LEASES, { metadata: { name }, spec });
  };
  const tryWithNewClient = async (name: string): Promise<boolean> => {
    await using q = await connectTo(server);
    return (await q.lock(name).tryAcquire(CALL)) !== null;
  };
  const untilTrue = (description: string, check: () => Promise<boolean>): Promise<void> =>
    eventually(description, async () => assert.ok(await check()), { withinMs: 20_000, everyMs: 500 });

  it("stores the documented layout, and deletes a lock's Lease on release", async () => {
    await using q = await connectTo(server);
    const lock = await q.lock("invoice/42", { label: "pod-1" }).acquire(CALL);
    const name = "invoice-42.q-5a27628f7f0df2491898bd787e4413c65a014ff1";
    const { metadata, spec: { leaseTransitions, ...spec } = {} } = await read(name);
    assert.match(spec.holderIdentity ?? "", /^pod-1_[0-9a-f]{32}$/);
    assert.deepEqual(
      [spec.leaseDurationSeconds, leaseTransitions, metadata.resourceVersion],
      [120, 0, `${lock.fence}`],
    );
    assert.deepEqual(JSON.parse(metadata.annotations?.["quorate/lock"] ?? ""), { ...spec, value: "pod-1" });
    assert.ok(
      await tryWithNewClient(name),
      "a lock named after another lock's hashed Lease name must be a separate lock",
    );
    await lock.release(CALL);
    await assert.rejects(read(name), /: 404 /);
  });

  it("releasing a lock does not delete a Lease that another program created, or that program's annotations", async () => {
    await server.call("POST", LEASES, { metadata: { name: "theirs" } });
    await using q = await connectTo(server);
    await q.lock("theirs").run(() => patch("theirs", { metadata: { annotations: { team: "a" } } }), CALL);
    const { metadata, spec } = await read("theirs");
    assert.deepEqual([metadata.annotations, spec?.holderIdentity, spec?.leaseTransitions], [{ team: "a" }, "", 1]);
  });

  it("run() rejects if its Lease was deleted, and leaves the next holder alone", async () => {
    await using q = await connectTo(server);
    await using other = await connectTo(server);
    const evict = () => server.call("DELETE", `${LEASES}/gone`);
    await assert.rejects(q.election("gone").run(evict, "leader", CALL), { code: "SESSION_LOST" });
    const running = q
      .lock("gone")
      .run(() => evict().then(() => other.lock("gone").acquire({ ...CALL, detached: true })), CALL);
    await assert.rejects(running, { code: "SESSION_LOST", message: /deleted or taken over/ });
    assert.equal(await tryWithNewClient("gone"), false);
  });

  it("reuses its connections if tls-server-name is an IP address, and checks that address", async (t) => {
    let connections = 0;
    const tunnel = createServer((near) => {
      connections++;
      const far = connect(server.port, "127.0.0.1").on("error", () => near.destroy());
      near
        .on("error", () => far.destroy())
        .pipe(far)
        .pipe(near);
    });
    t.after(() => tunnel.close());
    await once(tunnel.listen(0, "127.0.0.1"), "listening");
    const named = (name) => ({
      cluster: { server: `https://127.0.0.1:${tunnel.address().port}`, "tls-server-name": name },
    });
    await using q = await connectTo(server, named("127.0.0.1"));
    const before = connections;
    for (let n = 0; n < 10; n++) await q.lock("pooled").run(async () => undefined, CALL);
    // The locks take 30 requests, and a slow one is repeated on another connection.
    assert.ok(connections - before < 15, `${connections - before} new connections`);
    await assert.rejects(connectTo(server, named("127.0.0.8"), { connectTimeoutMs: 10_000 }), /127\.0\.0\.8/);
  });

  it("keeps a Lease held until both its lock and its election are released", async () => {
    await using q = await connectTo(server);
    await using longer = await connectTo(server, {}, { sessionTtlMs: 240_000 });
    const lock = await longer.lock("both", { label: "locker" }).acquire(CALL);
    assert.equal(await q.election("both").leader(CALL), null);
    const leadership = await q.election("both").campaign("leader", CALL);
    assert.equal((await read("both")).spec?.leaseDurationSeconds, 240);
    assert.equal(await tryWithNewClient("both"), false);
    await lock.release(CALL);
    assert.match((await read("both")).spec?.holderIdentity ?? "", /^leader_/);
    assert.deepEqual(await q.election("both").leader(CALL), { fence: leadership.fence, value: "leader" });
  });

  it("a leader detects that another program took over or deleted its Lease, and does not restore the Lease", async () => {
    await using q = await connectTo(server);
    const leaderships = await Promise.all(["taken", "deleted"].map((name) => q.election(name).campaign("a", CALL)));
    await patch("taken", { spec: { holderIdentity: "native" } });
    await server.call("DELETE", `${LEASES}/deleted`);
    for (const leadership of leaderships) {
      await assert.rejects(leadership.proclaim("b", CALL), { code: /^(SESSION_LOST|EVICTED)$/ });
      await leadership.resign(CALL);
    }
    assert.deepEqual(await q.election("taken").leader(CALL), { fence: 0n, value: "native" });
    await assert.rejects(read("deleted"), /: 404 /);
  });

  it("a new client acquires the expired Lease of a native Kubernetes client with a single tryAcquire() call", async () => {
    await holdNatively("dead-native", 1);
    await untilTrue("a new client acquires", () => tryWithNewClient("dead-native"));
  });

  it("a new client takes over a dead holder's lock with a single tryAcquire() call, while an election leader keeps renewing the same Lease", async () => {
    const written = Promise.withResolvers<unknown>();
    let isDead = false;
    using proxy = await startHttpProxy(server, (incoming) => {
      if (isDead || !incoming.url?.includes("fieldManager")) return isDead;
      isDead = true;
      written.resolve(json(incoming).then((body) => server.call("POST", incoming.url ?? "", body as object)));
      return true;
    });
    const dying = await connectTo(server, proxy, { sessionTtlMs: 2_000 });
    const closed = assert.rejects(dying.lock("dead").acquire(), { code: "CLOSED" });
    await written.promise;
    await Promise.all([dying.close(), closed]);
    await using q = await connectTo(server);
    const leadership = await q.election("dead").campaign("a", CALL);
    await untilTrue("a new client acquires", () => leadership.proclaim("a", CALL).then(() => tryWithNewClient("dead")));
  });

  it("the API server timestamps each renewal, which the check for an expired Lease relies on", async () => {
    await using q = await connectTo(server);
    const leadership = await q.election("stamped").campaign("a", CALL);
    const renewedAt = (): Promise<number> =>
      leadership.proclaim("a", CALL).then(async () => writtenAt(await read("stamped"), "election"));
    const first = await renewedAt();
    await untilTrue("the timestamp advances", async () => (await renewedAt()) > first);
  });

  it("does not take a Lease from a holder whose clock is behind, and takes over from a dead holder whose clock is ahead", async () => {
    await holdNatively("behind", 600, -86_400_000);
    assert.equal(await tryWithNewClient("behind"), false);
    await holdNatively("ahead", 1, 86_400_000);
    await using q = await connectTo(server);
    await untilTrue("repeated attempts acquire", async () => (await q.lock("ahead").tryAcquire(CALL)) !== null);
  });

  it("waits with a watch, and starts a new watch after status 429 or an expired resourceVersion (410)", async () => {
    const watching = Promise.withResolvers<void>();
    const requests: string[] = [];
    using proxy = await startHttpProxy(server, ({ method, url = "" }, response) => {
      if (method !== "GET") return false;
      const count = requests.push(url.includes("watch=true") ? "watch" : "read");
      if (count === 3) response.writeHead(429).end("Too many requests");
      if (count === 6) response.end('{"type":"ERROR","object":{"kind":"Status","code":410}}\n');
      if (count === 8) watching.resolve();
      return response.writableEnded;
    });
    await holdNatively("watched", 600);
    await using q = await connectTo(server, proxy);
    const acquiring = q.lock("watched").acquire(CALL);
    await watching.promise;
    await patch("watched", { spec: { holderIdentity: "" } });
    await acquiring;
    assert.deepEqual(requests, ["read", "read", "watch", "read", "read", "watch", "read", "watch"]);
  });

  it("an aborted acquire() does not take the lock even if its write reaches the API server late", async () => {
    const abort = new AbortController();
    let delayed = {};
    using proxy = await startHttpProxy(server, (incoming, response) => {
      if (abort.signal.aborted || !incoming.url?.includes("fieldManager")) return false;
      void json(incoming).then((body) => {
        delayed = body as object;
        abort.abort();
        response.destroy();
      });
      return true;
    });
    await using q = await connectTo(server, proxy);
    await assert.rejects(q.lock("delayed").acquire({ signal: abort.signal }), { code: "ABORTED" });
    await eventually("the aborted call's cleanup has created the Lease", () => read("delayed"), { withinMs: 15_000 });
    await assert.rejects(server.call("POST", LEASES, delayed), /: 409 /);
    assert.ok(await tryWithNewClient("delayed"));
  });

  it("a Lease with no duration or an invalid quorate/lock annotation causes MISMATCH and keeps its holder", async () => {
    await holdNatively("no-duration");
    await holdNatively("annotated", 1);
    await patch("annotated", { metadata: { annotations: { "quorate/lock": "yes" } } });
    for (const name of ["no-duration", "annotated"]) {
      await assert.rejects(tryWithNewClient(name), { code: "MISMATCH" });
      assert.equal((await read(name)).spec?.holderIdentity, "native");
    }
  });

  it("stores lock labels and election values of 102400 bytes, and rejects larger election values", async () => {
    await using q = await connectTo(server);
    const largest = "é".repeat(51_200);
    await q.lock("large", { label: largest }).acquire(CALL);
    const leadership = await q.election("large").campaign(largest, CALL);
    const tooLarge = { code: "INVALID_ARGUMENT", message: /102401 bytes.*102400/ };
    await assert.rejects(leadership.proclaim(`${largest}x`, CALL), tooLarge);
    await assert.rejects(q.election("larger").campaign(`${largest}x`, CALL), tooLarge);
    assert.equal((await q.election("large").leader(CALL))?.value, largest);
  });
}

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/backends/consul/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { assertClientsContinue } from "../conformance/broken-node.ts";
import { contend } from "../conformance/contention.ts";
import { CONSUL, ConsulServer } from "./server.ts";

describe("three Consul servers", { skip: missing(CONSUL), timeout: 900_000 }, () => {
  let servers: ConsulServer[] = [];
  before(async () => {
    servers = await ConsulServer.cluster(3);
  });
  after(() => Promise.all(servers.map((server) => server.remove())));

  /** Returns the leader once all three servers are voters, so that the cluster can survive the leader's loss. */
  function leader(): Promise<ConsulServer> {
    const find = async (): Promise<ConsulServer> => {
      const found = servers[(await Promise.all(servers.map((server) => server.isLeader()))).indexOf(true)];
      assert.ok(found);
      const raft = await found.call<{ Servers: { Voter: boolean }[] }>("GET", "operator/raft/configuration");
      assert.equal(raft?.Servers.filter((server) => server.Voter).length, 3);
      assert.equal((await found.call<{ Healthy: boolean }>("GET", "operator/autopilot/health"))?.Healthy, true);
      return found;
    };
    return eventually("the cluster has a leader and three voters", find, { withinMs: 60_000, everyMs: 500 });
  }

  const urlOf = (agents: readonly ConsulServer[]): string =>
    `consul://${agents.map(({ port }) => `127.0.0.1:${port}`).join(",")}`;

  test("lock holds of 8 processes never overlap, and fencing tokens increase, while Consul leaders are killed", async (t) => {
    const first = await leader();
    let killed = first;
    const kill = async (): Promise<void> => {
      killed = await leader();
      await killed.kill();
    };
    const { acquisitions } = await contend({
      module: new URL("../../../src/backends/consul/index.ts", import.meta.url),
      url: urlOf([first, ...servers]),
      options: { sessionTtlMs: 10_000 },
      faults: [kill, () => killed.restart(), kill, () => killed.restart()],
    });
    t.diagnostic(`${acquisitions} acquisitions`);
  });

  test("with default settings, holders keep their locks while the servers replace a crashed leader", async (t) => {
    const dead = await leader();
    t.after(() => dead.restart());
    const others = servers.filter((server) => server !== dead);
    await dead.call("PUT", "catalog/register", { Node: "locks", Address: "127.0.0.1" });
    await using q = await connect(urlOf(others), { connectTimeoutMs: 60_000 });
    // Consul removes the crashed server's node, so a client of that server needs another node for its sessions.
    await using direct = await connect(urlOf([dead, ...others]), { connectTimeoutMs: 60_000, sessionNode: "locks" });
    const holds = [
      await q.lock("kept").acquire(),
      await q.semaphore("kept/permits", { permits: 2 }).acquire(),
      await direct.lock("kept/direct").acquire(),
    ];
    await dead.kill();
    await delay(45_000);
    for (const hold of holds) hold.assertHeld();
  });

  test("clients leave a frozen server, even if their calls have short timeouts", async () => {
    const first = await leader();
    const [frozen] = servers.filter((server) => server !== first);
    await first.call("PUT", "catalog/register", { Node: "locks", Address: "127.0.0.1" });
    const options = { connectTimeoutMs: 60_000, sessionNode: "locks" };
    await using q = await connect(urlOf([frozen, first]), options);
    await using hasty = await connect(urlOf([frozen, first]), options);
    await assertClientsContinue({
      clients: [q],
      ttlMs: 30_000,
      async fail() {
        frozen.signal("SIGSTOP");
        await eventually("a read succeeds", () => hasty.counter("any").get({ timeoutMs: 1_000 }), { withinMs: 10_000 });
      },
      repair: () => frozen.signal("SIGCONT"),
    });
  });

  test("stale reads find services while the servers have no leader", async (t) => {
    const [survivor, ...others] = [await leader(), ...servers].filter((one, at, all) => all.indexOf(one) === at);
    t.after(() => Promise.all(others.map((server) => server.restart())));
    await Promise.all(others.map((server) => server.kill()));
    await eventually("the leader steps down", async () => assert.ok(!(await survivor.isLeader())), {
      withinMs: 60_000,
    });
    await using q = await connect(`${survivor.url}?stale`, { connectTimeoutMs: 60_000 });
    assert.equal((await q.services.instances("consul", { states: "all" }, { timeoutMs: 60_000 })).length, 3);
    await assert.rejects(q.election("any").leader({ timeoutMs: 2_000 }), { code: "TIMEOUT" });
  });

  test("a holder whose only agent dies and is deregistered has its signal aborted before the next holder acquires the lock", async (t) => {
    const dead = await leader();
    t.after(() => dead.restart());
    const others = servers.filter((server) => server !== dead);
    await using holder = await connect(dead.url, { sessionTtlMs: 30_000, connectTimeoutMs: 60_000 });
    await using waiter = await connect(urlOf(others), { sessionTtlMs: 60_000, connectTimeoutMs: 60_000 });
    const first = await holder.lock("long").acquire();
    await dead.kill();
    const remove = async (): Promise<void> => {
      await others[0]?.call("PUT", "catalog/deregister", { Node: `node-${dead.port}` });
      assert.equal(await others[0]?.call("GET", "kv/long/.lock"), null);
    };
    await eventually("the node's sessions are destroyed", remove, { withinMs: 60_000, everyMs: 500 });
    await using second = await waiter.lock("long").acquire();
    assert.equal(first.signal.aborted, true);
    assert.ok(second.fence > first.fence);
  });
});

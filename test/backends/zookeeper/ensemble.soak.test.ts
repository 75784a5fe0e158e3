import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer } from "node:net";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/backends/zookeeper/index.ts";
import { Status } from "../../../src/backends/zookeeper/protocol.ts";
import { eventually, within } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missing } from "../../support/programs.ts";
import { assertClientsContinue } from "../conformance/broken-node.ts";
import { contend } from "../conformance/contention.ts";
import { assertIncreasing, LIMIT } from "../conformance/steps.ts";
import { LONG_TIMEOUTS, ZOOKEEPER, ZooKeeperServer } from "./server.ts";
import { assertLocksSurvive } from "./staggered-holders.ts";

describe("a ZooKeeper ensemble of three", { skip: missing(ZOOKEEPER) }, () => {
  let servers: ZooKeeperServer[];
  const urlOf = (some: readonly ZooKeeperServer[]): string =>
    `zookeeper://${some.map(({ address }) => address).join(",")}`;
  const find = (mode: string): Promise<ZooKeeperServer> =>
    eventually(
      `one of the servers is a ${mode}`,
      async () => {
        const modes = await Promise.all(servers.map((server) => server.mode()));
        return servers[modes.indexOf(mode)] ?? assert.fail(modes.join());
      },
      { withinMs: 30_000 },
    );

  before(async () => {
    servers = await ZooKeeperServer.ensemble();
  });
  after(() => Promise.all(servers.map((server) => server.remove())));

  test("8 processes never hold a lock at the same time, and fencing tokens never decrease, while leaders are killed", async (t) => {
    let leader: ZooKeeperServer;
    const kill = async (): Promise<void> => {
      leader = await find("leader");
      await leader.kill();
    };
    const restart = (): Promise<void> => leader.start();
    const { acquisitions } = await contend({
      module: new URL("../../../src/backends/zookeeper/index.ts", import.meta.url),
      url: urlOf(servers),
      faults: [kill, restart, kill, restart, kill, restart],
    });
    t.diagnostic(`${acquisitions} acquisitions`);
  });

  test("a held lock survives the leader's crash, and each counter addition is applied once", async () => {
    await using q = await connect(urlOf(servers), LONG_TIMEOUTS);
    await using other = await connect(urlOf(servers), LONG_TIMEOUTS);
    await using held = await q.lock("survivor").acquire(LIMIT);
    const leader = await find("leader");
    const restarted = new AbortController();
    let additions = 0n;
    const adding = [q, other].map(async (client) => {
      for (; !restarted.signal.aborted; additions++) await client.counter("total").add(1, LIMIT);
    });
    await eventually("additions have begun", () => assert.ok(additions > 20n), { withinMs: 15_000 });
    await leader.kill();
    await leader.start().finally(() => restarted.abort());
    await Promise.all(adding);
    assert.equal(await q.counter("total").get(LIMIT), additions);
    held.assertHeld();
    assert.equal(await other.lock("survivor").tryAcquire(LIMIT), null);
  });

  test("locks stay held for longer than the session TTL while a follower is unresponsive", async (t) => {
    const options = { ...LONG_TIMEOUTS, sessionTtlMs: 15_000 };
    // Each client chooses a server at random, so some of the 16 very likely use the follower that is paused below.
    const clients = await Promise.all(Array.from({ length: 16 }, () => connect(urlOf(servers), options)));
    t.after(() => Promise.all(clients.map((q) => q.close())));
    const holds = await Promise.all(clients.map((q, index) => q.lock(`silent/${index}`).acquire(LIMIT)));
    const follower = await find("follower");
    follower.signal("SIGSTOP");
    await delay(1.2 * options.sessionTtlMs);
    follower.signal("SIGCONT");
    for (const held of holds) held.assertHeld();
  });

  test("holders keep their locks while the leader is paused for 55% of the TTL", () =>
    assertLocksSurvive(urlOf(servers), async (ttlMs) => {
      const leader = await find("leader");
      leader.signal("SIGSTOP");
      await delay(0.55 * ttlMs);
      leader.signal("SIGCONT");
    }));

  test("clients leave a frozen leader, with a TTL of three times syncLimit", async () => {
    const ttlMs = 30_000;
    await using stack = new AsyncDisposableStack();
    const clients = [];
    while (clients.length < 12)
      clients.push(stack.use(await connect(urlOf(servers), { ...LONG_TIMEOUTS, sessionTtlMs: ttlMs })));
    const leader = await find("leader");
    await assertClientsContinue({
      clients,
      ttlMs,
      fail: () => leader.signal("SIGSTOP"),
      repair: () => leader.signal("SIGCONT"),
    });
  });

  test("clients leave a server that throttles every request", async (t) => {
    const { port } = await find("follower");
    let isThrottling = false;
    // A real server throttles only under overload, so this proxy sets that status in its responses.
    const proxy = createServer((client) => {
      const server = createConnection(port, "127.0.0.1");
      client.on("error", () => server.destroy()).pipe(server);
      server.on("error", () => undefined).on("close", () => client.destroy());
      let received = Buffer.alloc(0);
      let frames = 0;
      server.on("data", (chunk: Buffer) => {
        received = Buffer.concat([received, chunk]);
        while (received.length >= 4 && received.length >= 4 + received.readUInt32BE()) {
          const frame = received.subarray(0, 4 + received.readUInt32BE());
          received = received.subarray(frame.length);
          if (frames++ > 0 && isThrottling) frame.writeInt32BE(Status.throttled, 16);
          client.write(frame);
        }
      });
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => proxy.close());
    const url = `${(await find("leader")).url},127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const ttlMs = 15_000;
    await using stack = new AsyncDisposableStack();
    const clients = [];
    while (clients.length < 12) clients.push(stack.use(await connect(url, { ...LONG_TIMEOUTS, sessionTtlMs: ttlMs })));
    await assertClientsContinue({
      clients,
      ttlMs,
      fail: () => (isThrottling = true),
      repair: () => (isThrottling = false),
    });
  });

  test("holders keep their locks when their connections die silently", async () => {
    using proxy = await FaultProxy.start((await find("follower")).port);
    await assertLocksSurvive(`zookeeper://127.0.0.1:${proxy.port}`, () => proxy.killSilently());
  });

  for (const mode of ["follower", "leader"]) {
    test(`a ${mode} without a quorum neither keeps a client's leadership alive nor serves a stale read`, async () => {
      const isolated = await find(mode);
      const others = servers.filter((server) => server !== isolated);
      await using reader = await connect(isolated.url, LONG_TIMEOUTS);
      await using q = await connect(isolated.url, { ...LONG_TIMEOUTS, sessionTtlMs: 6_000 });
      const held = await q.election(mode).campaign("old", LIMIT);
      for (const server of others) server.signal("SIGSTOP");
      try {
        await within("the hold is lost", 10_000, once(held.signal, "abort"));
        await assert.rejects(reader.election(mode).leader({ timeoutMs: 500 }), { code: "TIMEOUT" });
        await assert.rejects(reader.counter(mode).get({ timeoutMs: 500 }), { code: "TIMEOUT" });
        assert.equal(await isolated.mode(), mode, "the server must still be serving reads");
      } finally {
        for (const server of others) server.signal("SIGCONT");
      }
      // The client that lost the leadership is still running. This campaign can succeed only if that client does not
      // keep its old znode alive.
      assertIncreasing(held.fence, (await reader.election(mode).campaign("new", LIMIT)).fence);
    });
  }
});

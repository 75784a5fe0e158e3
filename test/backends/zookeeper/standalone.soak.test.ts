/** Tests that wait for the timers of a server with default settings. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import zookeeper from "node-zookeeper-client";
import { connect } from "../../../src/backends/zookeeper/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { assertIncreasing, LIMIT } from "../conformance/steps.ts";
import { LONG_TIMEOUTS, ZOOKEEPER, ZooKeeperServer } from "./server.ts";
import { assertLocksSurvive } from "./staggered-holders.ts";

describe("a standalone ZooKeeper server", { skip: missing(ZOOKEEPER) }, () => {
  let server: ZooKeeperServer;
  before(async () => {
    server = await ZooKeeperServer.standalone();
  });
  after(() => server.remove());

  test("holders keep their locks while the server is paused for 80% of the TTL", () =>
    assertLocksSurvive(server.url, async (ttlMs) => {
      server.signal("SIGSTOP");
      await delay(0.8 * ttlMs);
      server.signal("SIGCONT");
    }));

  test("unused lock paths are deleted, but fencing tokens keep increasing and a counter on such a path is kept", async (t) => {
    const admin = zookeeper.createClient(server.address, { sessionTimeout: LONG_TIMEOUTS.sessionTtlMs });
    admin.connect();
    t.after(() => admin.close());
    const children = promisify(admin.getChildren.bind(admin));
    await using q = await connect(`${server.url}/cleanup`, LONG_TIMEOUTS);
    await q.lock("kept").run(() => q.counter("kept").add(7, LIMIT), LIMIT);
    const fence = (): Promise<bigint> => q.lock("a/b").run(async (lock) => lock.fence, LIMIT);
    const first = await fence();
    await (await q.semaphore("pool", { permits: 2 }).acquire(LIMIT)).release(LIMIT);
    // The server deletes one level of empty containers per minute.
    await eventually("the cleanup", async () => assert.deepEqual(await children("/cleanup"), ["kept"]), {
      withinMs: 200_000,
      everyMs: 1_000,
    });
    assert.deepEqual(await children("/cleanup/kept"), ["~counter"]);
    assertIncreasing(first, await fence());
    assert.equal(await q.counter("kept").get(LIMIT), 7n);
  });
});

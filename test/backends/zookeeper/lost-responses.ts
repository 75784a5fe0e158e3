/** Tests waiters that lose a response while they join a queue, and retry after its path has been recreated. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import type zookeeper from "node-zookeeper-client";
import { Connection } from "../../../src/backends/zookeeper/connection.ts";
import { connect } from "../../../src/backends/zookeeper/index.ts";
import { unavailable } from "../../../src/client/drivers/errors.ts";
import { eventually } from "../../support/eventually.ts";
import { LIMIT } from "../conformance/steps.ts";
import { LONG_TIMEOUTS, type ZooKeeperServer } from "./server.ts";

const FOREIGN_HOLDER = "x-__WRIT__0000000000";

/**
 * Withholds the response to the next request whose path matches. Resolves once the server has responded, with a
 * function that fails the request as a disconnection would.
 */
function withholdResponse(t: TestContext, matches: (path: string) => boolean): Promise<() => void> {
  const withheld = Promise.withResolvers<() => void>();
  const send = Reflect.get(Connection.prototype, "send");
  const { mock } = t.mock.method(Connection.prototype, "send", function (this: Connection, request, ...expected) {
    const response = send.call(this, request, ...expected);
    if (!matches(request.path ?? "")) return response;
    mock.restore();
    return response.then(
      () => new Promise((_, reject) => withheld.resolve(() => reject(unavailable("the response was lost")))),
    );
  });
  return withheld.promise;
}

export function lostResponses(context: () => { server: ZooKeeperServer; admin: zookeeper.Client }): void {
  const children = (path: string): Promise<string[]> => {
    const { admin } = context();
    return promisify(admin.getChildren.bind(admin))(path);
  };
  const recreate = async (path: string, holder?: string): Promise<void> => {
    const replace = context().admin.transaction();
    for (const child of await children(path)) replace.remove(`${path}/${child}`);
    replace.remove(path).create(path);
    if (holder !== undefined) replace.create(`${path}/${holder}`);
    await promisify(replace.commit.bind(replace))();
  };

  for (const owner of ["another", "the same"]) {
    test(`a waiter that lost its listing is evicted if ${owner} client holds the recreated lock`, async (t) => {
      await using q = await connect(context().server.url, LONG_TIMEOUTS);
      const path = `/lost-listing-${owner.replace(" ", "-")}`;
      const lock = () => q.readWriteLock(path.slice(1));
      await lock().write.acquire(LIMIT);
      const withheld = withholdResponse(t, (each) => each === path);
      const evicted = assert.rejects(lock().write.acquire(LIMIT), { code: "EVICTED" });
      const lose = await withheld;
      await recreate(path, owner === "another" ? FOREIGN_HOLDER : undefined);
      // This lists the new queue before the waiter has registered its old znode.
      assert.equal((await lock().read.tryAcquire(LIMIT)) === null, owner === "another");
      lose();
      await evicted;
    });
  }

  test("a waiter that never learned of its znode joins the recreated queue, behind the new holder", async (t) => {
    await using q = await connect(context().server.url, LONG_TIMEOUTS);
    const path = "/lost-creation";
    await q.readWriteLock("lost-creation").write.acquire(LIMIT);
    const withheld = withholdResponse(t, (each) => each.startsWith(`${path}/`) && !/\d{10}$/.test(each));
    let isGranted = false;
    const granted = q
      .readWriteLock("lost-creation")
      .write.acquire(LIMIT)
      .then(() => (isGranted = true));
    const lose = await withheld;
    await recreate(path, FOREIGN_HOLDER);
    lose();
    await eventually("the waiter has joined again", async () => assert.equal((await children(path)).length, 2), {
      withinMs: 15_000,
    });
    assert.equal(await q.readWriteLock("lost-creation").read.tryAcquire(LIMIT), null);
    assert.equal(isGranted, false);
    context().admin.remove(`${path}/${FOREIGN_HOLDER}`, assert.ifError);
    await granted;
  });
}

/** The statements of a contended lock, and what its hints must not change. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { logPrefix } from "../../../src/backends/postgres/store/log-reader.ts";
import { deleteOp, isCreatedAt } from "../../../src/client/kv/requests.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { LIMIT, open, take, until, watchPrefix } from "./clients.ts";
import { newContext, traffic } from "./routing-support.ts";

const HANDOVERS = 12;
const hex = (key: string) => Buffer.from(key, "latin1").toString("hex");
const release = (key: string, created: number) => ({
  compare: [isCreatedAt(key, created)],
  success: [deleteOp(key)],
  failure: [],
});

describe("a contended lock on PostgreSQL", { skip: missingPostgres("postgres"), timeout: 400_000 }, () => {
  let server: PostgresServer;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  /** Each client has waited for the lock "a", and listens. None polls the log, so only a notification wakes a waiter. */
  async function setUp(t, count: number) {
    const options = { schema: randomUUID(), pollMs: 3_600_000 };
    const seen = traffic(t);
    const clients = [];
    for (let n = 0; n < count; n++) {
      const q = await open(server.connectionString, options);
      t.after(() => q.close());
      await q.store.poller.poll(newContext(q));
      clients.push(q);
    }
    const calls = (names: string) => seen.statements.filter((text) => new RegExp(`\\.(${names})\\(`).test(text)).length;
    /** Resolves when the waiter watches its predecessor. */
    const join = async (q) => {
      const watch = t.mock.method(q.store, "watch");
      const acquiring = q.lock("a").acquire(LIMIT);
      await until(() => assert.ok(watch.mock.callCount() > 0));
      watch.mock.restore();
      await watch.mock.calls[0].result.ready;
      return { acquiring };
    };
    for (const q of clients) {
      const held = await q.lock("a").acquire(LIMIT);
      const { acquiring } = await join(q);
      await held.release();
      await (await acquiring).release();
      // Without polls, the event arrives only once the client listens.
      const watch = watchPrefix(q, "probe");
      await watch.ready;
      await q.kv.put("probe", "");
      await take(watch, 1);
    }
    return { clients, seen, calls, join };
  }

  test("a handover takes four statements", async (t) => {
    const { clients, seen, calls, join } = await setUp(t, 4);
    let held = await clients[0].lock("a").acquire(LIMIT);
    const queue = [];
    for (const q of clients.slice(1)) queue.push(await join(q));
    seen.statements.length = 0;
    for (let n = 0; n < HANDOVERS; n++) {
      await held.release();
      const next = await queue.shift().acquiring;
      assert.ok(next.fence > held.fence);
      held = next;
      queue.push(await join(clients[n % clients.length]));
    }
    assert.deepEqual(["write", "write_flat", "read", "changes"].map(calls), Array(4).fill(HANDOVERS));
    await held.release();
    for (const { acquiring } of queue) await (await acquiring).release();
  });

  test("a false hint does not pass the lock on, and other watches get the real release", async (t) => {
    const { clients, calls, join } = await setUp(t, 2);
    const held = await clients[0].lock("a").acquire(LIMIT);
    const { acquiring } = await join(clients[1]);
    const observer = watchPrefix(clients[1], held.key);
    await observer.ready;
    const watch = t.mock.method(clients[1].store, "watch");
    const { channel, hintChannel } = clients[0].store.database.schema;
    const reads = calls("read");
    const notifications = [hintChannel, `${hex(held.key)}-`, channel, hex(logPrefix(held.key))];
    await server.query("SELECT pg_notify($1, $2), pg_notify($3, $4)", notifications);
    await until(() => assert.equal(watch.mock.callCount(), 1));
    assert.equal(calls("read"), reads + 1);
    await held.release();
    assert.equal((await take(observer, 1))[0].type, "delete");
    await (await acquiring).release();
  });

  test("the hint of a write without effect hides no later deletion", async (t) => {
    const { clients, join } = await setUp(t, 2);
    const [q, other] = clients;
    const deletions = [
      ({ key }) => q.store.deleteRange({ key, rangeEnd: `${key}\0\0`, prevKv: false }, LIMIT),
      ({ key }) => q.store.txn({ compare: [], success: [deleteOp(key), deleteOp("b")], failure: [] }, LIMIT),
      ({ session }) => q.store.revokeLease(session.id, LIMIT),
    ];
    for (const remove of deletions) {
      const held = await q.lock("a").acquire(LIMIT);
      const { acquiring } = await join(other);
      assert.equal((await q.store.txn(release(`${logPrefix(held.key)}.1`, 1), LIMIT)).succeeded, false);
      await remove(held);
      await (await acquiring).release();
    }
  });

  test("a release reports its deletion, and takes no revision if the key is gone", async (t) => {
    const [q] = (await setUp(t, 1)).clients;
    const { key, fence } = await q.lock("a").acquire(LIMIT);
    const revision = Number(fence) + 1;
    const first = await q.store.txn(release(key, Number(fence)), LIMIT);
    assert.deepEqual(first.responses, [{ type: "deleteRange", revision, result: { deleted: 1, prevKvs: [] } }]);
    for (const created of [Number(fence), 0]) {
      const { succeeded, header } = await q.store.txn(release(key, created), LIMIT);
      assert.deepEqual([succeeded, header.revision], [created === 0, revision]);
    }
  });
});

/** A client with more watches than it would name in a read of the log. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { endOf } from "../../../src/backends/postgres/store/wire.ts";
import { RemoteWatch } from "../../../src/client/connection/remote/remote-watch.ts";
import { deleteOp, putOp } from "../../../src/client/kv/requests.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { open, take, until, watchPrefix } from "./clients.ts";

const times = (length: number, make) => Array.from({ length }, (_, n) => make(n));

describe("many watches on PostgreSQL", { skip: missingPostgres("postgres"), timeout: 400_000 }, () => {
  let server: PostgresServer;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  /** Watches the even types of 2,000. */
  async function setUp(t, notifies = true) {
    const schema = randomUUID();
    const q = await open(server.connectionString, { schema });
    t.after(() => q.close());
    if (!notifies) await server.query(`CALL "${schema}".set_notify(false)`);
    const watches = times(1_000, (n) => watchPrefix(q, `task/${2 * n}//w/`));
    await Promise.all(watches.map(({ ready }) => ready));
    const reads = [];
    const call = q.store.database.call.bind(q.store.database);
    q.store.database.call = async (statement, values, ...rest) => {
      const response = await call(statement, values, ...rest);
      if (statement.name.startsWith("changes"))
        reads.push({ sent: values.join().length, received: response.rows.join().length });
      return response;
    };
    const write = async (...success) => (await q.store.txn({ compare: [], success, failure: [] })).header.revision;
    return { q, watches, reads, write };
  }

  test("a read neither names nor visits the idle watches, and downloads no other values", async (t) => {
    const { q, watches, reads, write } = await setUp(t);
    const large = "x".repeat(10_000);
    const startRevision = await write(putOp("task/2//w/0", large), putOp("task/late//w/0", "late"));
    await watches[1][Symbol.asyncIterator]().next();
    reads.length = 0;
    const visits = t.mock.getter(RemoteWatch.prototype, "nextRevision");
    const progress = t.mock.method(RemoteWatch.prototype, "recordProgress");
    for (const key of ["task/501//w/0", "task/500//m/0", "task/500//worker/0"]) await write(putOp(key, large));
    await write(putOp("task/500//w/0", "own"));
    assert.equal((await take(watches[250], 1))[0].kv.value, "own");
    assert.equal((await take(watchPrefix(q, "task/late//w/", { startRevision }), 1))[0].kv.value, "late");
    assert.ok(reads.length > 0);
    assert.deepEqual(
      reads.filter(({ sent, received }) => sent > 500 || received > 1_000),
      [],
    );
    assert.ok(visits.mock.callCount() + progress.mock.callCount() < 50);
  });

  for (const notifies of [true, false]) {
    test(`each watch gets its events once and in order, ${notifies ? "with" : "without"} notifications`, async (t) => {
      const { q, write } = await setUp(t, notifies);
      const keys = [
        "a",
        "ab",
        "a//",
        "a//w/1",
        "a//w/2",
        "a//worker",
        "abcdefghi",
        "abcdefghj//x",
        "b//\xff",
        `${"l".repeat(250)}//w`,
        "task/4//w/1",
        "\xff\xff",
      ];
      let seed = 7;
      const pick = (list) => list[(seed = (seed * 48_271) % 2_147_483_647) % list.length];
      const [history, followers, present] = [[], [], new Set()];
      for (let step = 0; step < 80; step++) {
        const changed = [...new Set(times(3, () => pick(keys)))];
        const revision = await write(
          ...changed.map((key) => (present.delete(key) ? deleteOp(key) : (present.add(key), putOp(key, "")))),
        );
        history.push(...changed.map((key) => [revision, key]));
        const key = pick(keys);
        const range = { key, rangeEnd: pick(["", "", "\0", ...keys.filter((end) => end > key)]) };
        const watch = watchPrefix(q, "", { ...range, startRevision: pick([0, pick(history)[0], revision + 3]) });
        const seen = [];
        const follow = async () => {
          for await (const { events } of watch) seen.push(...events.map(({ kv }) => [kv.modRevision, kv.key]));
        };
        void follow();
        followers.push({ range, watch, seen });
      }
      for (const { range, watch, seen } of followers) {
        const start = await watch.ready;
        const expected = history.filter(
          ([revision, key]) => revision >= start && key >= range.key && key < endOf(range),
        );
        await until(() => assert.deepEqual(seen, expected));
      }
    });
  }

  test("a backlog arrives in bounded pages, also through a full buffer", async (t) => {
    const { q, reads, write } = await setUp(t);
    const startRevision = await write(putOp("big/first//v", ""));
    for (let n = 0; n < 10; n++) await write(putOp(`big/${n}//v`, "x".repeat(700_000)), putOp("small//v", `${n}`));
    const [big, small] = ["big/", "small//v"].map((prefix) => watchPrefix(q, prefix, { startRevision }));
    assert.deepEqual(
      (await take(small, 10)).map(({ kv }) => kv.value),
      times(10, String),
    );
    assert.ok(big.isPaused);
    assert.deepEqual(
      (await take(big, 11)).map(({ kv }) => kv.modRevision - startRevision),
      times(11, Number),
    );
    assert.ok(reads.every(({ received }) => received < 4_500_000));
  });

  test("compaction ends only the watches that have not read that far", async (t) => {
    const { q, watches, write } = await setUp(t);
    const startRevision = await write(putOp("other", ""));
    const revision = await write(putOp("task/0//w/0", ""));
    await take(watches[0], 1);
    await q.store.compact(revision);
    await assert.rejects(take(watchPrefix(q, "other", { startRevision }), 1), { code: "COMPACTED" });
    await write(putOp("task/2//w/0", "next"));
    assert.equal((await take(watches[1], 1))[0].kv.value, "next");
  });
});

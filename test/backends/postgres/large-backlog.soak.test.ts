/** Checks what keeps the cost of a request independent of the backlog and of the number of clients. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { comparison, prefixRange, putRequest, rangeRequest } from "../../../src/client/kv/requests.ts";
import { getOverview } from "../../../src/dashboard/server/routes/overview.ts";
import { getQueue } from "../../../src/dashboard/server/routes/queues.ts";
import { getTaskType } from "../../../src/dashboard/server/routes/tasks.ts";
import { SortOrder } from "../../../src/shared/wire/kv.ts";
import { MAX_COUNT } from "../../../src/work/operations/views/names.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const WITHIN = { withinMs: 15_000 };

describe("PostgreSQL with a large backlog", { skip: missing(POSTGRES) }, () => {
  let server;
  let pool;
  before(async () => {
    server = await PostgresServer.start();
    pool = server.pool();
  });
  after(async () => {
    await pool?.end();
    await server?.stop();
  });

  const open = (schema = randomUUID()) =>
    connect(server.connectionString, { schema, connectTimeoutMs: 60_000, timeoutMs: 60_000 });

  /** Inserts keys directly, because the client would take too long. */
  const insertKeys = (schema, prefix, count) =>
    pool.query(
      `INSERT INTO "${schema}".kv
       SELECT convert_to($1 || lpad(n::text, 7, '0'), 'UTF8'), 1, 1, 1, 0, '' FROM generate_series(1, $2) n`,
      [prefix, count],
    );

  test("a count stops at maxCount, also at a past revision, and is otherwise exact", async () => {
    const schema = randomUUID();
    await using q = await open(schema);
    await insertKeys(schema, "a/", 1_500);
    const { revision } = await q.kv.put("b", "");
    await q.kv.delete("a/0000001");
    const { key, rangeEnd } = prefixRange("a/");
    const read = (options) => q.store.range(rangeRequest(key, { rangeEnd, ...options }));
    for (const [at, exact] of [
      [0, 1_499],
      [revision, 1_500],
    ]) {
      assert.equal((await read({ countOnly: true, revision: at })).count, exact);
      for (const maxCount of [0, 1, 7, 1_499, 1_500, 2 ** 40, Number.POSITIVE_INFINITY]) {
        assert.equal((await read({ countOnly: true, maxCount, revision: at })).count, Math.min(exact, maxCount));
        const { kvs, more, count } = await read({ limit: 3, maxCount, revision: at });
        assert.deepEqual([kvs.length, more, count], [3, true, Math.min(exact, maxCount)]);
      }
    }
  });

  test("leasedOnly skips the keys without a lease in both directions, and in comparisons", async () => {
    const schema = randomUUID();
    await using q = await open(schema);
    await insertKeys(schema, "a/", 2_000);
    const leases = [await q.store.grantLease(600), await q.store.grantLease(600)];
    const leased = ["a/0000500", "a/0000600", "a/0000700", "a/0001500"];
    for (const [at, key] of ["a", ...leased, "b"].entries()) {
      await q.store.put(putRequest(key, key, leases[at % 2].id));
    }
    const { key, rangeEnd } = prefixRange("a/");
    const read = async (options) => {
      const { kvs, more } = await q.store.range(rangeRequest(key, { rangeEnd, leasedOnly: true, ...options }));
      return [kvs.map(({ value }) => value), more];
    };
    assert.deepEqual(await read({ limit: 3 }), [leased.slice(0, 3), true]);
    assert.deepEqual(await read({ limit: 4 }), [leased, false]);
    assert.deepEqual(await read({ limit: 3, sortOrder: SortOrder.descend }), [leased.slice(1).reverse(), true]);
    assert.deepEqual(await read({ limit: 3, rangeEnd: leased[0] }), [[], false]);
    assert.deepEqual(await read({ limit: 3, leasedOnly: false }), [["", "", ""], true]);
    const allExceed = async (value, leasedOnly) => {
      const compare = [{ ...comparison(key, { value }, ">", rangeEnd), leasedOnly }];
      return (await q.store.txn({ compare, success: [], failure: [] })).succeeded;
    };
    assert.deepEqual(
      [await allExceed("a/", true), await allExceed(leased[0], true), await allExceed("a/", false)],
      [true, false, false],
    );
  });

  test("finished tasks among many waiting ones are listed in full pages", async () => {
    await using q = await open();
    const type = q.tasks.type("mixed");
    const ids = Array.from({ length: 4_500 }, (_, n) => `${n}`.padStart(4, "0"));
    const done = ids.filter((_, n) => n < 4_000 && n % 200 === 100);
    const cancelled = ids.slice(4_200, 4_240);
    const worker = type.work(() => undefined);
    await Promise.all((await type.submitAll(done.map((id) => ({ id, input: 0 })))).map((task) => task.result()));
    await worker.drain();
    await type.submitAll(ids.filter((id) => !done.includes(id)).map((id) => ({ id, input: 0 })));
    await Promise.all(cancelled.map((id) => type.handle(id).cancel()));
    const idsOf = (tasks) => tasks.map(({ id }) => id);
    const query = { state: "done", order: "newest", limit: 15 };
    const first = await type.page(query);
    const second = await type.page({ ...query, cursor: first.cursor });
    assert.deepEqual([first.sortedBy, first.tasks.length, second.cursor], ["id", 15, null]);
    assert.deepEqual(idsOf([...first.tasks, ...second.tasks]), done.toReversed());
    assert.deepEqual(idsOf((await type.page({ state: "done" })).tasks), done);
    assert.deepEqual(idsOf(await Array.fromAsync(type.list({ state: "done" }))), done);
    assert.deepEqual(idsOf(await Array.fromAsync(type.list({ state: "cancelled" }))), cancelled);
  });

  test("the dashboard marks the counts that it stopped, and counts() and length() stay exact", async () => {
    const schema = randomUUID();
    await using q = await open(schema);
    await q.tasks.type("large").submit(1);
    await q.tasks.type("small").submit(1);
    await q.queue("large").send("");
    for (const prefix of ["task/large//t/", "task/large//m/00/5/", "queue/large//m/00/5/"]) {
      await insertKeys(schema, prefix, MAX_COUNT + 4);
    }
    const context = { q, call: { timeoutMs: 60_000 } };
    const large = await getTaskType.run({ type: "large" }, context);
    assert.deepEqual([large.counts.waiting, large.counts.done, large.lowerBounds], [MAX_COUNT, 0, ["waiting", "done"]]);
    assert.deepEqual((await getTaskType.run({ type: "small" }, context)).lowerBounds, []);
    const queue = await getQueue.run({ name: "large" }, context);
    assert.deepEqual([queue.depth, queue.lowerBounds], [MAX_COUNT, ["depth", "ready"]]);
    const overview = await getOverview.run({}, context);
    assert.deepEqual([overview.waiting, overview.lowerBounds], [2 * MAX_COUNT + 1, ["waiting"]]);
    assert.equal((await q.tasks.type("large").counts()).waiting, MAX_COUNT + 5);
    assert.equal((await q.queue("large").length()).ready, MAX_COUNT + 5);
  });

  test("maxLength admits exactly as many messages as fit", async () => {
    const schema = randomUUID();
    await using q = await open(schema);
    await insertKeys(schema, "queue/orders//m/00/5/", 2_000);
    const queue = q.queue("orders", { maxLength: 2_001 });
    await queue.send("fits");
    await assert.rejects(queue.send("too many"), { code: "QUEUE_FULL" });
    await assert.rejects(q.queue("orders", { maxLength: 10 }).send("too many"), { code: "QUEUE_FULL" });
  });

  test("a client listens for notifications only while a watch needs them", async () => {
    const schema = randomUUID();
    await using writer = await open(schema);
    const url = `${server.connectionString}?application_name=${schema}`;
    await using q = await connect(server.connectionString, { schema, listenUrl: url, connectTimeoutMs: 60_000 });
    const listeners = async () =>
      (await pool.query("SELECT pid FROM pg_stat_activity WHERE application_name = $1", [schema])).rows;
    const untilListening = () =>
      eventually("it listens", async () => assert.equal((await listeners()).length, 1), WITHIN);
    const writeElsewhere = async () => {
      for (let n = 0; n < 100; n++) await writer.kv.put("elsewhere", "");
    };
    const request = { key: "watched", rangeEnd: "", startRevision: 0, prevKv: false, without: [], progress: false };
    const stop = new AbortController();
    await q.store.watch(request, { signal: stop.signal }).ready;
    await untilListening();
    stop.abort();
    await eventually(
      "it stops listening",
      async () => {
        await writeElsewhere();
        assert.deepEqual(await listeners(), []);
      },
      WITHIN,
    );

    await q.store.watch(request).ready;
    await untilListening();
    const listening = await listeners();
    await writeElsewhere();
    await writeElsewhere();
    assert.deepEqual(await listeners(), listening);
  });
});

/** Checks that large values and old snapshots do not stall other clients, or are reported. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { deleteOp, prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { open, take, warningsWith, watchPrefix } from "./clients.ts";

const MIB = 1 << 20;

describe("bounded work on PostgreSQL", { skip: missing(POSTGRES) }, () => {
  let server;
  let pool;
  before(async () => {
    server = await PostgresServer.start();
    pool = server.pool();
    // Copies of a compressed value cost little.
    await pool.query(`CREATE TABLE large AS SELECT convert_to(repeat('x', ${MIB}), 'UTF8') AS value`);
  });
  after(async () => {
    await pool?.end();
    await server?.stop();
  });

  /** Creates a schema to which no client is connected. In `sql`, `q.` stands for it. */
  async function newSchema() {
    const schema = randomUUID();
    const connect = () => open(server.connectionString, { schema });
    await (await connect()).close();
    const sql = async (text) => (await pool.query(text.replaceAll(/\bq\./g, `"${schema}".`))).rows;
    const number = async (text) => Number(Object.values((await sql(text))[0])[0]);
    const fill = (prefix, count, { lease = 0, value = "value", revision = "1" } = {}) =>
      sql(`INSERT INTO q.kv SELECT convert_to('${prefix}' || n, 'UTF8'), 1, ${revision}, 1, ${lease}, ${value}
        FROM large, generate_series(1, ${count}) n`);
    const count = (prefix) => number(`SELECT count(*) FROM q.kv WHERE key LIKE '${prefix}%'`);
    const expired = (id, ttl) => sql(`INSERT INTO q.lease VALUES (${id}, ${ttl}, now() - interval '${ttl}s')`);
    return { connect, sql, number, fill, count, expired, expire: () => sql("CALL q.expire_leases(0, NULL)") };
  }

  test("results expire in steps, after a lock, with their records and before their chunks", async () => {
    const { fill, count, expired, expire, number } = await newSchema();
    await fill("task/a//r/big/", 4, { lease: 1 });
    await fill("task/a//r/id", 12, { lease: 1, revision: "n + 1" });
    await fill("task/a//t/id", 12, { lease: 1, revision: "n + 1", value: "''" });
    await fill("lock/", 1, { lease: 2, value: "''" });
    await expired(1, 86_400);
    await expired(2, 10);
    for (const expected of [
      [0, 12, 12, 4],
      [0, 4, 4, 4],
      [0, 0, 0, 0],
    ]) {
      await expire();
      assert.deepEqual(
        await Promise.all(["lock/", "task/a//t/", "task/a//r/id", "task/a//r/big"].map(count)),
        expected,
      );
    }
    await expire();
    assert.equal(await number("SELECT count(*) FROM q.lease"), 0);
  });

  test("an application's lease expires at once up to 128 MiB, and a restart does not revive a larger one", async () => {
    const { fill, count, expired, expire, number, sql } = await newSchema();
    await fill("a/", 20, { lease: 1 });
    await fill("b/", 129, { lease: 2 });
    await expired(1, 60);
    await expired(2, 600);
    await expire();
    assert.deepEqual([await count("a/"), await count("b/")], [0, 129]);
    assert.equal(await number("SELECT max(revision) FROM q.log"), 2);
    await expire();
    assert.equal(await count("b/"), 113);
    await sql("DELETE FROM q.server_start");
    await sql("CALL q.recover(0, 1)");
    await expire();
    assert.equal(await count("b/"), 97);
  });

  test("a lease whose deletion times out expires in steps", async () => {
    const { connect, fill, count, expired, sql } = await newSchema();
    await using _client = await connect();
    await fill("a/", 20, { lease: 1 });
    await sql(`CREATE FUNCTION q.slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN OLD; END';
      CREATE TRIGGER slow BEFORE DELETE ON q.lease FOR EACH ROW WHEN (OLD.ttl_seconds > 0) EXECUTE FUNCTION q.slow()`);
    await expired(1, 60);
    await eventually("the keys expire", async () => assert.equal(await count("a/"), 0), { withinMs: 30_000 });
  });

  test("a large range is deleted at one revision, in small log rows, and one over 1 GiB is refused", async () => {
    const { connect, fill, count, number } = await newSchema();
    await fill("a/shared-prefix/", 6);
    await fill("b/", 1_024);
    await using q = await connect();
    const { revision } = await q.kv.delete({ prefix: "a/" });
    assert.ok((await number("SELECT max(length(events)) FROM q.log")) < 2 * MIB);
    const events = await take(watchPrefix(q, "a/", { startRevision: revision, prevKv: true }), 1);
    assert.deepEqual(
      events.map(({ prevKv }) => prevKv.value.length),
      Array(6).fill(MIB),
    );
    const { key, rangeEnd } = prefixRange("a/");
    assert.equal((await q.store.range(rangeRequest(key, { rangeEnd, revision: revision - 1 }))).count, 6);
    await assert.rejects(q.kv.delete({ prefix: "b/" }), { code: "REQUEST_TOO_LARGE", message: /smaller ranges/ });
    assert.equal(await count("b/"), 1_024);
  });

  test("a watch receives a revision that takes longer to read than its first timeout", async () => {
    const { connect, sql } = await newSchema();
    await sql(`ALTER FUNCTION q.changes RENAME TO fast_changes;
      CREATE FUNCTION q.changes(since bigint, keys bytea[], ends bytea[], seen bigint) RETURNS SETOF bytea
      LANGUAGE sql AS 'SELECT pg_sleep(5.2) WHERE since = 1; SELECT q.fast_changes(since, keys, ends, seen)'`);
    await using q = await connect();
    await q.kv.put("a", "");
    const [event] = await take(watchPrefix(q, "a", { startRevision: 2 }), 1);
    assert.equal(event.kv.key, "a");
  });

  test("a purge divides a batch of large messages", async () => {
    const { connect, number } = await newSchema();
    await using q = await connect();
    const queue = q.queue("large");
    for (let n = 0; n < 10; n++) await queue.send("x".repeat(MIB));
    assert.equal(await queue.purge(), 10);
    assert.ok((await number("SELECT sum(length(events)) FROM q.log GROUP BY revision ORDER BY 1 DESC")) < 8 * MIB);
  });

  test("a read of the past fails if no client could receive the later events", async () => {
    const { connect, sql } = await newSchema();
    await sql("INSERT INTO q.log SELECT n, now(), 1, 0, 'a', value FROM large, generate_series(2, 300) n");
    await using q = await connect();
    await assert.rejects(q.store.range(rangeRequest("a", { revision: 1 })), { code: "COMPACTED" });
  });

  test("compaction deletes large rows, and those of an earlier history, in steps", async () => {
    const { sql, number } = await newSchema();
    await sql("ALTER TABLE q.log ALTER events SET STORAGE EXTERNAL");
    await sql(`INSERT INTO q.log SELECT n, now(), 1, 0, 'a', CASE WHEN n < 40 THEN value || 'x' ELSE '' END
      FROM large, generate_series(2, 6000) n`);
    const step = () => number("SELECT get_byte(q.compact_by_age(0, 0), 23)");
    assert.deepEqual([await step(), await number("SELECT min(revision) FROM q.log")], [1, 33]);
    await sql("SELECT q.start_history(10000, 7)");
    assert.deepEqual([await step(), await step(), await step(), await step()], [1, 1, 1, 0]);
    assert.deepEqual(await sql("SELECT revision::int FROM q.log"), [{ revision: 10_000 }]);
  });

  test("a busy client names the session that holds an old snapshot", async (t) => {
    using warnings = warningsWith("QUORATE_OLD_SNAPSHOT");
    const report = await pool.connect();
    t.after(() => report.release(true));
    await report.query("SET application_name = report");
    await report.query("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    await using q = await open(server.connectionString);
    const txnOf = (op) => ({ compare: [], success: Array.from({ length: 60 }, (_, n) => op(n)), failure: [] });
    const request = txnOf((a) => ({ type: "txn", request: txnOf((b) => deleteOp(`${a}/${b}`)) }));
    const isWarned = async () => {
      await q.store.txn(request);
      assert.equal(warnings.messages.length, 1);
    };
    await eventually("the client warns", isWarned, { withinMs: 60_000, everyMs: 400 });
    assert.match(warnings.messages[0], new RegExp(`process ${report.processID} .*application 'report'`));
  });
});

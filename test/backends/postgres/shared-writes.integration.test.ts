/** Writes that wait for the only connection share statements. `differential.integration.test.ts` checks their results. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Connection } from "../../../src/backends/postgres/connection/pg.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { deletePrefixOp, getOp, putOp, putRequest } from "../../../src/client/kv/requests.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { open, take, until, warningsWith, watchPrefix } from "./clients.ts";

const ignore = (_: Connection): unknown => undefined;
const times = (length: number, make) => Array.from({ length }, (_, n) => make(n));
const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => "ok",
    ({ code }) => code,
  );
const put = (q, key: string, options = {}, lease = 0n) => codeOf(q.store.put(putRequest(key, "v", lease), options));
const txn = (q, ...success) => q.store.txn({ compare: [], success, failure: [] });
const putMany = async (q, count: number) => new Set(await Promise.all(times(count, (n) => put(q, `many/${n}`))));

test("shared writes", { skip: missing(POSTGRES), timeout: 400_000 }, async (t) => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start({ settings: { fsync: "off" } }), (started) => started.stop());
  const sql = stack.adopt(server.pool({ max: 1, idleTimeoutMillis: 0 }), (pool) => pool.end());
  const connect = (options = {}, url = server.connectionString) =>
    open(url, { schema: "quorate", maxConnections: 1, ...options });
  const versions = async (prefix: string) =>
    (await server.query(`SELECT version::int FROM quorate.kv WHERE key LIKE '${prefix}%'`)).map((row) => row.version);
  const seen = { shared: 0, onRequest: ignore, onResponse: ignore };
  const query = Reflect.get(Connection.prototype, "query");
  t.mock.method(Connection.prototype, "query", async function (text, values, name) {
    const isShared = text.includes(".write_shared(") && text.startsWith("CALL");
    if (isShared) seen.shared++;
    if (isShared) await seen.onRequest(this);
    const rows = await query.call(this, text, values, name);
    if (isShared) await seen.onResponse(this);
    return rows;
  });
  t.beforeEach(() => Object.assign(seen, { shared: 0, onRequest: ignore, onResponse: ignore }));

  await t.test("a lone write has its own statement, and up to 8 that wait share one", async () => {
    await using q = await connect();
    await put(q, "lone");
    assert.equal(seen.shared, 0);
    const watch = watchPrefix(q, "many/");
    await watch.ready;
    assert.deepEqual(await putMany(q, 32), new Set(["ok"]));
    // A slow statement halves the next one.
    assert.ok(seen.shared >= 4 && seen.shared <= 10, `${seen.shared} statements`);
    assert.equal(new Set((await take(watch, 32)).map(({ kv }) => kv.modRevision)).size, 32);
  });

  await t.test("different locks get different fencing tokens", async () => {
    await using q = await connect();
    const holds = await Promise.all(times(40, (n) => q.lock(`l${n}`).acquire()));
    await Promise.all(holds.map((hold) => hold.release()));
    assert.equal(new Set(holds.map(({ fence }) => fence)).size, 40);
    assert.ok(seen.shared >= 4, `${seen.shared} statements`);
  });

  await t.test("a large write, a deletion of a range and a write of task keys are sent alone", async () => {
    await using q = await connect();
    for (const op of [putOp("x", "x".repeat(4_096)), deletePrefixOp("none/"), putOp("task/t//x", "")]) {
      await Promise.all(times(4, () => txn(q, op)));
    }
    await Promise.all(times(4, () => txn(q, ...times(17, (n) => putOp(`x${n}`, "")))));
    assert.equal(seen.shared, 0);
  });

  await t.test("a missing lease fails only its write", async () => {
    await using q = await connect();
    const results = await Promise.all(times(5, (n) => put(q, `lease/${n}`, {}, n === 2 ? 7n : 0n)));
    assert.deepEqual([results, seen.shared], [["ok", "ok", "LEASE_NOT_FOUND", "ok", "ok"], 1]);
    assert.deepEqual(await versions("lease/"), [1, 1, 1, 1]);
  });

  await t.test("writes with too large a response are repeated alone, and applied once", async () => {
    await using q = await connect();
    await q.store.put(putRequest("large", "x".repeat(200_000)));
    const replies = await Promise.all(times(4, (n) => txn(q, putOp(`read/${n}`, ""), getOp("large"))));
    for (const { responses } of replies) assert.equal(responses[1].result.kvs[0].value.length, 200_000);
    assert.deepEqual([await versions("read/"), seen.shared], [[1, 1, 1, 1], 1]);
  });

  await t.test("a guard delays only the release of its lock", async () => {
    await using q = await connect({ guardTimeoutMs: 300_000 });
    using _warnings = warningsWith("QUORATE_GUARD_WAIT");
    const held = await q.lock("guarded").acquire();
    const client = await sql.connect();
    using _client = { [Symbol.dispose]: () => client.release() };
    await client.query("BEGIN");
    await q.inTransaction(client).guard(held);
    let isReleased = false;
    const before = putMany(q, 3);
    const released = held.release().then(() => (isReleased = true));
    assert.deepEqual([await putMany(q, 40), await before, isReleased], [new Set(["ok"]), new Set(["ok"]), false]);
    await client.query("COMMIT");
    await released;
  });

  await t.test(
    "a write that is aborted in a shared statement has an unknown outcome, and the others succeed",
    async () => {
      await using q = await connect();
      for (const aborted of [1, 2]) {
        const abort = new AbortController();
        seen.onResponse = () => abort.abort();
        const results = await Promise.all(
          times(4, (n) => put(q, `a/${n}`, n === aborted ? { signal: abort.signal } : {})),
        );
        assert.deepEqual(results, ["ok", "ok", "ok", "ok"].with(aborted, "OUTCOME_UNKNOWN"));
      }
    },
  );

  await t.test("after a lost response, no write is repeated", async () => {
    await using q = await connect();
    seen.onResponse = () => Promise.reject(new Error("lost"));
    const results = await Promise.all(times(4, (n) => put(q, `lost/${n}`)));
    assert.deepEqual(results.slice(1), ["OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN"]);
    assert.deepEqual(await versions("lost/"), [1, 1, 1, 1]);
  });

  await t.test(
    "if the server has ended the session before a statement, its writes use the next connection",
    async () => {
      await using q = await connect();
      seen.onRequest = async (connection) => {
        seen.onRequest = ignore;
        // As from a pooler that has no server: the error arrives before the end of the connection does.
        t.mock.method(connection.client, "query", () =>
          Promise.reject(new Error("Connection terminated unexpectedly")),
        );
        throw Object.assign(new Error("query_wait_timeout"), { code: "08P01", severity: "FATAL" });
      };
      assert.deepEqual(await Promise.all(times(4, (n) => put(q, `ended/${n}`))), ["ok", "ok", "ok", "ok"]);
      assert.deepEqual(await versions("ended/"), [1, 1, 1, 1]);
    },
  );

  await t.test("only one shared statement waits for the write lock, so a lone write overtakes the others", async () => {
    const { writeLock } = schemaNamed("quorate");
    await using q = await connect();
    const call = `CALL quorate.write_shared(1000, '{1,1}', '{0,0,1,1,0,1,4,2,1}', '{2,4}', '{a,b}', '{}', '{v,v}', '{0,8}',
      '{0,0}', '{}', 0, NULL)`;
    const waiting = `SELECT count(*)::int AS total, count(*) FILTER (WHERE objid = ${writeLock & 0xffff_ffffn})::int AS writing
      FROM pg_locks WHERE locktype = 'advisory' AND NOT granted`;
    const others = stack.adopt(server.pool({ max: 3 }), (pool) => pool.end());
    await sql.query("SELECT pg_advisory_lock($1)", [writeLock]);
    const shared = Promise.all(times(3, () => others.query(call)));
    await until(async () => assert.deepEqual(await server.query(waiting), [{ total: 3, writing: 1 }]));
    const lone = q.store.put(putRequest("lone", ""));
    await until(async () => assert.deepEqual(await server.query(waiting), [{ total: 4, writing: 2 }]));
    await sql.query("SELECT pg_advisory_unlock_all()");
    const revisions = (await shared).map(({ rows }) => Number(rows[0].response.readBigInt64BE(8)));
    assert.equal((await lone).header.revision, Math.min(...revisions) + 1);
  });

  /** Cancels the first statement that waits for a lock, as `statement_timeout` does, and then lets all continue. */
  async function cancelWaiting<T>(writing: Promise<T>): Promise<T> {
    const waiting = "FROM pg_locks WHERE NOT granted";
    const [{ id }] = await until(async () => {
      const rows = await server.query(`SELECT virtualtransaction AS id ${waiting}`);
      assert.equal(rows.length, 1);
      return rows;
    });
    await server.query(`SELECT pg_cancel_backend(pid) ${waiting}`);
    await until(async () =>
      assert.deepEqual(await server.query(`SELECT ${waiting} AND virtualtransaction = '${id}'`), []),
    );
    await sql.query("COMMIT");
    return await writing;
  }

  await t.test("a cancelled statement is repeated only if it was shared, or waited for the write lock", async () => {
    await using q = await connect();
    await put(q, "warm");
    const lockTable = () => sql.query("BEGIN; LOCK TABLE quorate.kv IN SHARE MODE");
    seen.onRequest = () => seen.shared === 1 && lockTable();
    const shared = await cancelWaiting(Promise.all(times(8, (n) => put(q, `stalled/${n}`))));
    assert.deepEqual(new Set(shared), new Set(["ok"]));
    await sql.query(`BEGIN; SELECT pg_advisory_xact_lock(${schemaNamed("quorate").writeLock})`);
    assert.equal(await cancelWaiting(put(q, "stalled/queued")), "ok");
    await lockTable();
    assert.equal(await cancelWaiting(put(q, "stalled/slow")), "OUTCOME_UNKNOWN");
    assert.deepEqual(await versions("stalled/"), Array(9).fill(1));
  });

  await t.test("on version 7 nothing is shared, and after its upgrade a role needs no new grant", async () => {
    using _warnings = warningsWith("QUORATE_POSTGRES");
    await server.query(`CREATE ROLE app LOGIN; CREATE SCHEMA old; ${releasedSql(schemaNamed("old"), 6, 7)}
      ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC; REVOKE ALL ON ALL ROUTINES IN SCHEMA old FROM PUBLIC;
      GRANT USAGE ON SCHEMA old TO app; GRANT ALL ON ALL TABLES IN SCHEMA old TO app;
      GRANT ALL ON ALL SEQUENCES IN SCHEMA old TO app; GRANT ALL ON ALL ROUTINES IN SCHEMA old TO app`);
    await using q = await connect({ schema: "old" }, server.connectionString.replace("quorate@", "app@"));
    assert.deepEqual([await putMany(q, 16), seen.shared], [new Set(["ok"]), 0]);
    await server.query(migrationScript(schemaNamed("old")));
    await until(() => assert.ok(q.store.poller.version > 7));
    const responses = (seen.onResponse = t.mock.fn());
    assert.deepEqual([await putMany(q, 8), responses.mock.callCount()], [new Set(["ok"]), 1]);

    // As after a restore of an earlier version, which the client has not noticed yet.
    await server.query("DROP PROCEDURE old.write_shared");
    assert.deepEqual(await putMany(q, 16), new Set(["ok"]));
  });

  await t.test("writes are shared at any default isolation level", async () => {
    await server.configure("default_transaction_isolation", "serializable");
    const clients = [stack.use(await connect()), stack.use(await connect())];
    const responses = (seen.onResponse = t.mock.fn());
    const results = await Promise.all(clients.map((q) => putMany(q, 8)));
    assert.deepEqual([results, responses.mock.callCount()], [[new Set(["ok"]), new Set(["ok"])], 2]);
  });
});

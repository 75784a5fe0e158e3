/** What `tx.guard` accepts and refuses. `guard-waits.extended.test.ts` covers what happens while the transaction is open. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { connect } from "../../../src/backends/postgres/index.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { application, assertBlocked, LEVELS, LIMIT } from "./guard-support.ts";

describe("tx.guard", { skip: missing(POSTGRES) || missing(PGBOUNCER), concurrency: 4, timeout: 240_000 }, () => {
  let server;
  let pooler;
  before(async () => {
    server = await PostgresServer.start();
    pooler = await Pgbouncer.start(server, {
      pooled: { mode: "transaction" },
      single: { mode: "transaction", size: 1 },
    });
  });
  after(async () => {
    await pooler?.stop();
    await server?.stop();
  });

  for (const route of ["directly", "through PgBouncer"]) {
    const url = () => (route === "directly" ? server.connectionString : pooler.url("pooled"));

    test(`${route}, a forced unlock and the next holder wait for the commit, at every isolation level`, async () => {
      await using app = await application(url());
      const { q } = app;
      for (const level of LEVELS) {
        const lock = await q.lock(level).acquire();
        const next = q.lock(level).acquire();
        const tx = await app.begin(level);
        await tx.guard(lock);
        await tx.insert(level);
        await assertBlocked(q.kv.delete(lock.key, { timeoutMs: 1_000 }));
        const unlocking = q.kv.delete(lock.key, LIMIT);
        await q.kv.put("unrelated", level);
        assert.notEqual(await q.kv.get(lock.key), null);
        assert.equal(await tx.commit(), "COMMIT");
        await unlocking;
        await (await next).release();
      }
      assert.deepEqual(await app.rows(), LEVELS);
    });

    test(`${route}, a lock that was lost unnoticed is refused, even if the snapshot still has it`, async () => {
      await using app = await application(url());
      const { q } = app;
      for (const level of LEVELS) {
        const lock = await q.lock(level).acquire();
        const tx = await app.begin(level);
        await tx.insert(level);
        await q.kv.delete(lock.key);
        assert.ok(lock.held);
        await assert.rejects(tx.guard(lock), { code: "FENCED", message: new RegExp(`lock "${level}"`) });
        assert.equal(await tx.commit(), "ROLLBACK");
      }
      assert.deepEqual(await app.rows(), []);
    });

    test(`${route}, a snapshot that is older than the acquisition or a later write is accepted`, async () => {
      await using app = await application(url());
      const { q } = app;
      for (const level of LEVELS) {
        const leadership = await q.election(level).campaign("a");
        const tx = await app.begin(level);
        await tx.insert(level);
        const lock = await q.lock(level).acquire();
        await leadership.proclaim("b");
        await q.store.keepLeaseAlive(lock.session.id);
        await tx.guard(lock);
        await tx.guard(leadership);
        assert.equal(await tx.commit(), "COMMIT");
      }
    });

    test(`${route}, a connection without a transaction is refused`, async () => {
      await using app = await application(url());
      const lock = await app.q.lock("a").acquire();
      assert.throws(() => app.q.inTransaction(app.pool), { code: "INVALID_ARGUMENT", message: /pool\.connect\(\)/ });
      const refusal = { code: "FAILED_PRECONDITION", message: /not in a transaction: run BEGIN/ };
      const wrappedPool = { query: (text, values) => app.pool.query(text, values) };
      await assert.rejects(app.q.inTransaction(wrappedPool).guard(lock), refusal);
      const tx = await app.begin();
      await tx.guard(lock);
      await tx.client.query("COMMIT");
      await assert.rejects(tx.guard(lock), refusal);
    });
  }

  test("a guard needs no second connection, so it works when transactions fill the pooler", async () => {
    await using app = await application(pooler.url("single"));
    const lock = await app.q.lock("a", { ttlMs: 600_000 }).acquire();
    for (const level of LEVELS) {
      const tx = await app.begin(level);
      await tx.guard(lock);
      assert.equal(await tx.commit(), "COMMIT");
    }
  });

  test("every kind of hold is guarded, alone or together", async () => {
    await using app = await application(server.connectionString);
    const { q } = app;
    const multi = await q.multiLock(["x", "y"]).acquire();
    const holds = [
      await q.readWriteLock("r").read.acquire(),
      await q.readWriteLock("w").write.acquire(),
      await q.semaphore("s", { permits: 2 }).acquire(),
      await q.election("e").campaign("me"),
      await q.lock("o'brien é \\ :").acquire(),
    ];
    const tx = await app.begin();
    await Promise.all([tx.guard(multi), tx.guard(...holds)]);
    const all = [...holds, ...multi.locks.values()];
    const deletion = ({ key }) => q.store.deleteRange({ key, rangeEnd: "", prevKv: false }, { timeoutMs: 2_000 });
    await Promise.all(all.map((hold) => assertBlocked(deletion(hold))));
    await tx.commit();

    await multi.locks.get("y").release();
    const late = await app.begin();
    await assert.rejects(late.guard(holds[0], multi), { code: "FENCED", message: /^lock "y" is no longer held/ });
    assert.equal(await late.commit(), "ROLLBACK");
  });

  test("a lease that has expired on the server is refused before its keys are deleted", async () => {
    await using app = await application(server.connectionString);
    const lock = await app.q.lock("a", { ttlMs: 600_000 }).acquire();
    const first = await app.begin();
    await first.guard(lock);
    await app.pool.query(`UPDATE "${app.schema}".lease SET expires = now()`);
    await assert.rejects((await app.begin()).guard(lock), { code: "FENCED" });
  });

  test("a guard waits for a deletion in flight, and then keeps no lock that the store needs", async () => {
    await using app = await application(server.connectionString);
    const [kept, lost] = [await app.q.lock("kept").acquire(), await app.q.lock("lost", { ttlMs: 600_000 }).acquire()];
    const writer = await app.begin();
    await writer.client.query(`SELECT "${app.schema}".delete_lease($1)`, [lost.session.id]);
    const tx = await app.begin();
    const refused = assert.rejects(tx.guard(lost), { code: "FENCED" });
    await app.waitsForLock(tx);
    await writer.commit();
    await refused;

    const open = await app.begin();
    await open.guard(kept);
    const locks = "SELECT locktype FROM pg_locks WHERE pid = $1 AND locktype <> 'virtualxid'";
    assert.deepEqual((await app.pool.query(locks, [open.client.processID])).rows, [{ locktype: "advisory" }]);
  });

  test("guards do not make serializable transactions conflict with renewals", async () => {
    const options = encodeURIComponent("-c default_transaction_isolation=serializable");
    await using app = await application(`${server.connectionString}?options=${options}`);
    const lock = await app.q.lock("a").acquire();
    // A conflict with the renewal would put `tx` in the middle of a chain of read/write dependencies.
    const [reader, tx] = [await app.begin("SERIALIZABLE"), await app.begin("SERIALIZABLE")];
    await reader.client.query(`SELECT * FROM ${app.table}`);
    await tx.guard(lock);
    await tx.insert("a");
    await app.q.store.keepLeaseAlive(lock.session.id);
    assert.equal(await tx.commit(), "COMMIT");
  });

  test("rolling back to an earlier savepoint ends the guard", async () => {
    await using app = await application(server.connectionString);
    const [outer, inner] = [await app.q.lock("outer").acquire(), await app.q.lock("inner").acquire()];
    const tx = await app.begin();
    await tx.guard(outer);
    await tx.client.query("SAVEPOINT s");
    await tx.guard(outer, inner);
    await tx.client.query("ROLLBACK TO s");
    await inner.release(LIMIT);
    await assertBlocked(app.q.kv.delete(outer.key, { timeoutMs: 1_000 }));
  });

  test("a client may return plain rows or nothing, and may wrap errors", async () => {
    await using app = await application(server.connectionString);
    const lock = await app.q.lock("a").acquire();
    const { client } = await app.begin();
    await app.q.inTransaction({ query: async (...args) => (await client.query(...args)).rows }).guard(lock);
    await app.q
      .inTransaction({
        query: async (...args) => {
          await client.query(...args);
        },
      })
      .guard(lock);
    assert.equal((await client.query("COMMIT")).command, "COMMIT");
    const query = (...args) => client.query(...args).catch((cause) => Promise.reject(new Error("failed", { cause })));
    await assert.rejects(app.q.inTransaction({ query }).guard(lock), { message: /not in a transaction/ });
  });

  test("an invalid argument is explained, and also keeps the transaction from committing", async () => {
    await using app = await application(server.connectionString);
    await using other = await application(server.connectionString);
    assert.throws(() => app.q.inTransaction(undefined), { code: "INVALID_ARGUMENT", message: /no method query/ });
    const acquiring = app.q.lock("b").acquire();
    for (const [held, message] of [
      [[], /empty guard/],
      [[null], /cannot guard null: pass a lock/],
      [[app.q.lock("a")], /cannot guard .*acquire\(\)/],
      [[acquiring], /await it/],
      [[await other.q.lock("a").acquire()], /lock "a" is from another store or schema/],
    ]) {
      const tx = await app.begin();
      await assert.rejects(tx.guard(...held), { code: "INVALID_ARGUMENT", message });
      assert.equal(await tx.commit(), "ROLLBACK");
    }
    await acquiring;
  });

  test("another database is refused, whether it lacks the schema, has its own, or has a copy", async () => {
    await using app = await application(server.connectionString);
    await app.pool.query("CREATE DATABASE other");
    const url = server.connectionString.replace(/postgres$/, "other");
    await using other = await application(url);
    const lock = await app.q.lock("a").acquire();
    const assertRefused = async () => {
      const { client } = await other.begin();
      const refusal = { code: "FAILED_PRECONDITION", message: /connect both to the same database/ };
      await assert.rejects(app.q.inTransaction(client).guard(lock), refusal);
      assert.equal((await client.query("COMMIT")).command, "ROLLBACK");
    };
    await assertRefused();
    await (await connect(url, { schema: app.schema, connectTimeoutMs: 60_000 })).close();
    await assertRefused();
    const { clusterId } = (await app.q.store.put({ key: "a", value: "", lease: 0n })).header;
    await other.pool.query(`UPDATE "${app.schema}".server_start SET cluster_id = $1`, [clusterId]);
    await assertRefused();
  });

  test("a standby is refused", async (t) => {
    await using app = await application(server.connectionString);
    const lock = await app.q.lock("a").acquire();
    const standby = await server.startStandby("replica");
    t.after(() => standby.stop());
    const client = new pg.Client(standby.connectionString);
    await client.connect();
    await client.query("BEGIN");
    const refusal = await app.q
      .inTransaction(client)
      .guard(lock)
      .catch((error) => error);
    await client.end();
    assert.equal(refusal?.code, "FAILED_PRECONDITION");
    assert.match(refusal.message, /run the transaction on the primary/);
  });

  test("the transaction's role needs only USAGE on the schema", async () => {
    await using app = await application(server.connectionString);
    await app.pool.query("CREATE ROLE tenant");
    const lock = await app.q.lock("a").acquire();
    const guardAsTenant = async () => {
      const tx = await app.begin();
      await tx.client.query("SET LOCAL ROLE tenant");
      await tx.guard(lock);
    };
    await assert.rejects(guardAsTenant(), { code: "PERMISSION_DENIED", message: /grant it USAGE/ });
    await app.pool.query(`GRANT USAGE ON SCHEMA "${app.schema}" TO tenant`);
    await guardAsTenant();
  });
});

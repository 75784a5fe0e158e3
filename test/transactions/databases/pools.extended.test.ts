/** Tests that participants work with an application's own `pg` and `mysql2` pools, and leave those pools usable. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Pool as MysqlPool } from "mysql2/promise";
import type { Pool as PgPool } from "pg";
import { QuorateError } from "../../../src/errors.ts";
import { mariadb, mysql } from "../../../src/transactions/databases/mariadb/mariadb.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { eventually } from "../../support/eventually.ts";
import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const CALL = { timeoutMs: 30_000 };
let nameCount = 0;
const nextName = (): string => `quorate-pools-${++nameCount}`;

const hasCode = (code: string, text: RegExp) => (error: unknown) => {
  assert.ok(error instanceof QuorateError, String(error));
  assert.equal(error.code, code, error.message);
  assert.match(error.message, text);
  return true;
};

describe("PostgreSQL", { skip: missing(POSTGRES), timeout: 300_000 }, () => {
  let server: PostgresServer;
  let pool: PgPool;

  before(async () => {
    server = await PostgresServer.start();
    pool = server.pool({ max: 4 });
    await pool.query("CREATE TABLE t (id INT PRIMARY KEY, v INT)");
    await pool.query(
      `CREATE FUNCTION put(k INT) RETURNS INT LANGUAGE sql AS 'INSERT INTO t VALUES (k, 1) RETURNING 1'`,
    );
  });
  after(async () => {
    await pool?.end();
    await server?.stop();
  });

  test("connections return to the pool in a clean state after a commit, a failure or a rollback", async () => {
    const participant = postgres("t", pool);
    const committed = await participant.begin("a-1", CALL);
    await committed.handle.query("INSERT INTO t VALUES ($1, $2)", [1, 1]);
    assert.equal(await committed.prepare(CALL), "yes");
    await participant.commit("a-1", CALL);
    const failed = await participant.begin("a-2", CALL);
    await assert.rejects(failed.handle.query("SELECT nothing"), /nothing/);
    await assert.rejects(failed.prepare(CALL), hasCode("DATABASE_REFUSED", /nothing/));
    const rolledBack = await participant.begin("a-3", CALL);
    await rolledBack.handle.query("INSERT INTO t VALUES (3, 3)");
    await rolledBack.rollback(CALL);
    await participant.close();
    await eventually("all connections are back in the pool", () => assert.equal(pool.idleCount, pool.totalCount), {
      withinMs: 5_000,
    });
    const states = await Promise.all(
      Array.from({ length: 4 }, async () => {
        const client = await pool.connect();
        const { rows } = await client.query<{ limit: string; xid: string | null }>(
          `SELECT current_setting('statement_timeout') AS limit, pg_current_xact_id_if_assigned()::text AS xid`,
        );
        return { client, state: rows[0] };
      }),
    );
    for (const { client } of states) client.release();
    assert.deepEqual(
      states.map(({ state }) => state),
      states.map(() => ({ limit: "0", xid: null })),
    );
    const { rows } = await pool.query("SELECT id FROM t");
    assert.deepEqual(rows, [{ id: 1 }]);
  });

  test("a branch can roll back to a savepoint after a failed statement", async () => {
    const participant = postgres("t", pool);
    const branch = await participant.begin(nextName(), CALL);
    await branch.handle.query("INSERT INTO t VALUES (4, 4)");
    await branch.handle.query("SAVEPOINT here");
    await assert.rejects(branch.handle.query("INSERT INTO t VALUES (4, 5)"), { code: "23505" });
    await branch.handle.query("ROLLBACK TO SAVEPOINT here");
    await branch.commitAlone(CALL);
    assert.equal((await pool.query("SELECT v FROM t WHERE id = 4")).rows[0].v, 4);
  });

  test("a SELECT with side effects is not treated as read-only", async () => {
    const participant = postgres("t", pool);
    const transaction = nextName();
    const branch = await participant.begin(transaction, CALL);
    await branch.handle.query("SELECT put(5)");
    assert.equal(await branch.prepare(CALL), "yes");
    await participant.abort(transaction, CALL);
  });

  test("statements that begin or end a transaction are rejected", async () => {
    const branch = await postgres("t", pool).begin(nextName(), CALL);
    for (const text of ["COMMIT", " begin", "END;", "rollback work", "PREPARE TRANSACTION 'x'", "start transaction"]) {
      await assert.rejects(branch.handle.query(text), hasCode("INVALID_ARGUMENT", /would begin or end/), text);
    }
    await branch.rollback(CALL);
  });

  test("inDoubt() ignores transactions that other applications or participants prepared", async () => {
    const client = await pool.connect();
    for (const [index, gid] of ["mine", "quorate:t-1:others", "quorate:t-1:t:more"].entries()) {
      await client.query("BEGIN");
      await client.query(`INSERT INTO t VALUES (${100 + index}, 1)`);
      await client.query(`PREPARE TRANSACTION '${gid}'`);
    }
    assert.deepEqual(await postgres("t", pool).inDoubt(CALL), []);
    for (const gid of ["mine", "quorate:t-1:others", "quorate:t-1:t:more"])
      await client.query(`ROLLBACK PREPARED '${gid}'`);
    client.release();
  });

  test("begin() fails and names the setting if max_prepared_transactions is 0", async () => {
    const disabledServer = await PostgresServer.start({ preparedTransactions: 0 });
    const disabledPool = disabledServer.pool({ max: 1 });
    try {
      const beginning = postgres("t", disabledPool).begin(nextName(), CALL);
      await assert.rejects(beginning, hasCode("DATABASE_SETTINGS", /max_prepared_transactions is 0/));
    } finally {
      await disabledPool.end();
      await disabledServer.stop();
    }
  });

  test("prepare() fails and names the setting when max_prepared_transactions is reached", async () => {
    const small = await PostgresServer.start({ preparedTransactions: 1 });
    const own = small.pool({ max: 3 });
    try {
      await own.query("CREATE TABLE t (id INT PRIMARY KEY)");
      const participant = postgres("t", own);
      const [one, two] = [await participant.begin("a-1", CALL), await participant.begin("a-2", CALL)];
      await one.handle.query("INSERT INTO t VALUES (1)");
      await two.handle.query("INSERT INTO t VALUES (2)");
      assert.equal(await one.prepare(CALL), "yes");
      await assert.rejects(two.prepare(CALL), hasCode("DATABASE_SETTINGS", /raise max_prepared_transactions/));
      await participant.commit("a-1", CALL);
    } finally {
      await own.end();
      await small.stop();
    }
  });

  test("committing a transaction that another user prepared fails with PERMISSION_DENIED", async () => {
    await pool.query("CREATE ROLE guest LOGIN");
    const other = server.pool({
      user: "guest",
      connectionString: `postgres://guest@127.0.0.1:${server.port}/postgres`,
    });
    const participant = postgres("t", pool);
    const branch = await participant.begin("a-9", CALL);
    await branch.handle.query("INSERT INTO t VALUES (9, 9)");
    await branch.prepare(CALL);
    await assert.rejects(postgres("t", other).commit("a-9", CALL), hasCode("PERMISSION_DENIED", /only the user/));
    await participant.abort("a-9", CALL);
    await other.end();
  });
});

for (const kind of [MARIADB, MYSQL]) {
  describe(kind.name, { skip: missing(kind), timeout: 300_000 }, () => {
    let server: MariadbServer;
    let pool: MysqlPool;

    before(async () => {
      server = await MariadbServer.start({ kind });
      pool = server.pool({ connectionLimit: 3 });
      await pool.query("CREATE TABLE t (id INT PRIMARY KEY, v INT)");
      await pool.query(
        "CREATE FUNCTION put(k INT) RETURNS INT DETERMINISTIC MODIFIES SQL DATA BEGIN INSERT INTO t VALUES (k, 1); RETURN 1; END",
      );
    });
    after(async () => {
      await pool?.end();
      await server?.stop();
    });

    test("connections return to the pool in a clean state after a commit, a failure or a rollback", async () => {
      const participant = mysql("t", pool);
      const committed = await participant.begin("a-1", CALL);
      assert.equal((await committed.handle.query("INSERT INTO t VALUES (?, ?)", [1, 1])).affectedRows, 1);
      assert.equal(await committed.prepare(CALL), "yes");
      await participant.commit("a-1", CALL);
      const failed = await participant.begin("a-2", CALL);
      await assert.rejects(failed.handle.query("SELECT nothing"), /nothing/);
      await failed.rollback(CALL);
      const rolledBack = await participant.begin("a-3", CALL);
      await rolledBack.handle.query("INSERT INTO t VALUES (3, 3)");
      await rolledBack.rollback(CALL);
      await participant.close();
      const connections = await Promise.all(Array.from({ length: 3 }, () => pool.getConnection()));
      for (const connection of connections) {
        const [rows] = await connection.query(
          "SELECT @@innodb_lock_wait_timeout AS lockWait, " +
            "(SELECT count(*) FROM information_schema.innodb_trx WHERE trx_mysql_thread_id = connection_id()) AS busy",
        );
        assert.deepEqual(rows, [{ lockWait: 50, busy: 0 }]);
        const [idle] = await connection.query("SHOW SESSION VARIABLES LIKE 'idle_transaction_timeout'");
        assert.deepEqual(idle, kind === MARIADB ? [{ Variable_name: "idle_transaction_timeout", Value: "0" }] : []);
        connection.release();
      }
      const [rows] = await pool.query("SELECT id FROM t");
      assert.deepEqual(rows, [{ id: 1 }]);
    });

    test("a failed statement does not prevent the branch's other statements from committing", async () => {
      const branch = await mariadb("t", pool).begin(nextName(), CALL);
      await branch.handle.query("INSERT INTO t VALUES (4, 4)");
      await assert.rejects(branch.handle.query("INSERT INTO t VALUES (4, 5)"), { code: "ER_DUP_ENTRY" });
      await branch.commitAlone(CALL);
      const [rows] = await pool.query("SELECT v FROM t WHERE id = 4");
      assert.deepEqual(rows, [{ v: 4 }]);
    });

    test("a SELECT with side effects is not treated as read-only", async () => {
      const participant = mariadb("t", pool);
      const transaction = nextName();
      const branch = await participant.begin(transaction, CALL);
      await branch.handle.query("SELECT put(5)");
      assert.equal(await branch.prepare(CALL), "yes");
      await participant.abort(transaction, CALL);
    });

    test("another participant instance can commit a prepared branch that changed no rows", async () => {
      const [one, two] = [mariadb("t", pool), mariadb("t", pool)];
      const transaction = nextName();
      const branch = await one.begin(transaction, CALL);
      await branch.handle.query("UPDATE t SET v = 1 WHERE id = 77");
      assert.equal(await branch.prepare(CALL), "yes");
      await two.commit(transaction, CALL);
      assert.deepEqual(await two.inDoubt(CALL), []);
    });

    test("the server rejects statements that would end the transaction, and the branch can still commit", async () => {
      const branch = await mariadb("t", pool).begin(nextName(), CALL);
      await branch.handle.query("INSERT INTO t VALUES (6, 6)");
      for (const text of ["COMMIT", "BEGIN", "CREATE TABLE u (id INT)"]) {
        await assert.rejects(branch.handle.query(text), { code: "ER_XAER_RMFAIL" }, text);
      }
      await branch.commitAlone(CALL);
      const [rows] = await pool.query("SELECT v FROM t WHERE id = 6");
      assert.deepEqual(rows, [{ v: 6 }]);
    });

    test("inDoubt() ignores XA transactions that other applications prepared", async () => {
      const connection = await pool.getConnection();
      await connection.query("XA START 'a','t#1'");
      await connection.query("INSERT INTO t VALUES (7, 7)");
      await connection.query("XA END 'a','t#1'");
      await connection.query("XA PREPARE 'a','t#1'");
      assert.deepEqual(await mariadb("t", pool).inDoubt(CALL), []);
      await connection.query("XA ROLLBACK 'a','t#1'");
      connection.release();
    });

    test("the privileges listed in the guide are sufficient, and begin() reports a missing one", async () => {
      await pool.query("CREATE USER guest");
      await pool.query("GRANT SELECT, INSERT ON bank.* TO guest");
      const pools = [1, 2].map(() => server.pool({ user: "guest", connectionLimit: 2 }));
      const [one, two] = pools.map((own) => mariadb("t", own));
      assert.ok(one !== undefined && two !== undefined);
      if (kind === MYSQL) {
        await assert.rejects(one.begin(nextName(), CALL), hasCode("PERMISSION_DENIED", /grant XA_RECOVER_ADMIN/));
        await pool.query("GRANT XA_RECOVER_ADMIN ON *.* TO guest");
      }
      const transaction = nextName();
      const branch = await one.begin(transaction, CALL);
      await branch.handle.query("INSERT INTO t VALUES (8, 8)");
      assert.equal(await branch.prepare(CALL), "yes");
      assert.deepEqual(await two.inDoubt(CALL), [transaction]);
      await two.commit(transaction, CALL);
      assert.deepEqual((await pool.query("SELECT v FROM t WHERE id = 8"))[0], [{ v: 8 }]);
      await Promise.all([one.close(), two.close()]);
      for (const own of pools) await own.end();
    });

    test("begin() fails and names the setting if prepared transactions are not durable", async () => {
      const nonDurableServer = await MariadbServer.start({ kind, flags: ["--innodb-flush-log-at-trx-commit=2"] });
      const own = nonDurableServer.pool({ connectionLimit: 1 });
      try {
        const beginning = mariadb("t", own).begin(nextName(), CALL);
        await assert.rejects(beginning, hasCode("DATABASE_SETTINGS", /innodb_flush_log_at_trx_commit is 2/));
      } finally {
        await own.end();
        await nonDurableServer.stop();
      }
    });
  });
}

test("an unreachable database fails with UNAVAILABLE", async () => {
  const unreachable = [
    postgres("t", { connectionString: "postgres://x@127.0.0.1:1/x" }),
    mariadb("t", { host: "127.0.0.1", port: 1, user: "x" }),
  ];
  for (const participant of unreachable) {
    await assert.rejects(participant.inDoubt(CALL), hasCode("UNAVAILABLE", /is unreachable/));
    await participant.close();
  }
});

/** Checks Quorate's assumptions about MariaDB and MySQL on real servers. */
import assert from "node:assert/strict";
import { after, before, beforeEach, describe, test } from "node:test";
import type { Pool, PoolConnection, PoolOptions, ResultSetHeader, RowDataPacket } from "mysql2/promise";
import { type MariadbParticipant, mariadb, type SqlBarrier, sqlBarrier } from "../../../src/index.ts";
import { checkVersion } from "../../../src/transactions/databases/mariadb/variables.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { missing } from "../../support/programs.ts";
import { assertTimesOut, outcomeOf, q, run } from "./outcomes.ts";

const INSERT = "insert into t values (1)";
const CALL = { timeoutMs: 60_000 };
const WITHIN = { withinMs: 30_000 };
const ROW_FORMATS: readonly PoolOptions[] = [
  { rowsAsArray: true },
  { nestTables: true },
  { nestTables: "_" },
  { typeCast: false },
  { typeCast: (field) => field.buffer() },
  { charset: "latin1", supportBigNumbers: true, bigNumberStrings: true, namedPlaceholders: true },
];

function barrierOn(pool: Pool): SqlBarrier<PoolConnection> {
  return sqlBarrier<PoolConnection>({
    dialect: "mariadb",
    transaction: async (work) => {
      const connection = await pool.getConnection();
      try {
        await connection.beginTransaction();
        const result = await work(connection);
        await connection.commit();
        return result;
      } finally {
        connection.destroy();
      }
    },
    query: async (tx, text, values) => {
      const [result] = await tx.query<RowDataPacket[] | ResultSetHeader>(text, [...values]);
      return Array.isArray(result) ? { rows: result, affected: 0 } : { rows: [], affected: result.affectedRows };
    },
  });
}

for (const kind of [MARIADB, MYSQL]) {
  describe(kind.name, { skip: missing(kind), timeout: 600_000 }, () => {
    let server: MariadbServer;
    let pool: Pool;
    let db: MariadbParticipant;
    const count = async (from = "t"): Promise<number> =>
      (await pool.query<RowDataPacket[]>(`select 1 from ${from}`))[0].length;

    before(async () => {
      // GTIDs are disabled, because with them MySQL itself refuses most of the writes below that mix transactional and
      // non-transactional tables.
      const flags = kind === MYSQL ? ["--gtid-mode=OFF", "--enforce-gtid-consistency=OFF"] : [];
      server = await MariadbServer.start({ kind, flags });
      pool = server.pool({ multipleStatements: true });
      db = mariadb("db", pool);
      await pool.query(`create table t (id int); create table m (id int) engine=MyISAM; create view v as select * from m;
        create table u (id int primary key, n int); insert into u values (1, 0), (2, 0);
        create table logged (id int); create trigger log after insert on logged for each row insert into m values (1);
        create function note() returns int deterministic begin insert into m values (1); return 1; end;
        create procedure bump(k int) begin insert into m values (1); update u set n = n + 1 where id = k; end;
        create procedure slow() begin insert into m values (1); do sleep(100); end;
        create procedure harmless() ${INSERT}; create database elsewhere; create table elsewhere.t (id int) engine=MEMORY;
        ${barrierOn(pool).createTable}`);
    });
    beforeEach(() => pool.query("delete from t; delete from m"));
    after(async () => {
      await db?.close();
      await pool?.end();
      await server?.stop();
    });

    test("recovery and the SQL barrier work regardless of the pool's row format options", async (t) => {
      for (const [at, format] of ROW_FORMATS.entries()) {
        const own = server.pool(format);
        t.after(() => own.end());
        const [one, two] = [mariadb("db", own), mariadb("db", own)];
        const branch = await one.begin(`format-${at}`, CALL);
        await branch.handle.query(INSERT);
        await assert.rejects(branch.handle.query("insert into m values (1)"), { code: "DATABASE_SETTINGS" });
        assert.equal(await branch.prepare(CALL), "yes");
        await one.close();
        assert.deepEqual(await two.inDoubt(CALL), [`format-${at}`]);
        await two.commit(`format-${at}`, CALL);
        assert.equal(await count(), at + 1);
        for (const did of ["done", "duplicate"]) {
          assert.deepEqual(await barrierOn(own).once(`${at}/try`, () => "é😀"), { did, result: "é😀" });
        }
      }
    });

    test("a result can also be read as the driver's [rows, fields] pair, as Drizzle does", async () => {
      await q.transaction(async (tx) => {
        const [written, read] = [await tx.on(db).query(INSERT), await tx.on(db).query("select id from t")];
        const [rows, fields] = read as unknown as [unknown, { name: string }[]];
        assert.deepEqual([rows, fields[0]?.name], [[{ id: 1 }], "id"]);
        assert.equal((written as unknown as [ResultSetHeader])[0].affectedRows, 1);
        assert.deepEqual(read, { rows: [{ id: 1 }], affectedRows: 0, insertId: 0 });
      });
    });

    test("a mysql2 pool with the callback API can commit a transaction", async () => {
      assert.equal(await run(mariadb("db", pool.pool), [INSERT]), "committed");
      assert.equal(await count(), 1);
    });

    test("a branch can be prepared, and then committed by another participant instance, on a pool with autocommit disabled", async (t) => {
      const own = server.pool();
      t.after(() => own.end());
      own.pool.on("connection", (connection) => connection.query("set autocommit = 0"));
      const one = mariadb("db", own, { isolation: "serializable" });
      const branch = await one.begin("manual", CALL);
      await branch.handle.query(INSERT);
      await branch.prepare(CALL);
      await mariadb("db", own).commit("manual", CALL);
      await one.close();
      assert.equal(await run(mariadb("db", own), [INSERT]), "committed");
      assert.equal(await count(), 2);
      assert.deepEqual((await own.query("select @@autocommit a"))[0], [{ a: 0 }]);
    });

    test("a write to a non-transactional table is refused before it runs, but reading that table is allowed", async () => {
      assert.equal(
        await run(db, ["insert into t select * from m", "update m join t using (id) set t.id = 2"]),
        "committed",
      );
      await pool.query(`create table recent (id int) engine=${kind === MARIADB ? "Aria" : "MEMORY"}`);
      for (const sql of [
        "insert into m values (1)",
        "# note\n/* x */ REPLACE LOW_PRIORITY `bank` . `m` VALUES (1)",
        "select ';'; /*!50000 insert ignore m values (1) */",
        "update m as x set id = 2",
        "delete quick from m",
        "insert into elsewhere.t values (1)",
        "insert into recent values (1)",
      ]) {
        assert.equal(await run(db, [sql]), "TRANSACTION_ABORTED/DATABASE_SETTINGS", sql);
      }
      assert.equal(await count("m"), 0);
      await pool.query("alter table recent engine=InnoDB");
      assert.equal(await run(db, ["insert into recent values (1)"]), "committed");
    });

    for (const end of ["throw", "veto"] as const) {
      test(`an indirect write to a non-transactional table is reported as PARTIALLY_COMMITTED when the transaction aborts: ${end}`, async () => {
        for (const sql of ["insert into logged values (1)", "insert into v values (1)", "select note()"]) {
          assert.equal(await run(db, [INSERT, sql], end), "PARTIALLY_COMMITTED/-", sql);
        }
        for (const sql of ["call harmless()", "select * from v", `create temporary table ${end}_rows (id int)`]) {
          assert.match(
            await run(db, [INSERT, sql], sql.includes("temporary") ? "throw" : end),
            /^TRANSACTION_ABORTED/,
            sql,
          );
        }
        assert.deepEqual([await count(), await count("m")], [0, 3]);
      });
    }

    test("cancelling a stored procedure that has written to a non-transactional table fails the transaction with PARTIALLY_COMMITTED", async () => {
      const cancel = new AbortController();
      const outcome = outcomeOf(q.transaction((tx) => tx.on(db).query("call slow()"), { signal: cancel.signal }));
      await eventually(
        "the procedure has written to the non-transactional table",
        async () => assert.equal(await count("m"), 1),
        WITHIN,
      );
      cancel.abort();
      assert.equal(await outcome, "PARTIALLY_COMMITTED/ABORTED");
    });

    test("a branch reports irreversibleChanges if its stored procedure writes to a non-transactional table and then deadlocks", async () => {
      const branches = [await db.begin("noted-1", CALL), await db.begin("noted-2", CALL)];
      await Promise.all(
        branches.map(({ handle }, at) => handle.query("update u set n = n + 1 where id = ?", [1 + at])),
      );
      const crossed = await Promise.allSettled(
        branches.map(({ handle }, at) => handle.query("call bump(?)", [2 - at])),
      );
      for (const branch of branches) await branch.rollback(CALL);
      assert.ok(crossed.some(({ status }) => status === "rejected"));
      for (const { irreversibleChanges } of branches) assert.match(String(irreversibleChanges), /non-transactional/);
    });

    test("COMMIT, statements that commit implicitly and XA END are refused inside a branch", async () => {
      for (const sql of ["/* x */ commit", "do 1; commit", "/*! commit */", "truncate m", "lock tables t write"]) {
        assert.equal(await run(db, [INSERT, sql]), "TRANSACTION_ABORTED/ER_XAER_RMFAIL", sql);
      }
      assert.equal(await run(db, [INSERT, "do 1; xa end 'x'"]), "TRANSACTION_ABORTED/INVALID_ARGUMENT");
      assert.equal(await count(), 0);
    });

    test("statements after a caught deadlock or a failed SET TRANSACTION do not commit", async () => {
      const branches = [await db.begin("dead-1", CALL), await db.begin("dead-2", CALL)];
      const update = "update u set n = n + 1 where id = ?";
      await Promise.all(branches.map(({ handle }, at) => handle.query(update, [1 + at])));
      const crossed = await Promise.allSettled(branches.map(({ handle }, at) => handle.query(update, [2 - at])));
      assert.ok(crossed.some(({ status }) => status === "rejected"));
      const third = await db.begin("dead-3", CALL);
      await assert.rejects(third.handle.query("set transaction isolation level snapshot"), {
        code: "DATABASE_REFUSED",
      });
      for (const branch of [...branches, third]) {
        await branch.handle.query(INSERT).catch(() => undefined);
        await branch.rollback(CALL);
      }
      assert.equal(await count(), 0);
    });

    test("the isolation level can be set on the participant, in tx.on() or by the first statement, and does not leak into the next transaction", async () => {
      const seesNewRow = (
        database: MariadbParticipant,
        first: string,
        isolation?: "read committed",
      ): Promise<boolean> =>
        q.transaction(async (tx) => {
          const handle = tx.on(database, { isolation });
          await handle.query(first);
          const { rows } = await handle.query("select * from t");
          await pool.query(INSERT);
          return (await handle.query("select * from t")).rows.length > rows.length;
        });
      await using single = mariadb("db", { ...server.address, connectionLimit: 1 });
      assert.equal(await seesNewRow(mariadb("db", pool, { isolation: "read committed" }), "do 1"), true);
      assert.equal(await seesNewRow(single, "set transaction read only", "read committed"), true);
      assert.equal(await seesNewRow(single, "set transaction isolation level read committed"), true);
      assert.equal(await seesNewRow(single, "do 1"), false);
    });

    for (const [resource, held, sql, last] of [
      ["a row lock", "begin; select * from u for update", "delete from u", "delete from u"],
      ["a metadata lock", "lock tables u write", "delete from u", "delete from u"],
      ["a named lock", "do get_lock('a', 100)", "select get_lock('a', 1000)", "get_lock"],
      ["a connection", "do 1", "do 2", "root"],
      ["XA END", "do 1", "do 2", "XA END"],
    ] as const) {
      test(`if the connection freezes during a wait for ${resource}, the transaction times out and the server stops waiting too`, async (t) => {
        const holder = await pool.getConnection();
        t.after(() => holder.destroy());
        await holder.query(held);
        using proxy = await FaultProxy.start(server.port);
        proxy.freezeAfter(last);
        const behind = mariadb("frozen", { ...server.address, port: proxy.port });
        t.after(() => behind.close().catch(() => undefined));
        await assertTimesOut(behind, [sql]);
        const waiting = `information_schema.processlist where info = ${pool.escape(sql)}`;
        await eventually(
          "the server is no longer running the blocked statement",
          async () => assert.equal(await count(waiting), 0),
          WITHIN,
        );
      });
    }

    test("a transaction times out while waiting for a pooled connection, and keeps a session's shorter lock_wait_timeout", async (t) => {
      const small = server.pool({ connectionLimit: 1 });
      t.after(() => small.end());
      const taken = await small.getConnection();
      await taken.query("set lock_wait_timeout = 1");
      await assertTimesOut(mariadb("small", small), [INSERT]);
      taken.release();
      const { rows } = await q.transaction((tx) =>
        tx.on(mariadb("small", small)).query("select @@lock_wait_timeout s"),
      );
      assert.deepEqual(rows, [{ s: 1 }]);
    });

    test("a value that the driver cannot escape in the session's SQL mode is refused", async (t) => {
      const own = server.pool();
      t.after(() => own.end());
      own.pool.on("connection", (connection) => connection.query("set sql_mode = 'NO_BACKSLASH_ESCAPES'"));
      await q.transaction(async (tx) => {
        const handle = tx.on(mariadb("db", own));
        await assert.rejects(handle.query("select ? v", ["O'Brien"]), { code: "DATABASE_SETTINGS" });
        assert.deepEqual((await handle.query("select ? v", ["Ada"])).rows, [{ v: "Ada" }]);
      });
    });

    test("a barrier distinguishes similar keys, and rejects with PARTIALLY_COMMITTED if its callback ends the SQL transaction itself", async () => {
      const barrier = barrierOn(pool);
      for (const key of ["甲", "乙", "a", "a "]) assert.equal((await barrier.once(`${key}/try`, () => 1)).did, "done");
      const partial = { code: "PARTIALLY_COMMITTED" };
      await assert.rejects(
        barrier.once("b/try", async (tx) => {
          await tx.query("rollback");
        }),
        partial,
      );
      await assert.rejects(
        barrier.once("c/try", (tx) => tx.query("truncate m; select nothing")),
        /nothing/,
      );
      await assert.rejects(
        barrier.once("c/try", () => 1),
        partial,
      );
    });
  });
}

test("server versions are compared numerically, and versions that are too old are rejected", () => {
  const check = (version: string): void => checkVersion("db", new Map([["version", version]]));
  for (const version of ["10.5.2-MariaDB", "10.11.19-MariaDB-0+deb12u1", "8.0.29-21", "8.4.0", "9.6.0"]) check(version);
  for (const version of ["10.4.34-MariaDB-log", "10.5.1-MariaDB", "5.7.44-log", "8.0.4"]) {
    assert.throws(() => check(version), { code: "DATABASE_SETTINGS", message: /too old/ });
  }
});

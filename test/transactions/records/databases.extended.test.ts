/** Tests the storage of three-phase commit records on real SQL servers, including servers with unusual settings. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { after, before, beforeEach, describe, test } from "node:test";
import { promisify } from "node:util";
import { QuorateError, start } from "../../../src/index.ts";
import { mariadb } from "../../../src/transactions/databases/mariadb/mariadb.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { threePhaseName } from "../../../src/transactions/names.ts";
import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { temporaryDirectory } from "../../upgrades/releases.ts";
import type { AnyParticipant } from "../participants/participant-at.ts";
import { CALL, recordContract, recordsOf } from "./contract.ts";

interface Database {
  /** Creates a participant whose pool has one connection. The user `limited` has no CREATE privilege. */
  open(name?: string, user?: string): AnyParticipant & AsyncDisposable;
  admin(sql: string): Promise<void>;
  url(): string;
  crash(): Promise<void>;
}

async function assertStores(participant: AnyParticipant, record = "x"): Promise<void> {
  const records = recordsOf(participant);
  await records.ready(CALL);
  const written = await Promise.all(["a", "b", "c"].map((name) => records.replace(name, null, record, CALL)));
  assert.deepEqual(written, [true, true, true]);
  assert.equal(await records.read("c", CALL), record);
}

/**
 * Asserts that three-phase operations fail with an error that names the participant and `reason`. `list()` must still
 * succeed, because recovery calls it even in applications that use only two-phase commit.
 */
async function assertRejected(participant: AnyParticipant, reason: string): Promise<void> {
  const records = recordsOf(participant);
  const expected = { code: "DATABASE_SETTINGS", message: new RegExp(`^orders cannot .*${reason}`) };
  assert.equal((await records.list(CALL)).size, 0);
  await assert.rejects(records.ready(CALL), expected);
  await assert.rejects(records.read("t", CALL), expected);
  await assert.rejects(records.replace("t", null, "x", CALL), expected);
}

function sqlContract(database: Database, makeVolatile: string): void {
  beforeEach(() => database.admin("DROP TABLE IF EXISTS quorate_3pc"));
  recordContract(database);

  test("only ready() creates the records table, and it recreates the table if it was dropped", async () => {
    await using orders = database.open();
    const records = recordsOf(orders);
    assert.equal((await records.list(CALL)).size, 0);
    assert.equal(await records.read("t", CALL), null);
    await assert.rejects(records.replace("t", null, "x", CALL), /there is no table/);
    await assert.rejects(database.admin("SELECT 1 FROM quorate_3pc"), /exist/);
    await assertStores(orders);
    await database.admin("DROP TABLE quorate_3pc");
    await assert.rejects(records.replace("t", null, "x", CALL), { code: "DATABASE_REFUSED" });
    await assertStores(orders);
  });

  test("participants whose names differ in case create the table concurrently and keep separate records", async () => {
    const participants = ["abc", "Abc", "aBc", "abC", "ABC"].map(async (name) => {
      await using participant = database.open(name);
      await assertStores(participant, name);
    });
    await Promise.all(participants);
  });

  test("a missing privilege is reported with SQL that fixes it", async () => {
    for (const problem of ["no table", "DELETE", "SELECT"]) {
      if (problem !== "no table") {
        await database.admin(`DELETE FROM quorate_3pc; REVOKE ${problem} ON quorate_3pc FROM limited`);
      }
      await using orders = database.open("orders", "limited");
      assert.equal((await recordsOf(orders).list(CALL)).size, 0);
      const error = await recordsOf(orders)
        .ready(CALL)
        .catch((reason: unknown) => reason);
      assert.ok(error instanceof QuorateError, problem);
      assert.equal(error.code, "PERMISSION_DENIED", error.message);
      await database.admin(error.message.replace(/^orders .* to run: /, ""));
      await assertStores(orders);
    }
  });

  test("records are written while a branch holds the pool's only connection, and survive its rollback", async () => {
    await using orders = database.open();
    const branch = await orders.begin("a", { timeoutMs: 600_000 });
    await branch.handle.query("INSERT INTO items VALUES (1)");
    await assertStores(orders);
    assert.equal(await branch.prepare(CALL), "yes");
    assert.equal(await recordsOf(orders).replace("a", "x", "y", CALL), true);
    await orders.abort("a", CALL);
    assert.equal(await recordsOf(orders).read("a", CALL), "y");
  });

  test("concurrent three-phase transactions commit even if each participant's pool has only one connection", async () => {
    await using first = database.open("first");
    await using second = database.open("second");
    await using q = await start({ dataDir: temporaryDirectory(), transactions: { takeoverMs: 600_000 } });
    const insert = (id: number) =>
      q.transaction(
        async (tx) => {
          for (const participant of [first, second]) await tx.on(participant).query(`INSERT INTO items VALUES (${id})`);
        },
        { ...CALL, protocol: "3pc" },
      );
    await Promise.all([10, 11, 12, 13].map(insert));
    const { rows } = await q.transaction((tx) => tx.on(first).query("SELECT id FROM items WHERE id >= 10"), CALL);
    assert.equal(rows.length, 8);
  });

  test("a table that is not crash-safe is rejected", async () => {
    await using first = database.open();
    await recordsOf(first).ready(CALL);
    await database.admin(`ALTER TABLE quorate_3pc ${makeVolatile}`);
    await using orders = database.open();
    await assertRejected(orders, "ALTER TABLE");
  });

  test("a process exits normally after ending its pool, with or without closing the participant", async () => {
    for (const ending of ["close", "keep"]) {
      const args = [join(import.meta.dirname, "own-pool.ts"), database.url(), ending];
      assert.equal((await promisify(execFile)(process.execPath, args, { timeout: 120_000 })).stdout, "true");
    }
  });
}

describe("PostgreSQL", { skip: missing(POSTGRES) }, () => {
  let server: PostgresServer;
  const database: Database = {
    open: (name = "orders", user = "quorate") =>
      postgres(name, { host: "127.0.0.1", port: server.port, database: "postgres", user, max: 1 }),
    async admin(sql) {
      const pool = server.pool();
      try {
        await pool.query(sql);
      } finally {
        await pool.end();
      }
    },
    url: () => server.connectionString,
    crash: () => server.kill().then(() => server.restart()),
  };
  before(async () => {
    server = await PostgresServer.start();
    await database.admin(`CREATE TABLE items (id int); CREATE SCHEMA other; CREATE ROLE limited LOGIN;
      REVOKE ALL ON SCHEMA public FROM PUBLIC;
      ALTER DATABASE postgres SET synchronous_commit = off;
      ALTER DATABASE postgres SET default_transaction_isolation = serializable`);
    // A long WAL writer delay keeps an asynchronous commit in memory long enough for kill -9 to lose it.
    await database.admin("ALTER SYSTEM SET wal_writer_delay = '10s'");
    await database.admin("SELECT pg_reload_conf()");
  });
  after(() => server?.stop());
  sqlContract(database, "SET UNLOGGED");

  test("records do not depend on search_path or string escaping", async (t) => {
    const pool = server.pool({ options: "-c search_path=other -c standard_conforming_strings=off" });
    t.after(() => pool.end());
    await using orders = postgres("orders", pool);
    await assertStores(orders, "\\'");
    await using other = database.open();
    assert.equal(await recordsOf(other).read("a", CALL), "\\'");
  });

  test('three-phase operations are rejected if the pool\'s "connect" listener makes its connections read-only', async (t) => {
    const pool = server.pool().on("connect", (client) => void client.query("SET default_transaction_read_only = on"));
    t.after(() => pool.end());
    await using orders = postgres("orders", pool);
    await assertRejected(orders, "read-only");
  });

  test("records can be stored through a pool wrapper that exposes only connect()", async (t) => {
    const pool = server.pool();
    t.after(() => pool.end());
    await using orders = postgres("orders", { connect: () => pool.connect() });
    await assertStores(orders);
  });
});

for (const kind of [MARIADB, MYSQL]) {
  describe(kind.name, { skip: missing(kind) }, () => {
    let server: MariadbServer;
    const database: Database = {
      open: (name = "orders", user = "root") => mariadb(name, { ...server.address, user, connectionLimit: 1 }),
      async admin(sql) {
        const pool = server.pool({ multipleStatements: true });
        try {
          await pool.query(`${sql}; COMMIT`);
        } finally {
          await pool.end();
        }
      },
      url: () => `mysql://root@127.0.0.1:${server.port}/${server.address.database}`,
      crash: () => server.kill().then(() => server.restart()),
    };
    before(async () => {
      server = await MariadbServer.start({ kind, flags: ["--autocommit=0", "--sql-mode=ANSI,NO_BACKSLASH_ESCAPES"] });
      await database.admin("CREATE TABLE items (id int); CREATE USER limited; GRANT SELECT ON items TO limited");
      if (kind === MYSQL) await database.admin("GRANT XA_RECOVER_ADMIN ON *.* TO limited");
    });
    after(() => server?.stop());
    sqlContract(database, "ENGINE=MyISAM");

    test("recovery finds a three-phase branch only through the database that holds its record", async () => {
      const name = threePhaseName("0123456789abcdef", 1n, 1);
      await database.admin("CREATE DATABASE staging");
      await using owner = database.open();
      const branch = await owner.begin(name, CALL);
      await branch.handle.query("INSERT INTO items VALUES (2)");
      assert.equal(await branch.prepare(CALL), "yes");
      await database.crash();
      await using staging = mariadb("orders", { ...server.address, database: "staging" });
      assert.deepEqual(await staging.inDoubt(CALL), []);
      await using recovery = database.open();
      assert.deepEqual(await recovery.inDoubt(CALL), [name]);
      await recovery.commit(name, CALL);
      assert.equal(await recovery.status(name, CALL), "unknown");
    });

    test("a connection without a default database is rejected", async () => {
      await using orders = mariadb("orders", { ...server.address, database: "" });
      await assertRejected(orders, "no default database");
    });

    test("a read-only server is rejected even for a privileged user", async (t) => {
      await database.admin("SET GLOBAL read_only = 1");
      t.after(() => database.admin("SET GLOBAL read_only = 0"));
      await using orders = database.open();
      await assertRejected(orders, "read-only");
    });

    test("records can be stored through a pool with rowsAsArray, both directly and through a wrapper that exposes only getConnection()", async (t) => {
      const pool = server.pool({ rowsAsArray: true, namedPlaceholders: true, flags: ["-FOUND_ROWS"] });
      t.after(() => pool.end());
      await using direct = mariadb("direct", pool);
      await assertStores(direct);
      await using wrapped = mariadb("wrapped", { getConnection: () => pool.getConnection() });
      await assertStores(wrapped);
      await assert.rejects(pool.query("SELECT 1; SELECT 2"), { code: "ER_PARSE_ERROR" });
    });
  });
}

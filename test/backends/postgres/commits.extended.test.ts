/** The flush after a commit, errors on either side of the commit, and schemas without rows. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { hadNoEffect } from "../../../src/backends/postgres/connection/errors.ts";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { grantScript, migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { APP_ROLE, POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { exercise, open, until } from "./clients.ts";

describe("on a hardened server", { skip: missing(POSTGRES) }, () => {
  let server;
  let url;
  before(async () => {
    // Without the WAL writer's help, only a commit that waits for the disk flushes promptly.
    const settings = { wal_level: "logical", wal_writer_delay: "10s", synchronous_commit: "off" };
    server = await PostgresServer.start({ settings });
    url = await server.harden();
  });
  after(() => server?.stop());

  const valueOf = async (sql) => Object.values((await server.query(sql))[0])[0];

  async function install(schema) {
    await server.query(migrationScript(schemaNamed(schema)) + grantScript(schemaNamed(schema), APP_ROLE));
    return await open(url, { schema });
  }

  test("a change stream of the application's table gets only that table's changes", async () => {
    await using q = await install("streamed");
    await server.query("CREATE TABLE orders (id int); CREATE PUBLICATION shop FOR TABLE orders");
    await server.query("SELECT pg_create_logical_replication_slot('shop', 'pgoutput')");
    await server.query("INSERT INTO orders VALUES (1)");
    await exercise(q);
    const kinds = await valueOf(`SELECT string_agg(chr(get_byte(data, 0)), '') FROM pg_logical_slot_get_binary_changes(
      'shop', NULL, NULL, 'proto_version', '1', 'publication_names', 'shop', 'messages', 'true')`);
    // PostgreSQL 14 also sends empty transactions.
    assert.equal(kinds.replaceAll("BC", ""), "BRIC");
  });

  for (const mode of ["WRITE", "ONLY"]) {
    test(`every flush in a READ ${mode} transaction waits for the disk and for a synchronous standby`, async (t) => {
      const s = `flushed_${mode.toLowerCase()}`;
      await (await install(s)).close();
      const flush = () => server.query(`SET ROLE ${APP_ROLE}; BEGIN READ ${mode}; SELECT ${s}.header(0, 1, 0); COMMIT`);
      for (let i = 0; i < 3; i++) {
        const written = await valueOf(`UPDATE ${s}.meta SET compacted = 0 RETURNING pg_current_wal_insert_lsn()`);
        await flush();
        assert.equal(await valueOf(`SELECT pg_current_wal_flush_lsn() > '${String(written)}'`), true);
      }
      t.after(() => server.configure("synchronous_standby_names", ""));
      await server.configure("synchronous_standby_names", "absent");
      // The setting takes effect once the checkpointer has read it.
      await server.query("CHECKPOINT");
      const flushes = [flush(), flush(), flush()];
      const waiting = "SELECT count(*)::int FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
      await until(async () => assert.equal(await valueOf(waiting), flushes.length));
      await server.configure("synchronous_standby_names", "");
      await Promise.all(flushes);
    });
  }

  const inFlush = (s, body) =>
    `CREATE OR REPLACE FUNCTION ${s}.commit_durably() RETURNS void LANGUAGE plpgsql AS $$ BEGIN ${body}; END $$`;
  const FAULTS = {
    denied: (s) => `REVOKE ALL ON FUNCTION ${s}.header FROM ${APP_ROLE}`,
    missing: (s) => `DROP FUNCTION ${s}.header`,
    no_sequence: (s) => `DROP SEQUENCE ${s}.flush`,
    lock_timeout: (s) => inFlush(s, "RAISE lock_not_available"),
    disk_full: (s) => inFlush(s, "RAISE disk_full"),
    final_commit: (s) => `CREATE TABLE ${s}.late (n int UNIQUE INITIALLY DEFERRED); GRANT ALL ON ${s}.late TO PUBLIC;
      ${inFlush(s, `INSERT INTO ${s}.late VALUES (1), (1)`)}`,
  };
  for (const [s, fault] of Object.entries(FAULTS)) {
    test(`an error after the commit is an unknown outcome, and the write is not repeated: ${s}`, async () => {
      await using q = await install(s);
      await q.kv.put("deleted", "value");
      const lease = await q.store.grantLease(60);
      await server.query(fault(s));
      const unknown = { code: "OUTCOME_UNKNOWN" };
      await assert.rejects(q.kv.put("key", "value"), unknown);
      await assert.rejects(q.kv.delete("deleted"), unknown);
      await assert.rejects(q.store.revokeLease(lease.id), unknown);
      assert.deepEqual(await server.query(`SELECT version::int FROM ${s}.kv`), [{ version: 1 }]);
      assert.deepEqual(await server.query(`SELECT FROM ${s}.lease`), []);
    });
  }

  test("a write that is refused before its commit is known to have had no effect", async (t) => {
    await (await install("header")).close();
    const pool = server.pool({ connectionString: url });
    t.after(() => pool.end());
    for (const fault of [
      `REVOKE INSERT ON header.kv FROM ${APP_ROLE}`,
      "ALTER TABLE header.log RENAME TO gone",
      `REVOKE ALL ON PROCEDURE header.write_small FROM ${APP_ROLE}`,
      "DROP SCHEMA header CASCADE",
    ]) {
      await server.query(fault);
      const put = pool.query("CALL header.write_small('{}', '{}', '{}', '{k}', '{v}', '{0}', $1, NULL)", [0]);
      await assert.rejects(put, (error) => hadNoEffect(error, true), fault);
    }
  });

  test("a write that times out on the write lock is repeated", async (t) => {
    await using q = await install("locked");
    const pool = server.pool({ max: 1, idleTimeoutMillis: 0 });
    t.after(() => pool.end());
    await pool.query("SELECT pg_advisory_lock($1)", [schemaNamed("locked").writeLock]);
    const attempts = new Set();
    const unlock = async () => {
      await until(async () => {
        const { rows } = await pool.query("SELECT virtualtransaction AS id FROM pg_locks WHERE NOT granted");
        for (const { id } of rows) attempts.add(id);
        assert.ok(attempts.size >= 4);
      });
      await pool.query("SELECT pg_advisory_unlock_all()");
    };
    await Promise.all([q.kv.put("key", "value"), q.kv.delete("other"), unlock()]);
    assert.equal((await q.kv.get("key")).version, 1);
  });

  async function replaceWithDump(schema, flag) {
    const dump = await output(server.program("pg_dump"), [flag, `--schema=${schema}`, server.connectionString]);
    const input = `DROP SCHEMA ${schema} CASCADE;\n${dump}`;
    await output(server.program("psql"), ["--no-psqlrc", "--set=ON_ERROR_STOP=1", server.connectionString], { input });
  }

  test("a schema-only dump is an empty store with higher revisions, also for concurrent clients", async () => {
    const original = await install("copied");
    const { revision } = await original.kv.put("key", "value");
    await original.close();
    await replaceWithDump("copied", "--schema-only");
    const use = async () => {
      await using q = await open(url, { schema: "copied" });
      assert.ok((await q.kv.put("key", "value")).revision > revision);
      assert.equal(await exercise(q), 42);
    };
    await Promise.all([use(), use()]);
    assert.deepEqual(await server.query("SELECT version FROM copied.meta"), [{ version: SCHEMA_VERSION }]);
  });

  test("the printed SQL initializes and upgrades the empty tables of every version", async () => {
    for (let version = 1; version <= SCHEMA_VERSION; version++) {
      const s = `empty${version}`;
      await server.query(`CREATE SCHEMA ${s}; ${releasedSql(schemaNamed(s), 0, version)} TRUNCATE ${s}.meta, ${s}.log`);
      await using q = await install(s);
      assert.equal(await exercise(q), 42);
    }
  });

  test("a partly restored schema is refused with the remedy", async () => {
    for (const [schema, flag] of Object.entries({
      early: "--section=pre-data",
      partial: "--exclude-table-data=*.meta",
    })) {
      await (await install(schema)).close();
      await replaceWithDump(schema, flag);
      const message = /is incomplete.*drop the schema/;
      await assert.rejects(open(server.connectionString, { schema }), { code: "FAILED_PRECONDITION", message });
      await assert.rejects(server.query(migrationScript(schemaNamed(schema))), { message });
    }
  });
});

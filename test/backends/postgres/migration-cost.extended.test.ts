/** Writers wait for a migration. This checks every one, including those added later, for work that grows with the data. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";

describe("a migration", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start({ settings: { autovacuum: "off" } });
  });
  after(() => server?.stop());

  const install = (s, version) =>
    server.query(`CREATE SCHEMA ${s}; ${releasedSql(schemaNamed(s), 0, version)}
      INSERT INTO ${s}.kv SELECT ('task/job//t/' || n)::bytea, 1, 1, 1, 0, '{}' FROM generate_series(1, 3000) n`);

  /** Lists the existing tables that `sql` scans, or locks against writers. The scan of an empty table counts too. */
  async function costsOf(s, sql) {
    const pool = server.pool({ max: 1, idleTimeoutMillis: 0 });
    try {
      await pool.query(`BEGIN; CREATE TEMP TABLE growing AS SELECT relid, relname FROM pg_stat_user_tables
        WHERE schemaname = '${s}' AND relname NOT IN ('meta', 'server_start'); ${sql}`);
      const { rows } = await pool.query(`
        SELECT 'scans ' || g.relname AS cost FROM growing g JOIN pg_stat_xact_user_tables USING (relid) WHERE seq_scan > 0 OR idx_scan > 0
        UNION SELECT 'locks ' || relname FROM growing JOIN pg_locks ON relation = relid
          WHERE pid = pg_backend_pid() AND mode ~ '^(Share|ShareRowExclusive|Exclusive|AccessExclusive)Lock' ORDER BY 1`);
      return rows.map(({ cost }) => cost);
    } finally {
      await pool.end();
    }
  }

  for (let version = 1; version < SCHEMA_VERSION; version++) {
    test(`from version ${version} neither scans nor locks a table that grows`, async () => {
      const s = `v${version}`;
      await install(s, version);
      assert.deepEqual(await costsOf(s, migrationScript(schemaNamed(s))), []);
    });
  }

  test("would be caught building an index, filling a column or adding a constraint", async () => {
    await install("bad", 3);
    assert.deepEqual(await costsOf("bad", releasedSql(schemaNamed("bad"), 3, 4)), ["locks kv", "scans kv"]);
    assert.deepEqual(await costsOf("bad", "UPDATE bad.inbox SET name = ''"), ["scans inbox"]);
    assert.deepEqual(await costsOf("bad", "ALTER TABLE bad.log ADD CHECK (part >= 0)"), ["locks log", "scans log"]);
  });
});

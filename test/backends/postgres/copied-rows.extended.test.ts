/** Copies a store's rows into existing tables, with PostgreSQL's own tools. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { grantScript, migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { APP_ROLE, POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { exercise, LIMIT, open, until, warningsWith } from "./clients.ts";

const nextToken = (q) => q.lock("l").run((lock) => lock.fence, LIMIT);
const load = (server, input) =>
  output(server.program("psql"), ["--no-psqlrc", "--set=ON_ERROR_STOP=1", server.connectionString], { input });

describe("copied rows", { skip: missing(POSTGRES) }, () => {
  let source, target, url;
  before(async () => {
    const settings = { wal_level: "logical", fsync: "off", wal_retrieve_retry_interval: 200 };
    source = await PostgresServer.start({ settings });
    target = await PostgresServer.start({ settings });
    url = await target.harden();
  });
  after(() => Promise.all([source?.stop(), target?.stop()]));

  const migrate = (schema) =>
    target.query(migrationScript(schemaNamed(schema)) + grantScript(schemaNamed(schema), APP_ROLE));
  const dump = (schema, ...flags) =>
    output(source.program("pg_dump"), ["--data-only", `--schema=${schema}`, ...flags, source.connectionString]);

  /** Leaves a task in the store and one in the inbox. The token is issued after the dump. */
  async function fill(schema, { compacts = true, flags = [] } = {}) {
    await using q = await open(source.connectionString, { schema });
    await q.tasks.type("job").submit("stored", { id: "stored" });
    const { revision } = await q.kv.put("key", "value");
    if (compacts) await source.query(`SELECT ${schema}.compact($1, 0)`, [revision]);
    await source.query(`SELECT ${schema}.submit('job', '"enqueued"', id => 'enqueued')`);
    return { rows: await dump(schema, ...flags), token: await nextToken(q) };
  }

  async function assertWorks(q, token) {
    assert.ok((await nextToken(q)) > token);
    const job = q.tasks.define("job", (input) => input);
    job.start();
    for (const id of ["stored", "enqueued"]) assert.equal(await job.handle(id).result(LIMIT), id);
    assert.equal(await exercise(q), 42);
  }

  for (const [schema, { prepare, flags }] of Object.entries({
    unused: {},
    used: { prepare: async () => (await open(url, { schema: "used" })).close() },
    truncated: { prepare: () => target.query("TRUNCATE truncated.log") },
    only_keys: { flags: ["log", "meta", "server_start"].map((table) => `--exclude-table=*.${table}`) },
  })) {
    test(`a data-only dump works for concurrent clients: ${schema}`, async (t) => {
      const { rows, token } = await fill(schema, { flags });
      await migrate(schema);
      await prepare?.();
      await load(target, rows);
      const clients = await Promise.all([1, 2, 3].map(() => open(url, { schema })));
      t.after(() => Promise.all(clients.map((q) => q.close())));
      await assertWorks(clients[0], token);
      await using later = await open(url, { schema });
      for (const q of clients) assert.equal(q.store.database.identity.id, later.store.database.identity.id);
    });
  }

  test("a running client adopts them", async () => {
    const { rows, token } = await fill("running");
    await migrate("running");
    await using q = await open(url, { schema: "running" });
    await load(target, `BEGIN; ${rows} COMMIT;`);
    await using cache = await q.kv.cache({ prefix: "key" });
    await until(() => assert.ok(q.store.clusterGeneration > 0 && cache.get("key")));
    await assertWorks(q, token);
  });

  test("the rows of an older version do not lower the schema's version", async () => {
    await source.query(`CREATE SCHEMA older; ${releasedSql(schemaNamed("older"), 0, 2)}`);
    await migrate("older");
    await load(target, `TRUNCATE older.meta, older.log; ${await dump("older")}`);
    await using q = await open(url, { schema: "older" });
    assert.equal(await exercise(q), 42);
    assert.deepEqual(await target.query("SELECT version FROM older.meta"), [{ version: SCHEMA_VERSION }]);
  });

  test("the rows of an incompatible version are refused, and kept", async () => {
    await migrate("newer");
    await target.query("INSERT INTO newer.meta VALUES (99, 99, 1, 'other', 0)");
    await assert.rejects(open(url, { schema: "newer" }), { message: /version 99.*upgrade quorate/ });
    assert.equal((await target.query("TABLE newer.meta")).length, 2);
  });

  test("a restore after TRUNCATE starts a new history, and VACUUM FULL does not", async () => {
    const { rows, token } = await fill("same");
    const [{ tables }] = await source.query(
      "SELECT string_agg('same.' || tablename, ',') AS tables FROM pg_tables WHERE schemaname = 'same'",
    );
    await load(source, `TRUNCATE ${tables}; ${rows}`);
    {
      await using q = await open(source.connectionString, { schema: "same" });
      await assertWorks(q, token);
    }
    const earlier = await source.query("SELECT cluster_id FROM same.meta");
    await source.query(`VACUUM FULL ${tables}`);
    await (await open(source.connectionString, { schema: "same" })).close();
    assert.deepEqual(await source.query("SELECT cluster_id FROM same.meta"), earlier);
  });

  test("logical replication is refused until it has copied every table, and each remedy works", async () => {
    const schema = "replica";
    const { token } = await fill(schema, { compacts: false });
    await migrate(schema);
    await source.query(
      "CREATE PUBLICATION move FOR TABLE replica.meta, replica.kv, replica.lease, replica.log, replica.inbox",
    );
    await target.query(`CREATE SUBSCRIPTION move CONNECTION '${source.connectionString}' PUBLICATION move`);
    const refusal = await open(url, { schema }).catch((error) => error);
    assert.equal(refusal.code, "FAILED_PRECONDITION");
    await target.query(/subscription move has not finished.* run (.*)/.exec(refusal.message)[1]);
    await until(async () =>
      assert.deepEqual(await target.query("SELECT FROM pg_subscription_rel WHERE srsubstate NOT IN ('s', 'r')"), []),
    );

    using warnings = warningsWith("QUORATE_POSTGRES");
    await using q = await open(url, { schema });
    await until(() =>
      assert.match(warnings.messages.join(), /move still writes.*inbox_id_seq is behind.*quorate migrate/),
    );
    await target.query("DROP SUBSCRIPTION move");
    // The check has used up the only ID that conflicts.
    await target.query("ALTER TABLE replica.inbox ALTER id RESTART");
    await (await open(target.connectionString, { schema })).close();
    await target.query("SELECT replica.submit('job', id => 'later')");
    assert.deepEqual(await target.query("SELECT item_id FROM replica.inbox ORDER BY id"), [
      { item_id: "enqueued" },
      { item_id: "later" },
    ]);
    await assertWorks(q, token);
  });
});

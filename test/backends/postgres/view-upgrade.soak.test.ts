/** The migration from version 3 of the schema, which replaces the views. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { findTaskIndex } from "../../../src/backends/postgres/sql/views/task-index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../../upgrades/releases.ts";
import { exercise, until } from "./clients.ts";
import { fails, succeeds } from "./run-cli.ts";
import { copyTasks, loadSample, PATIENT, recordSample } from "./view-plans-support.ts";

const IDS = ["a:b", "/é 😀%41'\"\\//t/\n", "a\0", "a\\000", "\0".repeat(850), "x".repeat(9_000)];
const warnings = [];
process.on("warning", ({ message }) => warnings.push(message));
const untilWarned = (pattern) => until(() => assert.match(warnings.join("\n"), pattern));

/** Returns malformed records and histories, some of them with the optional fields of 0.4. */
function oddValues() {
  const fields =
    "lane priority token dueMs waits reason errors key hidden attempts apart history input chunks finishedAt r w s";
  const values = [
    "1e999",
    "-1",
    "3",
    "null",
    '["hidden"]',
    '{"finishedAt":5,"hidden":{"submittedAt":4}}',
    '"\\\xff"',
    '"é"',
  ];
  return fields
    .split(" ")
    .flatMap((field) =>
      values.flatMap((value) =>
        ["open", "done", "failed", "other"].map((state) => `{"state":"${state}","${field}":${value}}`),
      ),
    );
}

describe("a schema of version 3", { skip: missing(POSTGRES) }, () => {
  let server;
  let appUrl;
  before(async () => {
    server = await PostgresServer.start();
    await recordSample(server);
    await server.query("CREATE ROLE app LOGIN; CREATE ROLE reader");
    appUrl = server.connectionString.replace(/\/\/\w+@/, "//app@");
  });
  after(() => server?.stop());

  const install = (s) =>
    server.query(`CREATE SCHEMA ${s}; ${releasedSql(schemaNamed(s), 0, 3)} GRANT USAGE ON SCHEMA ${s} TO app, reader;
    GRANT ALL ON ALL TABLES IN SCHEMA ${s} TO app; GRANT ALL ON ALL SEQUENCES IN SCHEMA ${s} TO app; GRANT ALL ON ALL ROUTINES IN SCHEMA ${s} TO app`);
  const upgrade = (s) => server.query(migrationScript(schemaNamed(s)));
  const versionOf = async (s) => (await server.query(`SELECT version FROM ${s}.meta`))[0].version;
  const migrate = (s, url = server.connectionString) => ["migrate", "--endpoints", url, "--schema", s];
  const session = (t) => {
    const pool = server.pool({ max: 1, idleTimeoutMillis: 0 });
    t.after(() => pool.end());
    return pool;
  };

  test("keeps the rows, columns, grants and dependents of its views", async () => {
    await install("same");
    await server.query(`${loadSample("same")} CREATE VIEW mine AS TABLE same.inspect_tasks;
      GRANT SELECT (id) ON same.inspect_tasks TO reader; GRANT SELECT ON same.inspect_locks TO reader`);
    const prefixes = [
      "task/",
      "task//t/",
      "task///t/",
      "task//a//t/",
      "task/a///t/",
      "task/a//x//t/",
      "task/a/0//u/",
      "queue/a//u/",
      "lock/\xff//",
      "rw/a//write/",
      ...["t/", "n/done/", "n/failed/", "r/", "j/", "c", "c/", "u", "u/", "worker/"].map((path) => `task/a//${path}`),
    ];
    const parts = [...IDS.map(encodeURIComponent), "", "%", "%4", "%%41", "%e9", "%FF", "\xff%5C\\"];
    const pairs = [
      ...prefixes.flatMap((prefix) => parts.map((part) => [prefix + part, '{"state":"cancelled"}'])),
      ...["t/", "n/done/", "n/failed/", "r/", "j/"].flatMap((path) =>
        oddValues().map((value, n) => [`task/b//${path}${n}`, value]),
      ),
    ];
    await server.query(
      "INSERT INTO same.kv SELECT key, n, n, 1, (SELECT max(id) FROM same.lease), value FROM unnest($1::bytea[], $2::bytea[]) WITH ORDINALITY p (key, value, n)",
      [0, 1].map((side) => pairs.map((pair) => Buffer.from(pair[side], "latin1"))),
    );
    const read = () =>
      Promise.all([
        ...["mine", "same.inspect_locks", "same.inspect_workers"].map((view) =>
          server.query(`SELECT v::text FROM ${view} v ORDER BY 1`),
        ),
        server.query(`SELECT relname, relowner, relacl, attname, atttypid, attcollation, attacl FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
        WHERE relnamespace = 'same'::regnamespace AND relkind = 'v' ORDER BY relname, attnum`),
        server.query("SELECT store_key FROM mine WHERE id = ANY (ARRAY(SELECT id FROM mine)) ORDER BY 1"),
      ]);
    const expected = await read();
    assert.ok(expected.every((rows) => rows.length > 20));
    await upgrade("same");
    assert.deepEqual(await read(), expected);
  });

  test("shows no other key to a reader's conditions, and keeps security_invoker", async (t) => {
    await install("hidden");
    const pool = session(t);
    const [{ server_version_num }] = await server.query("SHOW server_version_num");
    const options = server_version_num >= 150_000 ? ["security_invoker=on"] : null;
    if (options) await pool.query(`ALTER VIEW hidden.inspect_tasks SET (${options[0]})`);
    await upgrade("hidden");
    assert.deepEqual(
      await server.query("SELECT reloptions FROM pg_class WHERE oid = 'hidden.inspect_tasks'::regclass"),
      [{ reloptions: options }],
    );
    await pool.query(`${loadSample("hidden")} CREATE TABLE seen (key bytea);
      CREATE FUNCTION note(key bytea) RETURNS bool LANGUAGE plpgsql COST 1e-45 AS 'BEGIN INSERT INTO seen VALUES (key); RETURN true; END';
      SELECT FROM hidden.inspect_tasks WHERE note(store_key)`);
    assert.deepEqual(
      await server.query("TABLE seen ORDER BY 1"),
      await server.query("SELECT store_key AS key FROM orders ORDER BY 1"),
    );
  });

  test("stays a security barrier if the planner has a sample of the keys, and otherwise prevents one", async () => {
    for (const [s, isSampled] of [
      ["sampled", true],
      ["unsampled", false],
    ]) {
      await install(s);
      if (isSampled) await server.query(`${loadSample(s)} ANALYZE ${s}.kv`);
      await upgrade(s);
      await server.query(`${isSampled ? "" : loadSample(s)} ${copyTasks(s, 1, 1_000)} ANALYZE ${s}.kv`);
      const [found] = await server.query(`SELECT reloptions, EXISTS (SELECT FROM pg_stats
        WHERE (schemaname, tablename, attname) = ('${s}', 'kv', 'key')) FROM pg_class WHERE oid = '${s}.inspect_tasks'::regclass`);
      assert.deepEqual(found, { reloptions: isSampled ? ["security_barrier=true"] : null, exists: isSampled });
      const [{ "QUERY PLAN": plan }] = await server.query(`EXPLAIN (FORMAT JSON)
        SELECT * FROM orders o, LATERAL (SELECT stage FROM ${s}.inspect_tasks t WHERE t.id = o.id LIMIT 1) t`);
      assert.match(JSON.stringify(plan), /kv_task_id_idx/);
    }
  });

  test("serves the latest release during and after the upgrade", { skip: missingHistory(LATEST) }, async () => {
    const released = await importEntryPoint(checkOut(LATEST, ["package.json", "src"]), "./postgres");
    await install("mixed");
    await using old = await released.connect(appUrl, { ...PATIENT, schema: "mixed" });
    assert.equal((await Promise.all([exercise(old), upgrade("mixed")]))[0], 42);
    await server.query("REVOKE ALL ON ALL ROUTINES IN SCHEMA mixed FROM PUBLIC");
    await using restarted = await released.connect(appUrl, { ...PATIENT, schema: "mixed" });
    assert.equal(await exercise(restarted), 42);
    await old.tasks.type("t").submit(1, { id: IDS[1] });
    assert.deepEqual(await server.query("SELECT stage FROM mixed.inspect_tasks WHERE id = $1", [IDS[1]]), [
      { stage: "ready" },
    ]);
  });

  test("serves a client that may not upgrade it", async () => {
    await install("managed");
    await using q = await connect(appUrl, { ...PATIENT, schema: "managed" });
    assert.equal(await exercise(q), 42);
    await untilWarned(/"managed" stays at version 3.*permission denied.*quorate migrate/);
    assert.match(await succeeds(migrate("managed", appUrl)), /at version 3 \(not upgraded\)/);
  });

  for (const [s, statement] of [
    ["reading", "TABLE reading.inspect_workers"],
    ["vacuuming", "LOCK vacuuming.kv IN SHARE UPDATE EXCLUSIVE MODE"],
  ]) {
    test(`is upgraded later if another session is ${s}`, async (t) => {
      await install(s);
      const pool = session(t);
      await pool.query(`BEGIN; ${statement}`);
      await using q = await connect(server.connectionString, { ...PATIENT, schema: s });
      assert.equal(await versionOf(s), 3);
      assert.match(await succeeds(migrate(s)), /not upgraded/);
      await pool.query("COMMIT");
      await succeeds(migrate(s));
      assert.deepEqual([await versionOf(s), await exercise(q)], [SCHEMA_VERSION, 42]);
    });
  }

  test("with many keys gets its index from migrate, which blocks no writer and can be repeated", async (t) => {
    await install("large");
    await server.query(`ALTER TABLE large.kv SET (autovacuum_enabled = off);
      INSERT INTO large.kv SELECT int4send(n), 1, 1, 1, 0, '' FROM generate_series(0, 250000) n`);
    await using q = await connect(server.connectionString, { ...PATIENT, schema: "large" });
    await untilWarned(/"large" is too large to index/);
    const pool = session(t);
    await pool.query("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    const interrupted = fails(1, /cancel/, migrate("large"));
    const waiting = "FROM pg_stat_progress_create_index WHERE phase = 'waiting for old snapshots'";
    await until(async () => assert.equal((await server.query(`SELECT ${waiting}`)).length, 1));
    assert.equal(await exercise(q), 42);
    await server.query(`SELECT pg_cancel_backend(pid) ${waiting}`);
    await interrupted;
    await pool.query("COMMIT");
    await succeeds(migrate("large"));
    assert.equal((await server.query(findTaskIndex(schemaNamed("large")))).length, 1);
  });
});

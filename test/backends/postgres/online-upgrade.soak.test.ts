/** Upgrades stores that are in use, and builds the index of task IDs afterwards. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { findPending } from "../../../src/backends/postgres/sql/views/pending-index.ts";
import { findTaskIndex } from "../../../src/backends/postgres/sql/views/task-index.ts";
import { eventually } from "../../support/eventually.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../../upgrades/releases.ts";
import { exercise, open, warningsWith } from "./clients.ts";
import { cli, succeeds } from "./run-cli.ts";
import { PATIENT } from "./view-plans-support.ts";

const OLD_SNAPSHOT = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1";
const WAITING_BUILD = "FROM pg_stat_progress_create_index WHERE phase = 'waiting for old snapshots'";
const { messages } = warningsWith("QUORATE_POSTGRES");
const until = (check) => eventually(String(check), check, { withinMs: 60_000 });
const warningsOf = (s) => messages.filter((message) => message.includes(`"${s}"`)).join("\n");
const untilWarned = (s, pattern) => until(() => assert.match(warningsOf(s), pattern));

describe("the upgrade of a store with data", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start({ settings: { autovacuum: "off" } });
    await server.query("CREATE ROLE app LOGIN");
  });
  after(() => server?.stop());

  const install = (s, version = 3) =>
    server.query(`CREATE SCHEMA ${s}; ${releasedSql(schemaNamed(s), 0, version)} GRANT USAGE ON SCHEMA ${s} TO app;
      ${["TABLES", "SEQUENCES", "ROUTINES"].map((kind) => `GRANT ALL ON ALL ${kind} IN SCHEMA ${s} TO app;`).join("")}
      UPDATE ${s}.log SET revision = 2;
      INSERT INTO ${s}.kv SELECT ('task/job//t/' || n)::bytea, 1, 1, 1, 0, '{}' FROM generate_series(1, 3000) n`);
  const urlOf = (role) => server.connectionString.replace(/\/\/\w+@/, `//${role}@`);
  const connect = (schema, options = {}) => open(server.connectionString, { schema, ...options });
  const migrate = (s, url = server.connectionString) => ["migrate", "--endpoints", url, "--schema", s];
  const has = async (query) => (await server.query(query)).length > 0;
  const untilFound = (query) => until(async () => assert.ok(await has(query), query));
  const untilBuilt = (s) =>
    untilFound(`${findTaskIndex(schemaNamed(s))} AND NOT EXISTS (${findPending(schemaNamed(s))})`);
  const indexOf = async (s) => (await server.query(`SELECT to_regclass('${s}.kv_task_id_idx')::oid`))[0].to_regclass;
  async function session(t, sql) {
    const pool = server.pool({ max: 1, idleTimeoutMillis: 0 });
    t.after(() => pool.end());
    await pool.query(sql);
    return pool;
  }

  for (const version of [1, 2, 3]) {
    test(`from version ${version} needs no warning when many clients connect at once`, async (t) => {
      const s = `many${version}`;
      await install(s, version);
      const clients = await Promise.all(Array.from({ length: 8 }, () => connect(s)));
      t.after(() => Promise.all(clients.map((q) => q.close())));
      await untilBuilt(s);
      assert.equal(warningsOf(s), "");
    });
  }

  test("names a transaction that delays the build, serves a pool of one, and lets migrate wait", async (t) => {
    await install("delayed");
    const old = await session(t, OLD_SNAPSHOT);
    const [{ pid }] = (await old.query("SELECT pg_backend_pid() AS pid")).rows;
    const pool = server.pool({ max: 1, statement_timeout: 2_500, lock_timeout: 2_500, query_timeout: 2_500 });
    t.after(() => pool.end());
    await using q = await open(pool, { schema: "delayed", maxConnections: 1 });
    await untilFound(`SELECT ${WAITING_BUILD}`);
    const index = await indexOf("delayed");
    const migrating = cli(migrate("delayed"));
    await untilWarned("delayed", new RegExp(`waits for the transaction of backend ${pid},`));
    await untilFound("SELECT FROM pg_stat_activity WHERE query LIKE 'SELECT WHERE pg_try_advisory_lock%'");
    assert.equal(await exercise(q), 42);
    await old.query("COMMIT");
    const { code, stderr } = await migrating;
    assert.match(stderr, /backend \d+ is building/);
    await untilBuilt("delayed");
    assert.deepEqual([code, await indexOf("delayed")], [0, index]);
  });

  for (const [s, ending] of [
    ["closed", "await q.close()"],
    ["exited", ""],
  ]) {
    test(`is finished by the server after the client has ${s}`, async (t) => {
      await install(s);
      const old = await session(t, OLD_SNAPSHOT);
      const program = `import { connect } from "${import.meta.resolve("../../../src/backends/postgres/index.ts")}";
        import pg from "${import.meta.resolve("pg")}";
        const pool = new pg.Pool({ connectionString: "${server.connectionString}", options: "-c client_connection_check_interval=10" });
        const q = await connect(pool, ${JSON.stringify({ ...PATIENT, schema: s })});
        while ((await pool.query("SELECT ${WAITING_BUILD}")).rowCount === 0) await pool.query("SELECT pg_sleep(0.05)");
        await pool.end(); ${ending}`;
      assert.equal(await output(process.execPath, ["--input-type=module", "--eval", program]), "");
      const index = await indexOf(s);
      await old.query("COMMIT");
      await untilFound(findTaskIndex(schemaNamed(s)));
      await using _ = await connect(s);
      await untilBuilt(s);
      assert.equal(await indexOf(s), index);
    });
  }

  test("reports an interrupted build, whose invalid index another client replaces", async (t) => {
    await install("interrupted");
    const old = await session(t, OLD_SNAPSHOT);
    await using _first = await connect("interrupted");
    await untilFound(`SELECT ${WAITING_BUILD}`);
    await using _second = await connect("interrupted");
    await server.query(`SELECT pg_terminate_backend(pid) ${WAITING_BUILD}`);
    await untilWarned("interrupted", /no index of task IDs yet \(.*terminat.*quorate migrate/);
    await old.query("COMMIT");
    await untilBuilt("interrupted");
  });

  test("does not bring back an index that an administrator has dropped", async () => {
    await install("dropped");
    await succeeds(migrate("dropped"));
    await server.query("DROP INDEX dropped.kv_task_id_idx");
    await using q = await connect("dropped");
    assert.deepEqual([await exercise(q), await indexOf("dropped"), warningsOf("dropped")], [42, null, ""]);
  });

  test("runs in a migration tool's transaction, and tells the tool and the application what is left", async (t) => {
    await install("printed");
    const tool = await session(t, "BEGIN; SET LOCAL lock_timeout = '77s'");
    const hints = [];
    tool.once("acquire", (client) => client.on("notice", ({ hint }) => hints.push(hint)));
    await tool.query(migrationScript(schemaNamed("printed")));
    assert.deepEqual((await tool.query("SHOW lock_timeout")).rows, [{ lock_timeout: "77s" }]);
    // A repeated script does not take the write lock.
    await tool.query(`COMMIT; BEGIN; ${migrationScript(schemaNamed("printed"))}`);
    await using q = await open(urlOf("app"), { schema: "printed" });
    assert.equal(await exercise(q), 42);
    await tool.query("COMMIT");
    await untilWarned("printed", /this role may not build it.*quorate migrate/);
    for (const statement of hints[0].split("transaction: ")[1].split(";")) await server.query(statement);
    await untilBuilt("printed");
  });

  test("waits for a view's reader before it asks for the write lock", async (t) => {
    await install("read");
    await session(
      t,
      `BEGIN; TABLE read.inspect_workers; SELECT pg_advisory_xact_lock(${schemaNamed("read").writeLock})`,
    );
    const upgrading = server.query(`SET statement_timeout = '30s'; ${migrationScript(schemaNamed("read"))}`);
    await assert.rejects(upgrading, { code: "55P03", where: /inspect_workers/ });
  });

  test("connects without the optional migration if that cannot get the write lock", async (t) => {
    await install("stuck");
    await using _running = await open(urlOf("app"), { schema: "stuck" });
    await session(t, `SELECT pg_advisory_lock(${schemaNamed("stuck").writeLock})`);
    await using _ = await connect("stuck", { connectTimeoutMs: 10_000 });
    await untilWarned("stuck", /stays at version 3.*statement timeout/);
  });

  test("releases the write lock while a required migration is blocked, and names it on timeout", async (t) => {
    await install("required", 2);
    const blocker = await session(t, "BEGIN; SELECT FROM required.meta FOR UPDATE");
    const patient = connect("required");
    await assert.rejects(
      connect("required", { connectTimeoutMs: 5_000 }),
      /"required" to version \d+ has not finished/,
    );
    await server.query(`SET lock_timeout = '20s'; SELECT pg_advisory_xact_lock(${schemaNamed("required").writeLock})`);
    await blocker.query("COMMIT");
    await using _ = await patient;
    await untilBuilt("required");
  });

  test("leaves PgBouncer's only connection free, and builds through listenUrl or migrate", {
    skip: missing(PGBOUNCER),
  }, async (t) => {
    const pooler = await Pgbouncer.start(server, { one: { mode: "transaction", size: 1 } });
    t.after(() => pooler.stop());
    await install("pooled");
    await using q = await open(pooler.url("one"), { schema: "pooled" });
    await untilWarned("pooled", /connection pooler.*quorate migrate/);
    assert.deepEqual([await exercise(q), await indexOf("pooled")], [42, null]);
    await succeeds(migrate("pooled", pooler.url("one")));
    await untilBuilt("pooled");

    await install("bypassed");
    await using _ = await open(pooler.url("one"), { schema: "bypassed", listenUrl: server.connectionString });
    await untilBuilt("bypassed");
  });

  test("serves the latest release during the build, and can race with its upgrade", {
    skip: missingHistory(LATEST),
  }, async (t) => {
    await Promise.all([install("mixed"), install("raced")]);
    const old = await session(t, OLD_SNAPSHOT);
    await using _ = await connect("mixed");
    await untilFound(`SELECT ${WAITING_BUILD}`);
    const released = await importEntryPoint(checkOut(LATEST, ["package.json", "src"]), "./postgres");
    await using served = await released.connect(server.connectionString, { ...PATIENT, schema: "mixed" });
    assert.equal(await exercise(served), 42);
    await old.query("COMMIT");
    await untilBuilt("mixed");

    const clients = await Promise.all([
      connect("raced"),
      released.connect(server.connectionString, { ...PATIENT, schema: "raced" }),
    ]);
    t.after(() => Promise.all(clients.map((q) => q.close())));
    await untilBuilt("raced");
    assert.deepEqual(await server.query("SELECT version FROM raced.meta"), [{ version: SCHEMA_VERSION }]);
  });
});

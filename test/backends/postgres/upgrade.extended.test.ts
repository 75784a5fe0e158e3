/** Tests the migrations of the schemas that earlier clients created at versions 1 and 2. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { grantScript, migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { APP_ROLE, POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../../upgrades/releases.ts";
import { exercise, take, until, watchPrefix } from "./clients.ts";

const VERSION_1 = "69ab53d7";
const RELEASE_0_2 = "ec2a1991";
const LIMIT = { timeoutMs: 60_000 };
const PATIENT = { ...LIMIT, connectTimeoutMs: 60_000, sessionTtlMs: 120_000 };

describe("a schema of version 1", { skip: missing(POSTGRES) || missingHistory(VERSION_1) }, () => {
  let server;
  let earlier;
  before(async () => {
    earlier = await importEntryPoint(checkOut(VERSION_1, ["package.json", "src"]), "./postgres");
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  const versionOf = async (schema) => (await server.query(`SELECT version FROM ${schema}.meta`))[0].version;

  test("is upgraded with its keys, history, locks and tasks", async () => {
    const options = { ...PATIENT, schema: "rolling" };
    await using old = await earlier.connect(server.connectionString, options);
    const { revision } = await old.kv.put("kept", "first");
    await old.kv.put("kept", "second");
    const held = await old.lock("held").acquire(LIMIT);
    const { id: session } = held.session;
    const inputs = Array.from({ length: 200 }, (_, input) => ({ input }));
    const waiting = await old.tasks.type("double").submitAll(inputs);
    // This leaves the session and its lock, as a crash does.
    await old.store.close();
    assert.equal(await versionOf("rolling"), 1);

    await using q = await connect(server.connectionString, options);
    assert.equal(await versionOf("rolling"), SCHEMA_VERSION);
    assert.equal((await q.kv.get("kept")).value, "second");
    assert.equal((await q.kv.get("kept", { revision })).value, "first");
    assert.equal(await q.lock("held").tryAcquire(), null);
    await q.store.revokeLease(session);
    assert.ok((await q.lock("held").acquire(LIMIT)).fence > held.fence);

    const type = q.tasks.type("double");
    await using _worker = type.work((n) => 2 * n, { concurrency: 16 });
    const results = await Promise.all(waiting.map(({ id }) => type.handle(id).result(LIMIT)));
    assert.deepEqual(
      results,
      inputs.map(({ input }) => 2 * input),
    );
  });

  test("has the same tables and functions after its upgrade as a new schema", async () => {
    const definitionAfter = async (...versions) => {
      for (const version of versions) await (await version.connect(server.connectionString, PATIENT)).close();
      const args = ["--schema-only", "--schema=quorate", server.connectionString];
      const dump = await output(server.program("pg_dump"), args);
      await server.query("DROP SCHEMA quorate CASCADE");
      // Each dump has a random key for psql. Only new schemas compress the log, because that change locks the table.
      return dump.split("\n").filter((line) => !/^\\(un)?restrict |log ALTER COLUMN events SET/.test(line));
    };
    assert.deepEqual(await definitionAfter(earlier, { connect }), await definitionAfter({ connect }));
  });

  test("that the role does not own is refused with the remedy, and the printed SQL upgrades it", async () => {
    const options = { ...PATIENT, schema: "managed" };
    const schema = schemaNamed("managed");
    await using old = await earlier.connect(server.connectionString, options);
    await old.kv.put("kept", "value");
    await old.close();
    await server.query(`CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA managed TO app;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA managed TO app`);
    const url = server.connectionString.replace(/\/\/\w+@/, "//app@");
    await assert.rejects(connect(url, options), {
      code: "PERMISSION_DENIED",
      message: /cannot upgrade the schema "managed" from version 1 to \d+: .*its owner.*quorate migrate --print/,
    });
    assert.equal(await versionOf("managed"), 1);

    await server.query(migrationScript(schema));
    await using q = await connect(url, options);
    assert.equal((await q.kv.get("kept")).value, "value");
    await q.kv.delete("kept");
    assert.equal(await q.kv.get("kept"), null);
  });
});

describe("a schema of release 0.2 on a hardened server", {
  skip: missing(POSTGRES) || missingHistory(RELEASE_0_2),
}, () => {
  let server;
  let url;
  let released;
  let scripts;
  before(async () => {
    const root = checkOut(RELEASE_0_2, ["package.json", "src"]);
    released = await importEntryPoint(checkOut(LATEST, ["package.json", "src"]), "./postgres");
    scripts = await import(join(root, "src/client/backends/postgres/sql/script.ts"));
    server = await PostgresServer.start();
    url = await server.harden();
  });
  after(() => server?.stop());

  async function install(name) {
    const schema = schemaNamed(name);
    await server.query(scripts.migrationScript(schema) + scripts.grantScript(schema, APP_ROLE));
    return { schema, options: { ...PATIENT, schema: name } };
  }

  const objectsOf = (schema) =>
    server.query(
      `SELECT relname AS name, relowner::regrole AS owner, relacl::text AS acl FROM pg_class WHERE relnamespace = $1::regnamespace
       UNION SELECT proname, proowner::regrole, proacl::text FROM pg_proc WHERE pronamespace = $1::regnamespace ORDER BY 1`,
      [schema.id],
    );

  test("is upgraded from version 3 under released clients that write, watch, run tasks and have an open transaction", async (t) => {
    const { schema, options } = await install("busy");
    await server.query(releasedSql(schema, 2, 3));
    await using old = await released.connect(url, options);
    const type = old.tasks.define("double", (n) => 2 * n);
    await using _worker = type.start();
    const watch = watchPrefix(old, "count");
    await watch.ready;
    const held = await old.lock("held").acquire(LIMIT);
    const pool = server.pool({ connectionString: url });
    const client = await pool.connect();
    t.after(() => {
      client.release();
      return pool.end();
    });
    await client.query("BEGIN");
    await old.inTransaction(client).guard(held);
    await old.inTransaction(client).submit(type, 1, { id: "before" });

    let [count, last] = [0, Number.POSITIVE_INFINITY];
    const load = async () => {
      while (count < last) {
        const n = ++count;
        await old.kv.put("count", String(n));
        assert.equal(await old.lock(`load${n}`).run(async () => (await type.submit(n)).result(LIMIT), LIMIT), 2 * n);
      }
    };
    const upgrade = async () => {
      await until(() => assert.ok(count > 8));
      await (await connect(server.connectionString, options)).close();
      last = count + 20;
    };
    await Promise.all([upgrade(), load(), load(), load(), load()]);
    assert.deepEqual(await server.query("SELECT version FROM busy.meta"), [{ version: SCHEMA_VERSION }]);
    assert.equal((await old.kv.get("count")).version, count);
    assert.equal(new Set((await take(watch, count)).map(({ kv }) => kv.value)).size, count);

    await old.inTransaction(client).guard(held);
    await old.inTransaction(client).submit(type, 2, { id: "after" });
    await client.query("COMMIT");
    await using q = await connect(url, options);
    const results = ["before", "after"].map((id) => q.tasks.type("double").handle(id).result(LIMIT));
    assert.deepEqual(await Promise.all(results), [2, 4]);
    assert.equal(await q.lock("held").tryAcquire(), null);
    await held.release();
    await using restarted = await released.connect(url, options);
    assert.deepEqual(await Promise.all([q, restarted].map(exercise)), [42, 42]);

    const lease = await old.store.grantLease(60);
    await old.kv.put("leased", "value", { lease: lease.id });
    await old.store.revokeLease(lease.id);
    assert.equal(await q.kv.get("leased"), null);
  });

  test("gives its roles exactly what --grant gives on a new schema", async () => {
    const { schema } = await install(`it's "100%"\\`);
    await server.query(migrationScript(schema));
    const fresh = schemaNamed("fresh");
    await server.query(migrationScript(fresh) + grantScript(fresh, APP_ROLE));
    assert.deepEqual(await objectsOf(schema), await objectsOf(fresh));
  });

  test("gives a role that may only submit no access to data", async () => {
    const { schema } = await install("narrow");
    await server.query(`CREATE ROLE submitter; GRANT EXECUTE ON FUNCTION narrow.submit TO submitter;
      GRANT INSERT ON narrow.inbox TO submitter; ${migrationScript(schema)}`);
    const granted = await server.query(`
      SELECT relname FROM pg_class WHERE relnamespace = 'narrow'::regnamespace AND has_table_privilege('submitter', oid, 'SELECT, UPDATE')
      UNION SELECT proname FROM pg_proc WHERE pronamespace = 'narrow'::regnamespace AND prosecdef
        AND has_function_privilege('submitter', oid, 'EXECUTE')`);
    assert.deepEqual(granted, []);
  });

  test("keeps its owner if an administrator upgrades it", async () => {
    const schema = schemaNamed("owned");
    await server.query(`CREATE ROLE "The Owner"; GRANT USAGE ON LANGUAGE plpgsql, sql TO "The Owner";
      CREATE SCHEMA owned AUTHORIZATION "The Owner"; SET ROLE "The Owner"; ${scripts.migrationScript(schema)}`);
    await server.query(migrationScript(schema));
    assert.deepEqual(new Set((await objectsOf(schema)).map(({ owner }) => owner)), new Set(['"The Owner"']));
  });

  test("does not let a released client repeat a write whose flush is denied", async () => {
    const { schema, options } = await install("denied");
    await server.query(migrationScript(schema));
    await server.forbidLogicalMessages();
    await using old = await released.connect(url, options);
    await server.query(`REVOKE ALL ON denied.flush FROM ${APP_ROLE}`);
    await assert.rejects(old.kv.put("key", "value"), { code: "OUTCOME_UNKNOWN" });
    assert.deepEqual(await server.query("SELECT version::int FROM denied.kv"), [{ version: 1 }]);
  });
});

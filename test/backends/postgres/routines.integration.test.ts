/** An upgrade replaces every routine. What it must keep, and what runs on the versions before and after. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { REQUIRED_VERSION, SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { exercise, open, until, warningsWith } from "./clients.ts";
import { traffic } from "./routing-support.ts";

describe("the routines", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start({ settings: { fsync: "off" } });
    await server.query("CREATE ROLE app LOGIN; ALTER ROLE app SET standard_conforming_strings = off");
  });
  after(() => server?.stop());

  const appUrl = () => server.connectionString.replace("quorate@", "app@");
  const valueOf = async (sql) => Object.values((await server.query(sql))[0])[0];
  const upgrade = (s) => server.query(migrationScript(schemaNamed(s)));
  const install = (s, version) =>
    server.query(`CREATE SCHEMA ${s}; ${releasedSql(schemaNamed(s), 0, version)}
      GRANT USAGE ON SCHEMA ${s} TO app; GRANT ALL ON ALL TABLES IN SCHEMA ${s} TO app`);
  const increment = (q) =>
    q.kv.transaction(async (txn) => txn.put("n", String(Number((await txn.get("n"))?.value ?? 0) + 1)));

  test("of version 6 keep their signatures, settings and privileges, and a new schema has the same", async () => {
    const describeAll = async () => {
      const rows =
        await server.query(`SELECT proname, pg_get_function_arguments(oid) AS arguments, prokind, provolatile,
          pg_get_function_result(oid) AS result, proisstrict, procost, prosecdef, proconfig, proacl
        FROM pg_proc WHERE pronamespace = 'same'::regnamespace ORDER BY 1`);
      return new Map(rows.map((row) => [row.proname, row]));
    };
    await install("same", 6);
    const released = await describeAll();
    await upgrade("same");
    const upgraded = await describeAll();
    for (const [name, routine] of released) assert.deepEqual(upgraded.get(name), routine);
    await server.query("DROP SCHEMA same CASCADE");
    await upgrade("same");
    assert.deepEqual(await describeAll(), upgraded);
  });

  test("keep what an administrator has set", async () => {
    await install("set", 6);
    await server.query(`CALL set.set_notify(false); ALTER FUNCTION set.inspect_task_key SECURITY DEFINER;
      REVOKE ALL ON FUNCTION set.inspect_json FROM PUBLIC`);
    await upgrade("set");
    const query = `SELECT version, set.notifies(), prosecdef, has_function_privilege('app', 'set.inspect_json'::regproc, 'EXECUTE') AS may
      FROM set.meta, pg_proc WHERE oid = 'set.inspect_task_key'::regproc`;
    assert.deepEqual(await server.query(query), [
      { version: SCHEMA_VERSION, notifies: false, prosecdef: true, may: false },
    ]);
  });

  test("never replace one of the application, and may share its name", async () => {
    const own = (s, signature, type) =>
      server.query(`CREATE FUNCTION ${s}.${signature} RETURNS ${type} LANGUAGE sql AS 'SELECT NULL::${type}'`);
    for (const type of ["text", "int"]) {
      await server.query(`CREATE SCHEMA taken_${type}`);
      await own(`taken_${type}`, "fail_guard()", type);
      await assert.rejects(open(server.connectionString, { schema: `taken_${type}` }), {
        code: "FAILED_PRECONDITION",
        message: /schema of its own/,
      });
      assert.equal(await valueOf(`SELECT taken_${type}.fail_guard()`), null);
    }
    await install("later", 5);
    await own("later", "has_mere_readers()", "bool");
    await assert.rejects(upgrade("later"), { message: /later.has_mere_readers\(\) already exists/ });

    await server.query("CREATE SCHEMA shared");
    await own("shared", "read(int)", "text");
    await using q = await open(server.connectionString, { schema: "shared" });
    assert.equal(await exercise(q), 42);
  });

  test("are replaced before the upgrade makes writers wait", async (t) => {
    using _warnings = warningsWith("QUORATE_POSTGRES");
    await install("waiting", 6);
    await using q = await open(appUrl(), { schema: "waiting" });
    const blocker = server.pool({ max: 1, idleTimeoutMillis: 0 });
    t.after(() => blocker.end());
    await blocker.query("SELECT pg_advisory_lock($1)", [schemaNamed("waiting").writeLock]);
    const upgrading = upgrade("waiting");
    const replaced =
      "SELECT count(*) FILTER (WHERE xmax = '0')::int FROM pg_proc WHERE pronamespace = 'waiting'::regnamespace";
    // Only "notifies" has no uncommitted successor.
    await until(async () => assert.equal(await valueOf(replaced), 1));
    await blocker.query("SELECT pg_advisory_unlock_all()");
    await upgrading;
    assert.equal(await exercise(q), 42);
  });

  for (let version = REQUIRED_VERSION; version < SCHEMA_VERSION; version++) {
    test(`of version ${version} serve a client that may not upgrade them, without standard strings`, async () => {
      using warnings = warningsWith("QUORATE_POSTGRES");
      const s = `v${version}`;
      await install(s, version);
      await using q = await open(appUrl(), { schema: s });
      await increment(q);
      assert.equal(await exercise(q), 42);
      assert.match(warnings.messages.join(), new RegExp(`stays at version ${version}.*quorate migrate`));
      assert.equal(await valueOf(`SELECT version FROM ${s}.meta`), version);

      await upgrade(s);
      await until(() => assert.equal(q.store.poller.version, SCHEMA_VERSION));
      await increment(q);
      assert.deepEqual([(await q.kv.get("n")).value, await exercise(q)], ["2", 42]);
    });
  }

  test("of the fast write serve puts and local transactions", async (t) => {
    await using q = await open(server.connectionString);
    await q.kv.put("n", "0");
    await increment(q);
    const seen = traffic(t);
    await q.kv.put("other", "");
    await increment(q);
    const writes = seen.statements.flatMap((text) => /^CALL .*\.(write\w*)\(/.exec(text)?.[1] ?? []);
    assert.deepEqual([writes, (await q.kv.get("n")).value], [["write_flat", "write_flat"], "2"]);
  });

  test("write_small applies a write only if all its comparisons hold, as in version 6", async (t) => {
    const pool = server.pool({ max: 1 });
    t.after(() => pool.end());
    const outcomes = async (s, version) => {
      await install(s, version);
      await pool.query(`CALL ${s}.recover(0, 1); INSERT INTO ${s}.kv VALUES ('a', 2, 3, 2, 0, '')`);
      const tests = ["a", "b"].flatMap((key) =>
        [true, false].flatMap((isCreation) => [0, 2, 3, -2, -3].map((revision) => [key, isCreation, revision])),
      );
      const applied = [];
      for (const pair of tests.flatMap((first) => tests.map((second) => [first, second]))) {
        const columns = [0, 1, 2].map((at) => pair.map((each) => each[at]));
        const { rows } = await pool.query(
          `CALL ${s}.write_small($1, $2, $3, '{y,z}', '{1,2}', '{0,0}', 0, NULL)`,
          columns,
        );
        assert.equal(rows[0].response.length, 16);
        if (rows[0].response.readBigInt64BE(8) > 0n) applied.push(pair.join());
      }
      return applied;
    };
    // After a refusal, a client calls "write".
    const refused = ["a,true,2,a,false,3", "a,false,3,a,true,2"];
    const expected = (await outcomes("small6", 6)).filter((pair) => !refused.includes(pair));
    assert.deepEqual([await outcomes("small7", SCHEMA_VERSION), expected.length], [expected, 14]);
  });
});

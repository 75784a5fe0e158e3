/** Tests the schema's migrations with the client that created version 1. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/client/backends/postgres/index.ts";
import { SCHEMA_VERSION } from "../../../src/client/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../src/client/backends/postgres/sql/schema.ts";
import { grantScript, migrationScript } from "../../../src/client/backends/postgres/sql/script.ts";
import { checkOut, importEntryPoint, missingHistory } from "../../release/releases.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";

const VERSION_1 = "69ab53d7";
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

  test("is upgraded with its keys, history, locks and tasks, while an earlier client keeps working", async () => {
    const options = { ...PATIENT, schema: "rolling" };
    await using old = await earlier.connect(server.connectionString, options);
    const { revision } = await old.kv.put("kept", "first");
    await old.kv.put("kept", "second");
    const held = await old.lock("held").acquire(LIMIT);
    const inputs = Array.from({ length: 200 }, (_, input) => ({ input }));
    const waiting = await old.tasks.type("double").submitAll(inputs);
    assert.equal(await versionOf("rolling"), 1);

    await using q = await connect(server.connectionString, options);
    assert.equal(await versionOf("rolling"), SCHEMA_VERSION);
    assert.equal((await q.kv.get("kept")).value, "second");
    assert.equal((await q.kv.get("kept", { revision })).value, "first");
    assert.equal(await q.lock("held").tryAcquire(), null);
    await held.release();
    assert.ok((await q.lock("held").acquire(LIMIT)).fence > held.fence);

    const doubled = inputs.map(({ input }) => 2 * input);
    const resultsOf = (tasks) => Promise.all(tasks.map((task) => task.result(LIMIT)));
    const worker = q.tasks.type("double").work((n) => 2 * n, { concurrency: 16 });
    assert.deepEqual(await resultsOf(waiting), doubled);
    await worker.drain();

    await using restarted = await earlier.connect(server.connectionString, options);
    await using _worker = restarted.tasks.type("double").work((n) => 2 * n, { concurrency: 16 });
    assert.deepEqual(await resultsOf(await q.tasks.type("double").submitAll(inputs)), doubled);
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
    await server.query(`CREATE ROLE app LOGIN; ${grantScript(schema, "app")}`);
    const url = server.connectionString.replace(/\/\/\w+@/, "//app@");
    await assert.rejects(connect(url, options), {
      code: "PERMISSION_DENIED",
      message: /cannot upgrade the schema "managed" from version 1 to \d+: .*its owner.*quorate migrate --print/,
    });
    assert.equal(await versionOf("managed"), 1);

    await server.query(migrationScript(schema));
    await using q = await connect(url, options);
    await q.kv.delete("kept");
    assert.equal(await old.kv.get("kept"), null);
  });
});

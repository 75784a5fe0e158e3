/** Filters of encrypted tasks on PostgreSQL, and the migration that shows their keys in SQL. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { addTenants, checkFilters, KEY } from "../../jobs/management/task-filter-support.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { exercise } from "./clients.ts";
import { PATIENT } from "./view-plans-support.ts";

describe("a task's key", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  test("is visible in SQL, and filters need no encryption keys", async () => {
    await using app = await connect(server.connectionString, PATIENT);
    await using operator = await connect(server.connectionString, PATIENT);
    const between = await addTenants(app, { codec: encrypted({ keys: [{ id: "a", secret: "ab".repeat(32) }] }) });
    await app.tasks.type("other").submit(null);
    assert.deepEqual(
      await server.query(
        "SELECT quorate.inspect_task_key(store_key) AS limit_key, count(*)::int FROM quorate.inspect_tasks GROUP BY 1 ORDER BY 1",
      ),
      [
        { limit_key: KEY, count: 5 },
        { limit_key: `${KEY}2`, count: 5 },
        { limit_key: null, count: 1 },
      ],
    );
    await checkFilters(operator.tasks.type("order"), between);
  });

  test("is added by an upgrade, and shown to a reader of the view only on request", async () => {
    await server.query(`CREATE SCHEMA mixed; ${releasedSql(schemaNamed("mixed"), 0, 4)}`);
    await server.query(migrationScript(schemaNamed("mixed")));
    await using q = await connect(server.connectionString, { ...PATIENT, schema: "mixed" });
    await q.tasks.type("t").submit(1, { id: "a", key: KEY });
    await server.query(
      "CREATE ROLE reader; GRANT USAGE ON SCHEMA mixed TO reader; GRANT SELECT ON mixed.inspect_tasks TO reader",
    );
    await using stack = new AsyncDisposableStack();
    const pool = stack.adopt(server.pool({ options: "-c role=reader" }), (opened) => opened.end());
    const query = "SELECT mixed.inspect_task_key(store_key) AS key FROM mixed.inspect_tasks WHERE id = 'a'";
    await assert.rejects(pool.query(query), { code: "42501" });
    await server.query("ALTER FUNCTION mixed.inspect_task_key SECURITY DEFINER");
    assert.deepEqual((await pool.query(query)).rows, [{ key: KEY }]);
  });

  test("is not needed by a client that may not upgrade the schema", async (t) => {
    const grants = ["TABLES", "SEQUENCES", "ROUTINES"].map(
      (kind) => `GRANT ALL ON ALL ${kind} IN SCHEMA managed TO app;`,
    );
    await server.query(`CREATE SCHEMA managed; ${releasedSql(schemaNamed("managed"), 0, 4)}
      CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA managed TO app; ${grants.join("")}`);
    const emit = t.mock.method(process, "emitWarning", () => undefined);
    await using q = await connect(server.connectionString.replace(/\/\/\w+@/, "//app@"), {
      ...PATIENT,
      schema: "managed",
    });
    assert.match(emit.mock.calls.map((call) => call.arguments[0]).join(), /stays at version 4.*inspect_task_key/);
    assert.equal(await exercise(q), 42);
  });
});

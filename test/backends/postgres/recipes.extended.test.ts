/** The manual's code for transactional enqueueing. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { read } from "../../manual/page.ts";
import { PGBOUNCER } from "../../support/pgbouncer.ts";
import { POSTGRES } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { until } from "./inbox-fixture.ts";
import { adapterChecks, DRIZZLE_ON_POSTGRES_JS, QUERY_BUILDERS, recipe, startRecipes, withAdapter } from "./orms.ts";

const RECIPES = {
  pg: recipe("enqueueing.md", 'from "pg"').replace(
    '  await client.query("COMMIT");',
    (commit) => `${recipe("enqueueing.md", "dunning")}\n${commit}`,
  ),
  Drizzle: withAdapter(recipe("orms.md", "drizzle-orm")) + adapterChecks("(work) => db.transaction(work)"),
  "Drizzle on postgres.js": withAdapter(DRIZZLE_ON_POSTGRES_JS) + adapterChecks("(work) => db.transaction(work)"),
  Kysely: withAdapter(recipe("orms.md", "kysely")) + adapterChecks("(work) => db.transaction().execute(work)"),
};

describe("recipes", { skip: missing(POSTGRES) || missing(PGBOUNCER) || missing(QUERY_BUILDERS) }, () => {
  let recipes;
  before(async () => (recipes = await startRecipes(QUERY_BUILDERS)));
  after(() => recipes?.stop());

  for (const [name, code] of Object.entries(RECIPES)) {
    for (const route of name === "pg" ? ["directly"] : ["directly", "through PgBouncer"]) {
      test(`${name}, ${route}`, () => recipes.run(code, recipes.urls[route]));
    }
  }

  test("a terminated, guarded transaction of Drizzle does not end the process", () =>
    recipes.run(
      `${recipe("orms.md", "drizzle-orm")}
      const { default: assert } = await import("node:assert/strict");
      await assert.rejects(q.lock("stalled").run((lock) => db.transaction(async (trx) => {
        await q.inTransaction(fromDrizzle(trx, sql)).guard(lock);
        const ended = new Promise((resolve) => trx.session.client.once("end", resolve));
        await db.$client.query("SELECT pg_terminate_backend($1)", [trx.session.client.processID]);
        await ended;
      })), /rollback/);`,
      recipes.urls.directly,
    ));

  test("SQL", async () => {
    await recipes.reset();
    await using q = await connect(recipes.urls.directly, { connectTimeoutMs: 60_000 });
    const receipt = q.tasks.define("receipt", async () => undefined);
    for (const [, sql] of read("docs/postgres/enqueueing.md").matchAll(/```sql\n([^`]*)```/g)) {
      await recipes.pool.query(sql);
    }
    await recipes.pool.query("UPDATE invoices SET paid = true");
    await until("both tasks are enqueued", async () => (await receipt.length()).waiting === 2);
    assert.deepEqual((await receipt.handle("receipt-42").status({ details: true })).input, { invoice: 42 });
  });
});

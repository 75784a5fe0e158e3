/** The manual's `schemaFilter` keeps `drizzle-kit push` away from Quorate's schema. */
import assert from "node:assert/strict";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { fromNpm } from "../../support/install.ts";
import { PGBOUNCER } from "../../support/pgbouncer.ts";
import { POSTGRES } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { recipe, startRecipes } from "./orms.ts";

const DRIZZLE_KIT = fromNpm("drizzle-kit 1.0", ["drizzle-kit@1.0.0-rc.6", "drizzle-orm@1.0.0-rc.6", "pg@8.23.1"]);
const CONFIG = recipe("orms.md", "drizzle-kit");
/** Adds the column `note` to the table that `reset()` creates. */
const SCHEMA = `
import { boolean, integer, pgTable, text } from "drizzle-orm/pg-core";
export const invoices = pgTable("invoices", { id: integer().primaryKey(), paid: boolean(), note: text() });`;

const skip = missing(POSTGRES) || missing(PGBOUNCER) || missing(DRIZZLE_KIT);

test("drizzle-kit push offers to drop Quorate's schema, unless schemaFilter is set", { skip }, async (t) => {
  const recipes = await startRecipes(DRIZZLE_KIT);
  t.after(() => recipes.stop());
  await recipes.reset();
  await using q = await connect(recipes.urls.directly, { connectTimeoutMs: 60_000, timeoutMs: 60_000 });
  const task = await q.tasks.type("receipt").submit(42);
  writeFileSync(join(recipes.project, "schema.ts"), SCHEMA);
  const push = (config, ...flags) => {
    writeFileSync(join(recipes.project, "drizzle.config.ts"), config);
    return recipes.node(["node_modules/drizzle-kit/bin.js", "push", ...flags], { DATABASE_URL: recipes.urls.directly });
  };

  // Without a terminal, it prints its questions and exits.
  const unfiltered = CONFIG.replace(/.*schemaFilter.*/, "");
  await assert.rejects(push(unfiltered), { stdout: /Confirm data loss\W+schema\s+quorate\b/ });
  appendFileSync(join(recipes.project, "schema.ts"), 'export const users = pgTable("users", { id: integer() });');
  await assert.rejects(push(unfiltered), { stdout: /Rename or create\W+table\s+public\.users/ });

  const { stdout } = await push(CONFIG, "--verbose");
  assert.match(stdout, /ADD COLUMN "note"/);
  assert.doesNotMatch(stdout, /DROP|RENAME|"quorate"/);
  assert.deepEqual((await recipes.pool.query("SELECT id, note FROM invoices")).rows, [{ id: 42, note: null }]);
  assert.equal((await task.status({ details: true })).input, 42);
});

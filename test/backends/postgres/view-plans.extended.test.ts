/** Counts the buffers that queries of the views read, at two numbers of tasks. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { buffersOf, copyTasks, explain, LOOKUPS, loadSample, recordSample } from "./view-plans-support.ts";

const LATEST = `SELECT * FROM inspect_tasks WHERE store_key > 'task/job//t/' AND store_key < 'task/job//t0'
  ORDER BY store_key DESC LIMIT 20`;

describe("the cost of a lookup in the views", { skip: missing(POSTGRES) }, () => {
  let server;
  let pool;
  before(async () => {
    server = await PostgresServer.start();
    pool = server.pool({ max: 1, idleTimeoutMillis: 0 });
    await recordSample(server);
  });
  after(async () => {
    await pool?.end();
    await server?.stop();
  });

  // With statistics of a nearly empty store, a scan seems cheaper than the 850 rows that an unanalyzed table seems to have.
  const analyzed = LOOKUPS.filter((query) => !/unanalyzed|USING \(store_key/.test(query));
  const drain = `${copyTasks("drained", 9_001, 9_200)} DELETE FROM kv WHERE key NOT LIKE '%//t/9001-d%' AND key NOT LIKE '%//t/9002-d%'`;
  for (const { s, setUp = [], queries = [...LOOKUPS, LATEST] } of [
    { s: "fresh" },
    { s: "missing" },
    {
      s: "unrelated",
      setUp: ["INSERT INTO kv SELECT int4send(n), 1, 1, 1, 0, '' FROM generate_series(1, 999) n; ANALYZE kv"],
    },
    { s: "drained", setUp: [drain, "VACUUM ANALYZE kv"], queries: analyzed },
  ]) {
    test(`does not depend on the number of tasks, with ${s} statistics`, async () => {
      await pool.query(
        `${migrationScript(schemaNamed(s))} SET search_path = ${s}, public; ALTER TABLE kv SET (autovacuum_enabled = off)`,
      );
      for (const statement of [...setUp, loadSample(s)]) await pool.query(statement);
      const counts = new Map();
      for (const [from, to] of [
        [1, 3_000],
        [3_001, 6_000],
      ]) {
        await pool.query(copyTasks(s, from, to) + (s === "fresh" ? "ANALYZE kv" : ""));
        for (const mode of ["auto", "force_generic_plan"]) {
          await pool.query(`SET plan_cache_mode = ${mode}`);
          for (const query of queries.filter((text) => mode === "auto" || text.includes("$1"))) {
            const plan = await explain(pool, query);
            const limit = Math.min(1_000, 1.4 * (counts.get(mode + query) ?? 1_000) + 10);
            assert.ok(plan.Plan["Actual Rows"] > 0, query);
            assert.ok(buffersOf(plan) <= limit, `${buffersOf(plan)} buffers, limit ${limit}: ${query}`);
            assert.ok(plan.Plan["Total Cost"] < 100_000, `exceeds the default jit_above_cost: ${query}`);
            counts.set(mode + query, buffersOf(plan));
          }
        }
      }
    });
  }
});

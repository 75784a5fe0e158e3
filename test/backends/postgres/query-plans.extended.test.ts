/**
 * A connection keeps its query plans until the next ANALYZE. Plans that were made while the tables were almost empty
 * must therefore also suit a burst that fills them.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { deleteOp, getOp, isAbsent, putOp } from "../../../src/client/kv/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { watchPrefix } from "./clients.ts";

const LIMIT = { timeoutMs: 60_000 };
const PATIENT = { ...LIMIT, connectTimeoutMs: 60_000, sessionTtlMs: 120_000 };
const GROWING_TABLES = ["kv", "log", "lease", "inbox"];
const LOG_PLANS = {
  autovacuum: "off",
  logging_collector: "on",
  log_rotation_age: 0,
  log_rotation_size: 0,
  session_preload_libraries: "auto_explain",
  "auto_explain.log_format": "json",
  "auto_explain.log_nested_statements": "on",
};

/** Returns the scans that visit a whole table. A scan directly below a LIMIT stops early. */
function fullScans(node, parent = {}) {
  const isScan = node["Node Type"].endsWith(" Scan") && GROWING_TABLES.includes(node["Relation Name"]);
  const isBounded =
    "Index Cond" in node || "TID Cond" in node || (parent["Node Type"] === "Limit" && !("Filter" in node));
  const own = isScan && !isBounded ? [`${node["Node Type"]} on ${node["Relation Name"]}`] : [];
  return [...own, ...(node.Plans ?? []).flatMap((child) => fullScans(child, node))];
}

async function useStore(q, pool, schema) {
  const { store } = q;
  for (const success of [
    [putOp("a", ""), putOp("b", "")],
    [putOp("a", ""), getOp("b")],
    [putOp("absent", ""), deleteOp("a"), deleteOp("b", "c")],
  ]) {
    assert.ok((await store.txn({ compare: [isAbsent("absent")], success, failure: [] })).succeeded);
  }
  const { id } = await store.grantLease(600);
  await store.keepLeaseAlive(id);
  await store.leaseState(id, true);
  await store.revokeLease(id);

  const type = q.tasks.define("double", async (n) => 2 * n);
  await using _worker = type.start();
  await using lock = await q.lock("guarded").acquire(LIMIT);
  const client = await pool.connect();
  await client.query("BEGIN ISOLATION LEVEL REPEATABLE READ");
  const tx = q.inTransaction(client);
  await tx.guard(lock);
  const task = await tx.submit(type, 1, { id: "from SQL" });
  await client.query("COMMIT");
  client.release();
  // A guard calls this only if its own snapshot proves nothing.
  await pool.query(`SELECT ${schema}.check_guards('1:61', 0)`);
  assert.equal(await task.result(LIMIT), 2);
  assert.equal((await type.page({ state: "done", order: "newest" })).tasks.length, 1);
  // So many watches read the log with a query of their own.
  await Promise.all(Array.from({ length: 70 }, (_, n) => watchPrefix(q, `watched/${n}`).ready));
  await store.compact((await q.kv.put("last", "")).revision);
}

describe("PostgreSQL's query plans", { skip: missing(POSTGRES) }, () => {
  test("visit no whole table, even if they are made while the tables are almost empty", async (t) => {
    const server = await PostgresServer.start({ settings: LOG_PLANS });
    const pool = server.pool();
    t.after(async () => {
      await pool.end();
      await server.stop();
    });
    const sizes = [0, 1, 5, 30];
    for (const size of sizes) {
      await using q = await connect(server.connectionString, { ...PATIENT, schema: `keys_${size}` });
      for (let n = 0; n < size; n++) await q.store.put(putOp(`${n}`, "", (await q.store.grantLease(600)).id).request);
    }
    await server.query("VACUUM ANALYZE");
    await server.query("ALTER ROLE CURRENT_USER SET auto_explain.log_min_duration = 0");
    for (const size of sizes) {
      await using q = await connect(server.connectionString, { ...PATIENT, schema: `keys_${size}` });
      await useStore(q, pool, `keys_${size}`);
    }
    await server.query("ALTER ROLE CURRENT_USER RESET auto_explain.log_min_duration");
    await server.query("DO $$ BEGIN RAISE LOG 'all plans are logged'; END $$");
    const log = await eventually(
      "the log is complete",
      async () => {
        const [{ text }] = await server.query("SELECT pg_read_file(pg_current_logfile()) AS text");
        assert.ok(text.includes("all plans are logged"));
        return text;
      },
      { withinMs: 15_000 },
    );

    const plans = Array.from(log.matchAll(/plan:\n(\t\{\n.*?\n\t\})\n/gs), ([, json]) => JSON.parse(json));
    assert.ok(plans.some((plan) => plan["Query Text"].includes("DELETE FROM")));
    const found = plans.flatMap(({ "Query Text": text, Plan }) =>
      fullScans(Plan).map((scan) => `${scan} in ${text.replace(/\s+/g, " ").slice(0, 130)}`),
    );
    assert.deepEqual([...new Set(found)], []);
  });
});

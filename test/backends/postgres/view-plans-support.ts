/** Fills a store with copies of real tasks, and lists the queries whose cost must not depend on their number. */
import assert from "node:assert/strict";
import { connect } from "../../../src/backends/postgres/index.ts";
import { until } from "./clients.ts";

export const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000, sessionTtlMs: 120_000 };
const HOUR = 3_600_000;

/** Saves the keys of a task in each stage, a worker and a lock in the table `sample`. Each ID starts with `ID-`. */
export async function recordSample(server) {
  await using q = await connect(server.connectionString, { ...PATIENT, schema: "recorded" });
  const type = q.tasks.type("job", { retry: () => HOUR, perKey: { concurrency: 1 } });
  const release = Promise.withResolvers();
  using _ = { [Symbol.dispose]: release.resolve };
  const handler = async ({ stage }, task) => {
    if (stage === "failed" || stage === "backingOff") throw new Error("failure");
    if (stage === "running") await release.promise;
    if (stage === "suspended") await task.receive("message");
    return stage;
  };
  type.work(handler, { concurrency: 4 });
  const stages = {
    running: { key: "key" },
    blockedByKey: { key: "key" },
    blockedByDependencies: { after: [type.handle("ID-running")] },
    delayed: { delayMs: HOUR },
    cancelled: { delayMs: HOUR },
    backingOff: {},
    suspended: {},
    done: {},
    failed: { attempts: 1 },
  };
  for (const [stage, options] of Object.entries(stages)) {
    const handle = await type.submit({ stage }, { ...options, id: `ID-${stage}` });
    if (stage === "cancelled") await handle.cancel();
    await until(async () => assert.equal((await handle.status()).stage, stage));
  }
  await q.tasks.type("idle").submit({}, { id: "ID-ready" });
  await q.lock("lock").acquire();
  await server.query(`CREATE TABLE sample AS TABLE recorded.kv;
    CREATE TABLE sample_leases AS SELECT id, ttl_seconds, expires + '1 day' FROM recorded.lease;
    CREATE TABLE orders AS SELECT type, id, store_key FROM recorded.inspect_tasks; ANALYZE orders;
    CREATE TABLE unanalyzed WITH (autovacuum_enabled = off) AS TABLE orders`);
}

export const loadSample = (s) => `INSERT INTO ${s}.kv TABLE sample; INSERT INTO ${s}.lease TABLE sample_leases;`;

/** Adds ten tasks for each number. They share the messages of their originals. */
export const copyTasks = (s, from, to) => `INSERT INTO ${s}.kv
  SELECT decode(replace(encode(key, 'escape'), 'ID-', n || '-'), 'escape'), create_revision, mod_revision, version, lease, value
  FROM generate_series(${from}, ${to}) n, sample WHERE key LIKE '%ID-%';`;

const IDS = "'ID-done', 'ID-failed', 'ID-running', 'ID-suspended', 'ID-delayed'";

/** Each has a result. `$1` is an array of IDs. */
export const LOOKUPS = [
  ...["", " AND t.type = 'job'"].flatMap((type) =>
    ["= 'ID-done'", `IN (${IDS})`, "= ($1)[1]", "= ANY ($1)", "IN (SELECT unnest($1))"].map(
      (condition) => `SELECT * FROM inspect_tasks t WHERE id ${condition}${type}`,
    ),
  ),
  ...["orders", "unanalyzed"].flatMap((table) => [
    ...["", " AND t.type = 'job'", " AND t.type = o.type"].flatMap((type) => [
      `SELECT * FROM ${table} o JOIN inspect_tasks t ON t.id = o.id${type}`,
      `SELECT * FROM ${table} o LEFT JOIN inspect_tasks t ON t.id = o.id${type}`,
      `SELECT * FROM ${table} o, LATERAL (SELECT stage FROM inspect_tasks t WHERE t.id = o.id${type} LIMIT 1) t`,
      `SELECT * FROM ${table} o WHERE EXISTS (SELECT FROM inspect_tasks t WHERE t.id = o.id AND stage = 'done'${type})`,
    ]),
    `SELECT * FROM ${table} JOIN inspect_tasks USING (store_key)`,
  ]),
  "SELECT * FROM inspect_tasks WHERE store_key = 'task/job//t/ID-done'",
  "SELECT * FROM inspect_tasks JOIN inspect_workers USING (session) WHERE id = 'ID-running'",
  "SELECT * FROM inspect_workers",
  "SELECT * FROM inspect_locks WHERE holds",
];

/** Runs a query as a prepared statement, and returns its plan. */
export async function explain(client, query) {
  const results = await client.query(`DEALLOCATE ALL; PREPARE query (text[]) AS ${query};
    EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON) EXECUTE query (ARRAY[${IDS}])`);
  return results[2].rows[0]["QUERY PLAN"][0];
}

export const buffersOf = ({ Plan }) => Plan["Shared Hit Blocks"] + Plan["Shared Read Blocks"];

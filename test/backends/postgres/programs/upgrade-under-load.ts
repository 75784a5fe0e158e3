/**
 * Upgrades a store of release 0.3 while a client of 0.3 submits and runs tasks, and prints the latency of its submits in
 * each phase. Exits with 1 if one takes a second during the upgrade. The argument is the number of stored tasks.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../src/backends/postgres/index.ts";
import { SCHEMA_VERSION } from "../../../../src/backends/postgres/sql/migrations.ts";
import { schemaNamed } from "../../../../src/backends/postgres/sql/schema.ts";
import { findTaskIndex } from "../../../../src/backends/postgres/sql/views/task-index.ts";
import { PostgresServer } from "../../../support/postgres-server.ts";
import { checkOut, importEntryPoint } from "../../../upgrades/releases.ts";
import { succeeds } from "../run-cli.ts";
import { PATIENT } from "../view-plans-support.ts";

const TASKS = Number(process.argv[2] ?? 1_000_000);
const ORIGINALS = 100;
const CONTROL_MS = 30_000;
const LONGEST_LOCK_WAIT = `SELECT coalesce(1000 * extract(epoch FROM max(clock_timestamp() - waitstart)), 0)::int AS ms
  FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE NOT granted AND application_name = 'released'`;

const released = await importEntryPoint(checkOut("c2809dd0", ["package.json", "src"]), "./postgres");
const server = await PostgresServer.start({ settings: { fsync: "on", shared_buffers: "128MB" } });
await using _server = { [Symbol.asyncDispose]: () => server.stop() };
const url = server.connectionString;
const observer = server.pool({ max: 1 });
await using _observer = { [Symbol.asyncDispose]: () => observer.end() };
await using old = await released.connect(`${url}?application_name=released`, PATIENT);

await old.tasks.type("stored").submitAll(Array.from({ length: ORIGINALS }, (_, input) => ({ input })));
// Each task has a record and a message.
await server.query(`INSERT INTO quorate.kv SELECT key || lpad(n::text, 6, '0')::bytea, create_revision, mod_revision, version, lease, value
  FROM quorate.kv, generate_series(2, ${Math.ceil(TASKS / ORIGINALS)}) n WHERE key LIKE 'task/stored//%/%'`);
for (const statement of ["VACUUM ANALYZE quorate.kv", "CHECKPOINT"]) await server.query(statement);
console.table(
  await server.query(`SELECT count(*) FILTER (WHERE key LIKE '%//t/%') AS tasks, count(*) AS keys,
    pg_size_pretty(pg_relation_size('quorate.kv')) AS size, (SELECT version FROM quorate.meta) FROM quorate.kv`),
);

const live = old.tasks.type("live");
await using _worker = live.work((n) => n, { concurrency: 8 });
await (await live.submit(0)).result();

async function measure(action) {
  const latencies = [];
  let lockWaitMs = 0;
  const over = new AbortController();
  const repeat = async (pauseMs, step) => {
    for (; !over.signal.aborted; await sleep(pauseMs)) await step();
  };
  const submit = async () => {
    const from = performance.now();
    await live.submit(1);
    latencies.push(performance.now() - from);
  };
  const sampleLocks = async () => {
    lockWaitMs = Math.max(lockWaitMs, (await observer.query(LONGEST_LOCK_WAIT)).rows[0].ms);
  };
  const startedAt = performance.now();
  const submitters = Array.from({ length: 4 }, () => repeat(50, submit));
  await Promise.all([...submitters, repeat(25, sampleLocks), action().finally(() => over.abort())]);
  latencies.sort((a, b) => a - b);
  const [medianMs, p99Ms, maxMs] = [0.5, 0.99, 1].map((p) =>
    Math.round(latencies[Math.ceil(p * latencies.length) - 1]),
  );
  const seconds = Math.round((performance.now() - startedAt) / 100) / 10;
  return { seconds, submits: latencies.length, medianMs, p99Ms, maxMs, lockWaitMs };
}

const before = await measure(() => sleep(CONTROL_MS));
const connecting = await measure(() => Promise.all([1, 2, 3].map(async () => (await connect(url)).close())));
assert.deepEqual(await server.query("SELECT version FROM quorate.meta"), [{ version: SCHEMA_VERSION }]);
const indexing = await measure(() => succeeds(["migrate", "--endpoints", url]));
assert.equal((await server.query(findTaskIndex(schemaNamed("quorate")))).length, 1);
const after = await measure(() => sleep(CONTROL_MS));
console.table({ before, connecting, indexing, after });
process.exitCode = Math.max(connecting.maxMs, indexing.maxMs) < 1_000 ? 0 : 1;

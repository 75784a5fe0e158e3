/**
 * Runs a steady load with the default history and autovacuum settings, and checks that no table or index keeps growing.
 * `QUORATE_STEADY_MINUTES` sets the duration.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/backends/postgres/index.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const MINUTE_MS = 60_000;
/** The log fills for five minutes, and must have stopped growing by the end of the second quarter. */
const MIN_MINUTES = 20;
const MINUTES = Number(process.env["QUORATE_STEADY_MINUTES"] ?? 60);
const ROUND_MS = 250;
const TASKS_PER_ROUND = 5;
const MESSAGES_PER_ROUND = 3;
const PAYLOAD = "x".repeat(100);
/** Steady growth would double a size between the second and the last quarter. */
const MAX_GROWTH = 1.2;
/** Small relations vary by this much with the timing of autovacuum. */
const SLACK_KIB = 256;

/** Returns the size of each table (with its TOAST data) and index, in KiB. */
async function sizes(pool) {
  const { rows } = await pool.query(
    `SELECT relname, (pg_table_size(oid) / 1024)::int AS kib FROM pg_class
     WHERE relnamespace = 'quorate'::regnamespace AND relkind IN ('r', 'i') ORDER BY relname`,
  );
  return Object.fromEntries(rows.map(({ relname, kib }) => [relname, kib]));
}

test("table and index sizes level off under steady load", { skip: missing(POSTGRES) }, async (t) => {
  assert.ok(MINUTES >= MIN_MINUTES, `QUORATE_STEADY_MINUTES is ${MINUTES}: use at least ${MIN_MINUTES}`);
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  const pool = stack.adopt(server.pool({ max: 1 }), (opened) => opened.end());
  const q = stack.use(await connect(server.connectionString, { connectTimeoutMs: MINUTE_MS, timeoutMs: MINUTE_MS }));
  const done = { tasks: 0, messages: 0 };
  const tasks = q.tasks.define("steady", () => ++done.tasks, { keepMs: 10_000 });
  const queue = q.queue("steady");
  stack.use(tasks.start({ concurrency: 8 }));
  stack.use(
    queue.process(
      () => {
        done.messages++;
      },
      { concurrency: 8 },
    ),
  );

  const samples = [];
  const started = performance.now();
  let rounds = 0;
  while (samples.length < MINUTES) {
    await Promise.all([
      ...Array.from({ length: TASKS_PER_ROUND }, () => tasks.submit(PAYLOAD)),
      ...Array.from({ length: MESSAGES_PER_ROUND }, () => queue.send(PAYLOAD)),
      q.lock(`steady/${rounds}`).run(() => undefined),
    ]);
    const elapsedMs = performance.now() - started;
    await sleep(Math.max(0, ++rounds * ROUND_MS - elapsedMs));
    if (elapsedMs < (samples.length + 1) * MINUTE_MS) continue;
    samples.push(await sizes(pool));
    console.log(`minute ${samples.length}: ${JSON.stringify(done)}, KiB: ${JSON.stringify(samples.at(-1))}`);
  }
  await eventually(
    "all work is done",
    () => assert.ok(done.tasks >= rounds * TASKS_PER_ROUND && done.messages >= rounds * MESSAGES_PER_ROUND),
    { withinMs: MINUTE_MS },
  );

  const peak = (name, quarter) =>
    Math.max(...samples.slice(((quarter - 1) * MINUTES) / 4, (quarter * MINUTES) / 4).map((sample) => sample[name]));
  const peaks = Object.keys(samples[0]).map((name) => ({ name, second: peak(name, 2), last: peak(name, 4) }));
  for (const { name, second, last } of peaks) t.diagnostic(`${name}: ${second} KiB, then ${last} KiB`);
  const growing = peaks.filter(({ second, last }) => last > second * MAX_GROWTH + SLACK_KIB);
  assert.deepEqual(growing, []);
});

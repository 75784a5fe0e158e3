import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/backends/postgres/index.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const ROUNDS = 9;
const PER_ROUND = 60;
const LIMIT = { timeoutMs: 120_000 };

test("completing transactions give the exact sum while workers are killed and paused and the server crashes", {
  skip: missing(POSTGRES),
  timeout: 900_000,
}, async () => {
  await using running = new AsyncDisposableStack();
  const server = running.adopt(await PostgresServer.start(), (each) => each.stop());
  const pool = running.adopt(
    server.pool().on("error", () => undefined),
    (each) => each.end(),
  );
  await pool.query("CREATE TABLE balances AS SELECT id, 0 AS total FROM generate_series(0, 15) id");
  const q = running.use(await connect(server.connectionString, { connectTimeoutMs: 60_000, ...LIMIT }));
  const type = q.tasks.type("deposit");
  const command = [
    "--no-warnings",
    join(import.meta.dirname, "programs/depositing-worker.ts"),
    server.connectionString,
  ];
  const startWorker = () =>
    running.adopt(
      spawn(process.execPath, command, { stdio: ["ignore", "ignore", "inherit"] }),
      (each) => void each.kill("SIGKILL"),
    );
  const workers = [startWorker(), startWorker()];
  const until = (what, check) => eventually(what, check, { withinMs: LIMIT.timeoutMs });
  const faults = [
    (at) => void (workers[at].kill("SIGKILL"), (workers[at] = startWorker())),
    (at) => delay(6_000, workers[at].kill("SIGSTOP")).then(() => workers[at].kill("SIGCONT")),
    () => server.kill().then(() => server.restart()),
  ];
  let [sum, repeated] = [0, 0];
  for (let round = 0; round < ROUNDS; round++) {
    await until("both workers run", async () => assert.equal(await type.workerCount(), 2));
    const amounts = Array.from({ length: PER_ROUND }, (_, n) => round * PER_ROUND + n + 1);
    const handles = await until("the tasks are submitted", () =>
      type.submitAll(amounts.map((input) => ({ input, id: `${input}` }))),
    );
    const batched = await until("the batches are submitted", () =>
      q.tasks.type("deposits").submitAll(amounts.map((input) => ({ input, id: `${input}` }))),
    );
    await Promise.any(handles.map((handle) => handle.result(LIMIT)));
    // The workers' tasks run in step, and one whose last commit precedes the fault needs no further attempt.
    await delay(25 * round);
    await faults[round % faults.length](round % 2);
    assert.deepEqual(await Promise.all(handles.map((handle) => handle.result(LIMIT))), amounts);
    assert.deepEqual(await Promise.all(batched.map((handle) => handle.result(LIMIT))), amounts);
    for (const handle of handles) repeated += (await handle.status()).attempts - 1;
    for (const amount of amounts) sum += 3 * amount;
    const { rows } = await until("the server responds", () => pool.query("SELECT sum(total)::int FROM balances"));
    assert.equal(rows[0].sum, sum);
  }
  assert.ok(repeated > 0, "no fault has interrupted a task");
});

/** Completions that fail at every point share two connections with unrelated writers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/backends/postgres/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

// The faults overlap queries on one connection on purpose, which `pg` deprecates.
process.noDeprecation = true;

const LIMIT = { timeoutMs: 240_000 };
const ROUNDS = 2;
const FAILING = "SELECT 1 / 0";
const raise = () => Promise.reject(new Error("injected"));

/** Each runs in a transaction, and throws. `calls` starts Quorate's calls. */
const FAULTS = [
  ({ client, calls }) => Promise.all([client.query(FAILING), calls()]),
  ({ client, calls }) => Promise.all([calls(), client.query(FAILING)]),
  ({ calls }) => calls().then(raise),
  ...[0, 1, 2, 3, 4, 6].map((statements) => ({ client, calls }) => {
    const fail = async () => {
      for (let n = 0; n < statements; n++) await client.query("SELECT");
      await raise();
    };
    return Promise.all([calls(), fail()]);
  }),
  ...[1, 4, 16].map(
    (ms) =>
      ({ calls }) =>
        Promise.all([calls(), delay(ms).then(raise)]),
  ),
];
const PLANS = FAULTS.flatMap((_, fault) =>
  [false, true].flatMap((writesFirst) =>
    ["attempt", "loop", "savepoint"].map((retry) => ({ fault, writesFirst, retry })),
  ),
);

for (const kind of ["task", "step", "batch"]) {
  test(`each ${kind} is paid once, and no unrelated writer is affected`, {
    skip: missing(POSTGRES),
    timeout: 900_000,
  }, async () => {
    await using running = new AsyncDisposableStack();
    const server = running.adopt(await PostgresServer.start(), (each) => each.stop());
    const pool = running.adopt(
      server.pool({ max: 2 }).on("error", () => undefined),
      (each) => each.end(),
    );
    await pool.query("CREATE TABLE paid (id text, round int); CREATE TABLE visits (n int)");
    const q = running.use(
      await connect(server.connectionString, { connectTimeoutMs: 60_000, sessionTtlMs: 60_000, ...LIMIT }),
    );
    const transaction = async (body) => {
      const client = await pool.connect();
      try {
        await client.query("BEGIN");
        await body(client);
        assert.equal((await client.query("COMMIT")).command, "COMMIT");
      } catch (error) {
        await client.query("ROLLBACK");
        throw error;
      } finally {
        client.release();
      }
    };
    const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => delay(2, { value }) } };
    const receipts = q.tasks.type("receipt", { schema });
    const pay = async ({ fault, writesFirst, retry, round }, task, context) => {
      const body = async (client, run) => {
        const tx = q.inTransaction(round % 2 ? { query: (...statement) => client.query(...statement) } : client);
        const complete = () => (kind === "batch" ? tx.completeAll([context], [round]) : tx.complete(context, round));
        const write = () => client.query("INSERT INTO paid VALUES ($1, $2)", [task.id, round]);
        if (writesFirst) await write();
        await run({ client, calls: () => Promise.all([complete(), tx.guard(task), tx.submit(receipts, 1)]) });
        if (!writesFirst) await write();
      };
      if (context.attempt === 1) {
        await transaction(async (client) => {
          if (retry !== "savepoint") return await body(client, FAULTS[fault]);
          await client.query("SAVEPOINT s");
          await body(client, FAULTS[fault]).catch(() => client.query("ROLLBACK TO s"));
          await delay(20);
        }).catch(() => undefined);
        if (retry !== "loop") await delay(40).then(raise);
      }
      await transaction((client) => body(client, ({ calls }) => calls()));
      await raise();
    };
    const type = q.tasks.type("pay", { attempts: 2, retry: () => 1 });
    const handler = (plan, task) =>
      kind === "step" ? task.step("s", (step) => pay(plan, task, step)) : pay(plan, task, task);
    const worker =
      kind === "batch"
        ? type.workBatch(([task]) => handler(task.input, task), { size: 1, concurrency: 3 })
        : type.work(handler, { concurrency: 3 });
    worker.on("failed", () => undefined);

    const [stop, disturbed] = [new AbortController(), []];
    const visit = async (client) => {
      await client.query("INSERT INTO visits VALUES (1)");
      await delay(15);
      const locks = await client.query("SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory'");
      if (locks.rowCount > 0) disturbed.push("holds another transaction's lock");
    };
    const writers = [1, 2].map(async () => {
      while (!stop.signal.aborted) await transaction(visit).catch(({ message }) => disturbed.push(message));
    });
    running.defer(async () => {
      stop.abort();
      await Promise.all(writers);
    });

    // Every round reuses the IDs, while rows of earlier completions may still exist.
    for (let round = 0; round < ROUNDS; round++) {
      const handles = await type.submitAll(PLANS.map((plan, at) => ({ input: { ...plan, round }, id: `${at}` })));
      const results = await Promise.all(handles.map((each) => each.result(LIMIT).catch(({ message }) => message)));
      const { rows } = await pool.query("SELECT id FROM paid WHERE round = $1", [round]);
      const wrong = PLANS.filter(
        (_, at) => results[at] !== round || rows.filter(({ id }) => id === `${at}`).length !== 1,
      );
      assert.equal(wrong.length, 0, `${wrong.length} are not paid exactly once: ${JSON.stringify(wrong)}`);
      assert.deepEqual(disturbed, []);
      await Promise.all(handles.map((each) => each.remove()));
    }
    while ((await pool.query("SELECT FROM quorate.inbox")).rowCount > 0) await delay(50);
    assert.equal((await receipts.length()).waiting, ROUNDS * PLANS.length);
  });
}

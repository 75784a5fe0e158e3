/** A SQL transaction in a hook. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import pg from "pg";
import { connect } from "../../../src/backends/postgres/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT } from "./guard-support.ts";

test("a hook's transaction commits exactly the work that stands", {
  skip: missing(POSTGRES),
  timeout: 120_000,
}, async (t) => {
  const server = await PostgresServer.start();
  const pool = new pg.Pool({ connectionString: server.connectionString, max: 2 });
  t.after(() => pool.end().then(() => server.stop()));
  await pool.query("CREATE TABLE rows (name text UNIQUE DEFERRABLE INITIALLY DEFERRED)");
  const current = new AsyncLocalStorage<pg.PoolClient>();
  const inTransaction = async (next) => {
    const client = await pool.connect();
    try {
      await client.query("BEGIN");
      await current.run(client, next);
      await client.query("COMMIT");
    } catch (error) {
      await client.query("ROLLBACK");
      throw error;
    } finally {
      client.release();
    }
  };
  const types = new Set();
  await using q = await connect(server.connectionString, {
    hooks: {
      run({ type }, next) {
        types.add(type);
        return type === "plain" ? inTransaction(next) : next();
      },
      step: (_, next) => inTransaction(next),
    },
  });
  /** The first attempt throws, and the second one's COMMIT fails. */
  const write = async (name, context) => {
    const client = current.getStore();
    await client.query("INSERT INTO rows SELECT $1 FROM generate_series(1, $2)", [name, context.attempt === 2 ? 2 : 1]);
    if (context.attempt === 1) throw new Error("failed after its write");
    return await q.inTransaction(client).complete(context, context.attempt);
  };
  const options = { retry: { baseMs: 1 } };
  const plain = q.tasks.define("plain", (name, task) => write(name, task), options);
  const flow = q.tasks.define(
    "flow",
    async (name, task) => [await task.step("write", (step) => write(name, step)), await task.receive("approval")],
    options,
  );
  const errors = [];
  plain.start().on("failed", ({ error }) => errors.push(error.code ?? error.message));
  flow.start({ concurrency: 4 });

  // More workflows wait than the pool has connections.
  const flows = await flow.submitAll(["a", "b", "c", "d"].map((input) => ({ input })));
  assert.equal(await plain.run("e", LIMIT), 3);
  await inTransaction(async () => {
    for (const handle of flows) await q.inTransaction(current.getStore()).send(handle, "approval", true);
  });
  for (const handle of flows) assert.deepEqual(await handle.result(LIMIT), [3, true]);
  const { rows } = await pool.query("SELECT string_agg(name, '' ORDER BY name) AS names FROM rows");
  assert.deepEqual([rows[0].names, errors], ["abcde", ["failed after its write", "23505"]]);
  assert.deepEqual(types, new Set(["plain", "flow"]), "the tasks of tx.send have no hooks");
});

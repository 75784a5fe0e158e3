/** An application with a client, a pool and a table of its own, for the tests of `tx.guard`. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import pg from "pg";
import { connect } from "../../../src/backends/postgres/index.ts";
import { eventually } from "../../support/eventually.ts";

export const LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
export const LIMIT = { timeoutMs: 60_000 };

/** @param poolUrl where the application's own connections go */
export async function application(url, options = {}, poolUrl = url) {
  const schema = randomUUID();
  const table = `"${schema}".app_rows`;
  const defaults = { schema, connectTimeoutMs: 60_000, sessionTtlMs: 60_000, guardTimeoutMs: 120_000, ...LIMIT };
  const q = await connect(url, { ...defaults, ...options });
  const pool = new pg.Pool({ connectionString: poolUrl }).on("error", () => undefined);
  const open = new Set();
  const admin = async (text) => {
    const client = new pg.Client(url);
    await client.connect();
    await client.query(text).finally(() => client.end());
  };
  await admin(`CREATE TABLE ${table} (id int GENERATED ALWAYS AS IDENTITY, value text);
    GRANT ALL ON ${table} TO PUBLIC`);
  return {
    q,
    pool,
    schema,
    table,
    /** Runs statements as the store's role. */
    admin,
    async begin(level = "READ COMMITTED") {
      const client = await pool.connect();
      open.add(client);
      await client.query(`BEGIN ISOLATION LEVEL ${level}`);
      return {
        client,
        guard: (...held) => q.inTransaction(client).guard(...held),
        insert: (value) => client.query(`INSERT INTO ${table} (value) VALUES ($1)`, [value]),
        /** Returns `COMMIT`, or `ROLLBACK` if the transaction had failed. */
        async commit() {
          const { command } = await client.query("COMMIT");
          if (open.delete(client)) client.release();
          return command;
        },
      };
    },
    rows: async () => (await pool.query(`SELECT value FROM ${table} ORDER BY id`)).rows.map(({ value }) => value),
    waitsForLock: ({ client }) =>
      eventually(
        "the transaction waits for a lock",
        async () => {
          const waiting = await pool.query("SELECT FROM pg_locks WHERE pid = $1 AND NOT granted", [client.processID]);
          assert.equal(waiting.rowCount, 1);
        },
        { withinMs: 10_000 },
      ),
    async [Symbol.asyncDispose]() {
      for (const client of open) client.release(true);
      open.clear();
      await pool.end();
      await q.close();
    },
  };
}

/** Asserts that a deletion runs out of time. On a loaded machine, an attempt may be in flight at that moment. */
export function assertBlocked(deletion) {
  return assert.rejects(deletion, { code: /^(TIMEOUT|OUTCOME_UNKNOWN)$/ });
}

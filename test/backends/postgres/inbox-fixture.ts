/** A schema of its own for each test of transactional enqueueing. */
import { randomUUID } from "node:crypto";
import pg from "pg";
import { connect } from "../../../src/backends/postgres/index.ts";
import { eventually } from "../../support/eventually.ts";

const warnings = [];
process.on("warning", (warning) => warnings.push(warning));

export const WAIT = { timeoutMs: 60_000 };

export async function openSchema(t, url) {
  const schema = `s${randomUUID().replaceAll("-", "")}`;
  const pool = new pg.Pool({ connectionString: url }).on("error", () => undefined);
  const [clients, connections] = [[], []];
  t.after(async () => {
    for (const connection of connections) connection.release(true);
    await Promise.all([...clients.map((client) => client.close()), pool.end()]);
  });
  const open = async (target = url, options = {}) => {
    const client = await connect(target, { schema, connectTimeoutMs: 60_000, timeoutMs: 30_000, ...options });
    clients.push(client);
    return client;
  };
  const q = await open();
  const connection = async () => {
    connections.push(await pool.connect());
    return connections.at(-1);
  };
  const rows = async () => (await pool.query(`SELECT * FROM ${schema}.inbox ORDER BY id`)).rows;
  return {
    schema,
    q,
    pool,
    open,
    connection,
    rows,
    /** Runs `work` in a transaction, which it ends with `end`, or rolls back after an error. */
    transact: async (work, { isolation = "READ COMMITTED", end = "COMMIT" } = {}) => {
      const client = await pool.connect();
      try {
        await client.query(`BEGIN ISOLATION LEVEL ${isolation}`);
        const result = await work(q.inTransaction(client), client);
        await client.query(end);
        return result;
      } catch (error) {
        await client.query("ROLLBACK");
        throw error;
      } finally {
        client.release();
      }
    },
    /** Calls the SQL function with the arguments `args`, and returns the task's ID. */
    submit: async (args, values = []) => {
      return (await pool.query(`SELECT ${schema}.submit(${args}) AS id`, values)).rows[0].id;
    },
    untilRows: (count) =>
      until(`the inbox has ${count} rows`, async () => {
        const found = await rows();
        return found.length === count && found;
      }),
    untilWarned: (pattern) =>
      until(`a warning matches ${pattern}`, () =>
        warnings.some(
          ({ code, message }) => code === "QUORATE_INBOX" && message.includes(schema) && pattern.test(message),
        ),
      ),
  };
}

/** Returns the first result of `check` that is truthy. */
export function until(description, check) {
  const attempt = async () => (await check()) || Promise.reject(new Error("not yet"));
  return eventually(description, attempt, { withinMs: 15_000 });
}

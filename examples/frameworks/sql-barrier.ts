// An idempotency barrier for saga steps, in PostgreSQL. Requires `npm install pg`.
import { Pool, type PoolClient } from "pg";
import { sqlBarrier } from "quorate";

const pool = new Pool({ connectionString: process.env.POSTGRES_URL });
// Without these listeners, a lost connection ends the process.
pool.on("error", console.error); // idle connections
pool.on("connect", (client) => client.on("error", console.error)); // borrowed connections
const barrier = sqlBarrier<PoolClient>({
  dialect: "postgres",
  async transaction(work) {
    const client = await pool.connect();
    try {
      await client.query("begin");
      const result = await work(client);
      await client.query("commit");
      return result;
    } catch (error) {
      await client.query("rollback").catch(() => undefined);
      throw error;
    } finally {
      client.release();
    }
  },
  async query(client, text, values) {
    const { rows, rowCount } = await client.query(text, [...values]);
    return { rows, affected: rowCount ?? 0 };
  },
});
await pool.query(barrier.createTable);

// The key is the step's context.key, sent with the request.
await barrier.once("saga/order/42/place/run", async (client) => {
  await client.query("insert into orders (id) values (42)");
});
await pool.end();

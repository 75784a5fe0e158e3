/** Adds each task's amount to a balance twice: in a step, and when the task completes. Batches add it once. It deduplicates nothing. */
import { setTimeout as delay } from "node:timers/promises";
import pg from "pg";
import { connect } from "../../../../src/backends/postgres/index.ts";

const [url] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString: url, options: "-c synchronous_commit=off" });
pool.on("error", () => undefined).on("connect", (client) => client.on("error", () => undefined));
const q = await connect(url, { sessionTtlMs: 3_000, guardTimeoutMs: 1_000, connectTimeoutMs: 120_000 });

const deposit = (context, amount) => transact(amount, (tx) => tx.complete(context, amount));

async function transact(amount, complete) {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    await client.query("UPDATE balances SET total = total + $1 WHERE id = $1 % 16", [amount]);
    await complete(q.inTransaction(client));
    await delay(10);
    await client.query("COMMIT");
    client.release();
  } catch (error) {
    client.release(true);
    throw error;
  }
  // Many faults then come between the commit and the stored result.
  await delay(100);
}

const handler = async (amount, task) => {
  await deposit(task, await task.step("first", (step) => deposit(step, amount)));
};
q.tasks.define("deposit", handler, { attempts: Number.POSITIVE_INFINITY, retry: () => 100 }).start({ concurrency: 4 });

async function depositAll(tasks) {
  const amounts = tasks.map(({ input }) => input);
  await transact(
    amounts.reduce((sum, amount) => sum + amount),
    (tx) => tx.completeAll(tasks, amounts),
  );
}
q.tasks.type("deposits", { attempts: Number.POSITIVE_INFINITY, retry: () => 100 }).workBatch(depositAll, { size: 4 });

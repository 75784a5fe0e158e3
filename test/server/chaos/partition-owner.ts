/**
 * A process of `partition-owners.extended.test.ts`. Its handlers make guarded writes when they start, while they run
 * and when their signal aborts. On PostgreSQL, each write also inserts a row in a guarded SQL transaction.
 */
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect } from "../../../src/index.ts";

const [url, name, count] = process.argv.slice(2);
const pool = url.startsWith("postgres") ? new pg.Pool({ connectionString: url }) : null;
pool?.on("error", console.error).on("connect", (client) => client.on("error", console.error));
const options = { connectTimeoutMs: 60_000, timeoutMs: 60_000 };
const postgres = pool && (await connectPostgres(url, options));
const q = postgres ?? (await connect(url.split(","), options));

const stop = new AbortController();
let mustPause = false;
process.on("SIGTERM", () => stop.abort());
process.on("message", () => (mustPause = true)).on("disconnect", () => process.exit(1));
process.channel.unref();

function pause() {
  process.kill(process.pid, "SIGSTOP");
}

/** A pause comes after the client has checked its hold, so that only the store can refuse the write. */
async function put(hold, record) {
  const writing = q
    .guard(hold)
    .put(`writes/${record.partition}/${record.fence}/${record.kind}`, JSON.stringify(record));
  if (record.kind === "paused" && pool === null) pause();
  await writing;
}

async function insert(hold, record) {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    await postgres.inTransaction(client).guard(hold);
    if (record.kind === "paused") pause();
    await client.query("INSERT INTO writes (record) VALUES ($1)", [record]);
    await client.query("COMMIT");
    client.release();
  } catch (error) {
    client.release(true);
    throw error;
  }
}

await q.partitions("rooms", { count: Number(count), handOverMs: 120_000 }).own(
  async ({ partition, hold, signal }) => {
    const write = async (kind) => {
      const record = { name, partition, fence: Number(hold.fence), kind };
      const results = await Promise.allSettled((pool ? [put, insert] : [put]).map((each) => each(hold, record)));
      const outcomes = results.map((result) => (result.status === "fulfilled" ? "ok" : result.reason.code));
      if (kind !== "serve") process.send({ ...record, outcomes });
    };
    await write("start");
    while (!signal.aborted) {
      const kind = mustPause ? "paused" : "serve";
      mustPause = false;
      await write(kind);
      await sleep(250);
    }
    await write("save");
  },
  { value: name, signal: stop.signal },
);
await q.close();
await pool?.end();

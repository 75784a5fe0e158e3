/**
 * Writes a record through the application's own pool, ends that pool, and must then exit by itself. The arguments are
 * the database URL, and `close` or `keep` to say whether the participant is closed too.
 */
import { mariadb } from "../../../src/transactions/databases/mariadb/mariadb.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";

const [url = "", ending = ""] = process.argv.slice(2);
const call = { timeoutMs: 60_000 };
const pool = url.startsWith("postgres")
  ? new (await import("pg")).Pool({ connectionString: url, idleTimeoutMillis: 0 })
  : (await import("mysql2/promise")).createPool(url);
const participant = "getConnection" in pool ? mariadb("exit", pool) : postgres("exit", pool);
await participant.records?.ready(call);
const written = await participant.records?.replace(ending, null, "x", call);
await pool.end();
if (ending === "close") await participant.close();
process.stdout.write(`${written}`);

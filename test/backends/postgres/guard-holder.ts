/** A process that guards a transaction and writes a row. After a line on its input, it reports whether it could commit. */
import { once } from "node:events";
import pg from "pg";
import { connect } from "../../../src/backends/postgres/index.ts";

const [url, schema, statement] = process.argv.slice(2);
await using q = await connect(url, { schema, sessionTtlMs: 5_000, connectTimeoutMs: 60_000, guardTimeoutMs: 120_000 });
const client = new pg.Client(url);
await client.connect();
const lock = await q.lock("a").acquire();
await client.query("BEGIN");
await q.inTransaction(client).guard(lock);
await client.query(`INSERT INTO "${schema}".app_rows (value) VALUES ('paused')`);
client.query(statement).catch(() => undefined);
console.log("guarded");
await once(process.stdin, "data");
console.log(
  await client.query("COMMIT").then(
    ({ command }) => command,
    () => "failed",
  ),
);
await client.end();

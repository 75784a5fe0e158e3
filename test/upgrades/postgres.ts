/** Records and loads a release's PostgreSQL schema, as an SQL dump that any later server version can read. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import type { Quorate } from "../../src/index.ts";
import type { PostgresServer } from "../support/postgres-server.ts";
import { output } from "../support/programs.ts";
import { WAIT } from "./scenarios/scenario.ts";

const INBOX = "inbox";
const RELAYED = "inbox-relayed";

/** Closes the client as if it had crashed, and leaves committed rows of each kind in the inbox. */
export async function crashWithInboxRows(q, server: PostgresServer): Promise<void> {
  const pool = server.pool({ max: 1 });
  const client = await pool.connect();
  await client.query("BEGIN");
  await q.inTransaction(client).submit(q.tasks.type(INBOX), "from a client", { id: "client" });
  await q.inTransaction(client).send(q.queue(INBOX), "message");
  const unique = { key: "k", until: "finished" };
  await q.inTransaction(client).submit(q.tasks.type(RELAYED), "relayed", { unique });
  await client.query(`SELECT quorate.submit('${INBOX}', '"from SQL"', id => 'sql')`);
  await q.store.close();
  await client.query("COMMIT");
  client.release();
  await pool.end();
  assert.deepEqual(await server.query("SELECT count(*)::int FROM quorate.inbox"), [{ count: 4 }]);
}

export async function assertInboxRowsRun(q: Quorate): Promise<void> {
  const type = q.tasks.define(INBOX, (input) => input);
  await using _worker = type.start();
  const results = await Promise.all(["client", "sql"].map((id) => type.handle(id).result(WAIT)));
  assert.deepEqual(results, ["from a client", "from SQL"]);
  await using consumer = q.queue(INBOX).consumer();
  assert.equal((await consumer.receive(WAIT))[0]?.value, "message");
}

/** Only the fixtures of 0.13 and later have this row. */
export async function assertInboxRelayRuns(q: Quorate): Promise<void> {
  const ran = Promise.withResolvers();
  await using _worker = q.tasks.type(RELAYED).work((input) => ran.resolve(input));
  assert.equal(await ran.promise, "relayed");
}

export async function dump(server: PostgresServer, file: string): Promise<void> {
  await output(server.program("pg_dump"), [
    "--schema=quorate",
    "--no-owner",
    `--file=${file}`,
    server.connectionString,
  ]);
}

/**
 * Loads a dump, and makes it look like the same server shortly after a restart. Otherwise a client would treat it as a
 * restored backup, and discard the history.
 */
export async function loadAsRestarted(server: PostgresServer, file: string): Promise<void> {
  const input = `${readFileSync(file, "utf8")}
    UPDATE quorate.meta SET history = quorate.server_history();
    UPDATE quorate.log SET written = now();`;
  await output(server.program("psql"), ["--no-psqlrc", "--set=ON_ERROR_STOP=1", server.connectionString], { input });
}

/** Clients of the latest release and current ones share the relays of `tx.submit`, also during an upgrade of the schema. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as current from "../../../src/backends/postgres/index.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/script.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const WAIT = { timeoutMs: 60_000 };
const PATIENT = { ...WAIT, connectTimeoutMs: 60_000, sessionTtlMs: 120_000 };
const debounce = { key: "ada", windowMs: 600_000, collect: { maxItems: 100 } };
const replacing = { delayMs: 600_000, unique: { key: "booking", until: "finished", onConflict: "replace" } };

process.removeAllListeners("warning");

test(`a rolling upgrade from ${LATEST} applies each pending relay once, in order`, {
  skip: missing(POSTGRES) || missingHistory(LATEST),
}, async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start({ settings: { fsync: "off" } }), (each) => each.stop());
  const pool = stack.adopt(server.pool(), (each) => each.end());
  const connect = async (library, url = server.connectionString) => stack.use(await library.connect(url, PATIENT));
  const version = async () => (await server.query("SELECT version FROM quorate.meta"))[0].version;
  const work = (q) => ["digest", "reminder"].map((name) => q.tasks.type(name).work(() => {}));
  const drain = (workers) => Promise.all(workers.map((worker) => worker.drain()));
  const [items, relays] = [[], []];
  const settled = () => Promise.all(relays.map((relay) => relay.result(WAIT)));
  /** Submits the next number as an item and as a replacement, and returns the function that commits. */
  const begin = async (q) => {
    const client = stack.adopt(await pool.connect(), (each) => each.release());
    const [tx, item] = [q.inTransaction(client), items.length + 1];
    await client.query("BEGIN");
    const own = [
      await tx.submit(q.tasks.type("digest"), [item], { debounce }),
      await tx.submit(q.tasks.type("reminder"), item, replacing),
    ];
    items.push(item);
    return () => client.query("COMMIT").then(() => relays.push(...own));
  };
  const submit = async (...clients) => {
    for (const q of clients) await (await begin(q))();
  };
  const pending = async (q, name) => {
    const type = q.tasks.type(name);
    const tasks = await Array.fromAsync(type.list({ state: "waiting" }));
    return await Promise.all(tasks.map(async ({ id }) => (await type.handle(id).status({ details: true })).input));
  };

  const old = await connect(await importLatest("./postgres"));
  const releasedVersion = await version();
  const { id } = schemaNamed("quorate");
  await server.query(`CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA ${id} TO app;
      ${["TABLES", "SEQUENCES"].map((kind) => `GRANT ALL ON ALL ${kind} IN SCHEMA ${id} TO app;`).join("")}`);
  const unprivileged = await connect(current, server.connectionString.replace(/\/\/\w+@/, "//app@"));
  await submit(old, unprivileged);
  assert.equal(await version(), releasedVersion);

  // The upgrade does not wait for a transaction that has inserted into the inbox.
  const commit = await begin(old);
  const q = await connect(current);
  assert.equal(await version(), SCHEMA_VERSION);
  await commit();

  await submit(q, old);
  const oldWorkers = work(old);
  await settled();
  assert.deepEqual([await pending(q, "digest"), await pending(q, "reminder")], [[items], [items.at(-1)]]);
  const workers = work(q);
  await submit(unprivileged, old);
  await drain([...oldWorkers, ...workers]);
  await submit(q, old);
  work(q);
  await settled();
  assert.deepEqual([await pending(q, "digest"), await pending(q, "reminder")], [[items], [items.at(-1)]]);
});

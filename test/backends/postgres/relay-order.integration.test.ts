/** The order in which the relays of one key, and plain submissions between them, take effect. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { putOp } from "../../../src/client/kv/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { passedRelays } from "../../upgrades/scenarios/relays.ts";
import { openSchema, WAIT } from "./inbox-fixture.ts";

const LATER_MS = 600_000;
const replacing = (key) => ({ delayMs: LATER_MS, unique: { key, until: "finished", onConflict: "replace" } });
const debouncing = (key) => ({ debounce: { key, windowMs: LATER_MS } });
const REPLACEMENTS = Object.entries({ unique: replacing, debounce: debouncing });

async function pendingInputs(type) {
  const tasks = await Array.fromAsync(type.list({ stage: "delayed" }));
  return await Promise.all(tasks.map(async ({ id }) => (await type.handle(id).status({ details: true })).input));
}

async function marksIn({ pool, schema }) {
  return (await pool.query(`SELECT key, value FROM ${schema}.kv WHERE position('//unique/passed/' IN key) > 0`)).rows;
}

/** Two transactions submit, and then commit in the other order. `begin` prepares each. */
async function overlap({ q, connection }, type, options, begin = "BEGIN") {
  const clients = [await connection(), await connection()];
  const relays = [];
  for (const [at, client] of clients.entries()) {
    await client.query(begin);
    const inputs = ["Monday", "Friday"][at];
    await q.inTransaction(client).submit(type, `early ${inputs}`, options);
    relays.push(await q.inTransaction(client).submit(type, inputs, options));
  }
  for (const client of clients.toReversed()) await client.query("COMMIT");
  await using _worker = type.work(() => {});
  for (const relay of relays) await relay.result(WAIT);
  return await pendingInputs(type);
}

describe("the relays of a key", { skip: missing(POSTGRES), concurrency: 3 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start({ settings: { fsync: "off" } })));
  after(() => server?.stop());
  const open = (t) => openSchema(t, server.connectionString);

  for (const [name, optionsOf] of REPLACEMENTS) {
    test(`with ${name}, follow their commits, also if they are serializable`, async (t) => {
      const setup = await open(t);
      const begin = "BEGIN ISOLATION LEVEL SERIALIZABLE";
      assert.deepEqual(await overlap(setup, setup.q.tasks.type("t"), optionsOf("k"), begin), ["Monday"]);
      assert.deepEqual((await setup.pool.query(`TABLE ${setup.schema}.relay_order`)).rows, []);
      assert.deepEqual(await marksIn(setup), []);
    });

    test(`with ${name}, do not undo a later plain submission, even a cancelled one`, async (t) => {
      const setup = await open(t);
      const { q, transact } = setup;
      const type = q.tasks.type(`a "tÿpe"`);
      const relay = (input, key) => transact((tx) => tx.submit(type, input, optionsOf(key)));
      const stale = [await relay("Monday", "l'é/1"), await relay("Tuesday", "l'é/1")];
      const kept = await type.submit("Friday", optionsOf("l'é/1"));
      const others = [await relay("stale", "cancelled"), await relay("stale", "moved")];
      await (await type.submit("cancelled", optionsOf("cancelled"))).cancel();
      await type.submit("plain", optionsOf("moved"));
      others.push(await relay("Sunday", "moved"));
      type.work(() => {});
      for (const each of stale) assert.deepEqual(await each.result(WAIT), { id: kept.id, duplicate: true });
      for (const each of others) await each.result(WAIT);
      assert.deepEqual(await pendingInputs(type), ["Friday", "Sunday"]);
      assert.deepEqual(await marksIn(setup), []);
    });
  }

  test("follow their commits behind PgBouncer", { skip: missing(PGBOUNCER) }, async (t) => {
    const pooler = await Pgbouncer.start(server, { app: { mode: "transaction", size: 4 } });
    const setup = await openSchema(t, pooler.url("app"));
    t.after(() => pooler.stop());
    for (const [name, optionsOf] of REPLACEMENTS)
      assert.deepEqual(await overlap(setup, setup.q.tasks.type(name), optionsOf("k")), ["Monday"]);
  });

  test("follow their commits with the manual's grants, and other roles cannot use the trigger", async (t) => {
    const setup = await open(t);
    const { q, pool, schema: s, transact } = setup;
    await pool.query(`CREATE ROLE ${s}; CREATE ROLE ${s}_other; GRANT USAGE ON SCHEMA ${s} TO ${s}, ${s}_other`);
    const denied = (sql) => transact((_, client) => client.query(`SET LOCAL ROLE ${s}_other; ${sql}`));
    await assert.rejects(denied(`INSERT INTO ${s}.relay_order VALUES ('(0,1)')`), /needs_insert_on_inbox/);
    await assert.rejects(denied(`SELECT ${s}.stamp_relay()`), /permission denied for function stamp_relay/);
    await pool.query(`REVOKE ALL ON ALL ROUTINES IN SCHEMA ${s} FROM PUBLIC;
      GRANT INSERT ON ${s}.inbox TO ${s}; GRANT SELECT ON ${s}.inbox, ${s}.kv, ${s}.server_start TO ${s};
      GRANT EXECUTE ON FUNCTION ${s}.inbox_transaction, ${s}.add_to_inbox, ${s}.duplicate_of, ${s}.header,
        ${s}.commit_durably TO ${s}; GRANT UPDATE ON SEQUENCE ${s}.flush TO ${s}`);
    const begin = `BEGIN; SET LOCAL ROLE ${s}`;
    assert.deepEqual(await overlap(setup, q.tasks.type("t"), replacing("k"), begin), ["Monday"]);
    // Without the schema's own grant, nothing is lost.
    await pool.query(`REVOKE ALL ON ${s}.relay_order FROM PUBLIC`);
    assert.deepEqual(await overlap(setup, q.tasks.type("u"), replacing("k"), begin), ["Friday"]);
  });

  test("commit whatever the transaction sets afterwards, and keep their input and dependents", async (t) => {
    const { q, pool, schema, transact } = await open(t);
    await pool.query(`CREATE ROLE ${schema}`);
    const [type, next] = [q.tasks.type("t"), q.tasks.define("next", () => "ran")];
    type.work((input) => input);
    next.start();
    const input = `\\ \\\\ \\001 "é" \0 ${"x".repeat(100_000)}`;
    for (const sql of [
      `SET LOCAL ROLE ${schema}`,
      "SET TRANSACTION READ ONLY",
      "SET CONSTRAINTS ALL IMMEDIATE",
      "SET LOCAL search_path = ''; SET LOCAL session_replication_role = replica",
    ]) {
      const [relay, dependent] = await transact(async (tx, client) => {
        const unique = { key: sql, until: "finished" };
        await client.query("SAVEPOINT s");
        await tx.submit(type, "rolled back", { unique });
        await client.query("ROLLBACK TO s");
        const submitted = await tx.submit(type, input, { unique });
        const handles = [submitted, await tx.submit(next, null, { after: [submitted] })];
        await client.query(sql);
        return handles;
      });
      assert.equal(await type.handle((await relay.result(WAIT)).id).result(WAIT), input, sql);
      assert.equal(await dependent.result(WAIT), "ran");
    }
    assert.deepEqual((await pool.query(`TABLE ${schema}.relay_order`)).rows, []);
  });

  test("leave the inbox for a plain replacement, and no other rows do", async (t) => {
    const { q, transact, pool, schema, rows } = await open(t);
    const type = q.tasks.type(`a "tÿpe"`);
    // No poll finds a row.
    await pool.query(`CREATE OR REPLACE FUNCTION ${schema}.read_inbox_body(of_route text, max_rows int) RETURNS bytea
      LANGUAGE sql RETURN NULL::bytea`);
    const [, , , ...others] = await transact(async (tx) => [
      await tx.submit(type, 1, replacing("l'é/1")),
      await tx.submit(type, 2, replacing("l'é/1")),
      await tx.submit(type, 3, debouncing("d")),
      await tx.submit(type, 4, replacing("l'é/10")),
      await tx.submit(q.tasks.type("other"), 5, replacing("l'é/1")),
      await tx.submit(type, 6),
    ]);
    await Promise.all([replacing("l'é/1"), debouncing("d")].map((options) => type.submit(0, options)));
    assert.deepEqual(new Set((await rows()).map(({ item_id }) => item_id)), new Set(others.map(({ id }) => id)));
  });

  test("do not limit the length of a plain replacement's key", async (t) => {
    const type = (await open(t)).q.tasks.define("t", () => "ran");
    type.start();
    assert.equal(await type.run(null, { ...replacing("k".repeat(512)), delayMs: 0, timeoutMs: 20_000 }), "ran");
  });

  test("are not dropped by a mark that a restore has rewritten", async (t) => {
    const setup = await open(t);
    const { q, transact } = setup;
    const type = q.tasks.type("t");
    await transact((tx) => tx.submit(type, "stale", replacing("k")));
    await type.submit("plain", replacing("k"));
    const newest = await transact((tx) => tx.submit(type, "newest", replacing("k")));
    await newest.status();
    const [{ key, value }] = await marksIn(setup);
    await q.store.put(putOp(String(key), String(value), (await q.store.grantLease(600)).id).request);
    type.work(() => {});
    await newest.result(WAIT);
    assert.deepEqual([await pendingInputs(type), await marksIn(setup)], [["newest"], []]);
  });

  test("resume as the upgrade scenario of their mark expects", async (t) => {
    const { q, pool } = await open(t);
    const saved = await passedRelays.write({ q, name: "t", pool });
    await passedRelays.resume({ q, name: "t", saved, isBackup: false });
  });

  for (const held of ["started", "finished"]) {
    test(`of one commit run one task until it has ${held}, and a later commit runs another`, async (t) => {
      const setup = await open(t);
      const type = setup.q.tasks.define("reindex", () => {});
      const task = { input: null, unique: { key: "k", until: held } };
      type.start();
      for (const [count, total] of [
        [50, 1],
        [1, 2],
      ]) {
        const relays = await setup.transact((tx) => tx.submitAll(type, Array(count).fill(task)));
        const [{ id }, ...others] = await Promise.all(relays.map((relay) => relay.result(WAIT)));
        assert.deepEqual(others, Array(count - 1).fill({ id, duplicate: true }));
        await type.handle(id).result(WAIT);
        assert.equal(await type.count(), total);
      }
      assert.deepEqual(await marksIn(setup), []);
    });
  }

  test("keep their order while they wait for capacity, and leave slots to a replacement", async (t) => {
    const { q, transact } = await open(t);
    const [type, relayType] = [q.tasks.type("t", { maxLength: 1 }), q.tasks.type("t/tx.submit")];
    const runs = [];
    type.work((input) => void runs.push(input));
    await type.submit("later", replacing("held"));
    const listOf = (round) => Array.from({ length: 20 }, (_, at) => ({ input: round, ...replacing(`new ${at}`) }));
    await transact((tx) => tx.submitAll(type, [...listOf(1), ...listOf(2)]));
    const count = (stage) => relayType.count({ stage });
    const check = async () => assert.ok((await count("blockedByKey")) <= 20 && (await count("delayed")) > 0);
    await eventually("relays have given up their slots", check, { withinMs: 60_000 });
    const moved = await transact((tx) => tx.submit(type, "now", { ...replacing("held"), delayMs: 0 }));
    await type.handle((await moved.result(WAIT)).id).result(WAIT);
    assert.deepEqual(runs, ["now"]);
    // One relay has taken the free capacity, and its successor may have replaced its task.
    assert.ok((await count("blockedByKey")) >= 19);
    await relayType.cancelAll({ state: ["blocked", "waiting", "running"] });
  });

  test("are shared by neighbours in a list that collect with equal options", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("digest");
    const debounce = { key: "ada", windowMs: LATER_MS, collect: { maxItems: 3 } };
    const tasks = [
      ...[1, 2, 3, 4].map((item) => ({ input: [item], debounce })),
      { input: [5], delayMs: LATER_MS },
      { input: [6], debounce },
      ...[7, 8].map((item) => ({ input: [item], debounce, labels: { tenant: "other" } })),
    ];
    const handles = await transact((tx) => tx.submitAll(type, tasks));
    const ids = handles.map(({ id }) => id);
    assert.deepEqual(
      ids.map((id) => ids.indexOf(id)),
      [0, 0, 0, 3, 4, 5, 6, 6],
    );
    type.work(() => {});
    await handles.at(-1).result(WAIT);
    assert.deepEqual(await pendingInputs(type), [[5], [1, 2, 3], [4, 6], [7, 8]]);
  });
});

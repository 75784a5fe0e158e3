/** Labels on PostgreSQL: transactions, `tx.send`, encryption, the views, and the limit of a key's length. */
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { encrypted, encryptionReport } from "../../../src/integrations/encryption/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, WAIT } from "./inbox-fixture.ts";
import { traffic } from "./routing-support.ts";

const state = ["blocked", "waiting", "done", "failed", "cancelled"];
const labels = { tenant: "é/1", customer: "ann" };

describe("labels on PostgreSQL", { skip: missing(POSTGRES), timeout: 600_000 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  test("a purge by label deletes a workflow, its child and the messages of tx.send, and no row names the customer", async (t) => {
    const { q, pool, schema, transact } = await openSchema(t, server.connectionString);
    const mail = q.tasks.define("mail", (text) => text);
    const orders = q.tasks.define("order", async (_, task) => await task.call("mail", mail, await task.receive("m")));
    mail.start();
    const worker = orders.start();
    const delivered = await transact(async (tx) => {
      await tx.submitAll(orders, [
        { input: "ann", id: "a", labels },
        { input: "bob", id: "b", labels: { ...labels, customer: "bob" } },
      ]);
      await tx.submit(orders, "ann", { id: "c", labels });
      return await tx.send(orders.handle("a"), "m", "ann");
    });
    assert.equal(await orders.handle("a").result(WAIT), "ann");
    await delivered.result(WAIT);
    await worker.drain();
    const pending = await transact(async (tx) => [
      await tx.send(orders.handle("b"), "m", "bob"),
      await tx.send(orders.handle("c"), "m", "ann"),
      await tx.send(orders.handle("unknown"), "m", "ann", { labels }),
    ]);
    for (const handle of pending) await handle.status();
    const types = await Array.fromAsync(q.tasks.list({ labels }), ({ type }) => type);
    assert.deepEqual(types, ["mail", "order", "order", "order/tx.send"]);
    const viewed = async () => (await pool.query(`SELECT type, id FROM ${schema}.inspect_tasks ORDER BY type`)).rows;
    assert.equal((await viewed()).length, 8);

    assert.equal(await q.tasks.purge({ labels: { customer: "ann" }, state }), 4);
    assert.deepEqual(await viewed(), [
      { type: "order", id: "b" },
      { type: "order/tx.send", id: pending[0].id },
    ]);
    const sql = `SELECT encode(key, 'escape') FROM ${schema}.kv WHERE encode(key || ' ' || value, 'escape') ~ '[/"]ann\\M'`;
    assert.deepEqual((await pool.query(sql)).rows, []);
  });

  test("a cancellation and each removal find what a transaction has just committed", async (t) => {
    const { q, transact } = await openSchema(t, server.connectionString);
    const type = q.tasks.type("reminder");
    const tasks = Array.from({ length: 300 }, () => ({ input: null, labels }));
    for (const [at, change] of [
      () => q.tasks.cancelAll({ labels }),
      () => type.cancelAll({ labels }),
      () => q.tasks.purge({ labels, state: "waiting" }),
      () => type.purge({ labels, state: "waiting" }),
    ].entries()) {
      await transact((tx) => tx.submitAll(type, tasks.slice(at === 0 ? 0 : -2)));
      assert.equal(await change(), at === 0 ? 300 : 2);
    }
    const failing = q.tasks.define("failing", () => Promise.reject(new Error("no")), { attempts: 1 });
    const worker = failing.start().on("failed", () => undefined);
    const handle = await failing.submit(null);
    await assert.rejects(handle.result(WAIT));
    await worker.drain();
    const sending = await transact((tx) => tx.send(handle, "m", "ann"));
    assert.equal(await handle.remove(), true);
    await assert.rejects(sending.status(), { code: "TASK_UNKNOWN" });
  });

  test("a cancellation and each removal wait for a slow inbox as long as the client's timeoutMs allows", async (t) => {
    const { q, schema, connection } = await openSchema(t, server.connectionString);
    const type = q.tasks.type("reminder");
    const handle = await type.submit(null);
    await handle.cancel();
    const other = await connection();
    await other.query(`BEGIN; LOCK TABLE ${schema}.inbox`);
    const released = other.query("SELECT pg_sleep(5.5); COMMIT");
    const results = await Promise.all([handle.remove(), type.cancelAll(), type.purge({ state: "done" }), released]);
    assert.deepEqual(results.slice(0, 3), [true, 0, 0]);
  });

  test("a cancellation across 300 types makes few calls, and finds each type", async (t) => {
    const { q } = await openSchema(t, server.connectionString);
    const names = Array.from({ length: 300 }, (_, n) => `${["t", "t/", "t-", "é"][n % 4]}${n}`);
    await Promise.all(names.map((name) => q.tasks.type(name).submit(null, { labels: { name } })));
    await q.kv.put("task/foreign", "");
    const listed = await Array.fromAsync(q.tasks.list(), ({ type }) => type);
    assert.deepEqual(listed.sort(), names.toSorted());
    const { statements } = traffic(t);
    assert.equal(await q.tasks.cancelAll({ labels: { name: names[7] } }), 1);
    t.diagnostic(`${statements.length} statements`);
    assert.ok(statements.length > 5 && statements.length <= 30, `${statements.length} statements`);
  });

  test("the tasks of an encrypted type are found without its secret, and the report reads their entries", async (t) => {
    const { q, open } = await openSchema(t, server.connectionString);
    const type = q.tasks.define("t", (input) => input, {
      codec: encrypted({ keys: [{ id: "k", secret: randomBytes(32) }] }),
    });
    type.start();
    await (await type.submit("secret", { labels })).result(WAIT);
    assert.equal(await (await open()).tasks.count({ labels, state: "done" }), 1);
    const { types, steps } = await encryptionReport(q);
    assert.deepEqual([types[0].plain, steps.find(({ action }) => action === "require-encryption").reasons], [0, []]);
  });

  test("an entry that would be too long is refused before the write", async (t) => {
    const { q } = await openSchema(t, server.connectionString);
    const incompressible = (length) =>
      createHash("shake256", { outputLength: length }).update(`${length}`).digest("base64url").slice(0, length);
    const [type, id] = [q.tasks.type(incompressible(2_000)), incompressible(500)];
    await assert.rejects(
      type.submit(0, { id, labels: { customer: incompressible(128) } }),
      /percent-encoded label has 128/,
    );
    assert.equal((await type.submit(0, { id })).duplicate, false);
  });
});

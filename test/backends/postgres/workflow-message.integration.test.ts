/** `tx.send` to a workflow. `test/workflows/sending-tasks.slow.test.ts` tests its timing and more crashes. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { encrypted, encryptionReport } from "../../../src/integrations/encryption/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { importLatest, LATEST, missingHistory } from "../../upgrades/releases.ts";
import { openSchema, until, WAIT } from "./inbox-fixture.ts";

async function collect(_, task) {
  const received = [];
  for (let next = await task.receive("m"); next !== "end"; next = await task.receive("m")) received.push(next);
  return received;
}

describe("a workflow message in a transaction", { skip: missing(POSTGRES), timeout: 600_000 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  async function setUp(t, options = {}) {
    const fixture = await openSchema(t, server.connectionString);
    const orders = fixture.q.tasks.define("order", collect, options);
    const order = orders.handle("o");
    const send = (value, options) => fixture.transact((tx) => tx.send(order, "m", value, options));
    /** Ends the workflow, and returns all that it has received. */
    const received = async () => {
      await send("end");
      return await order.result(WAIT);
    };
    return { ...fixture, orders, order, send, received, submit: () => orders.submit(null, { id: "o" }) };
  }

  test("a commit delivers once with the value's types, and a rollback delivers nothing, without a warning", async (t) => {
    const warnings = t.mock.method(process, "emitWarning", () => undefined);
    const { orders, order, transact, received } = await setUp(t);
    orders.start();
    orders.start();
    const dropped = await transact((tx) => tx.send(order, "m", "dropped"), { end: "ROLLBACK" });
    await assert.rejects(dropped.status(), { code: "TASK_UNKNOWN" });
    const value = { amount: 5n, at: new Date(0), text: "é😀\0" };
    await transact(async (tx, client) => {
      await tx.send(order, "m", value);
      await client.query("SAVEPOINT s");
      await tx.send(order, "m", "dropped");
      await client.query("ROLLBACK TO s");
      await tx.send(order, "m");
      await tx.submit(orders, null, { id: "o" });
    });
    assert.deepEqual(await received(), [value, undefined]);
    assert.deepEqual(warnings.mock.calls, []);
  });

  test("transactions keep their order, whatever the clients' clocks, the schemas' delays and the workers", async (t) => {
    const slow = z.any().refine((value) => new Promise((resolve) => setTimeout(resolve, value % 3 ? 0 : 20, true)));
    const { open, connection, submit, received } = await setUp(t);
    const clients = [await open(), await open(), await open()];
    for (const [at, { store }] of clients.entries()) {
      const wallClock = store.clock.wallClock.bind(store.clock);
      t.mock.method(store.clock, "wallClock", () => wallClock() - at * 2_000);
    }
    assert.notEqual(clients[0].store.clock, clients[1].store.clock);
    const client = await connection();
    const values = Array.from({ length: 36 }, (_, at) => at);
    for (let at = 0; at < values.length; at += 3) {
      const q = clients[(at / 3) % 3];
      const order = q.tasks.type("order", { messages: { m: slow } }).handle("o");
      await client.query("BEGIN");
      await Promise.all(values.slice(at, at + 3).map((value) => q.inTransaction(client).send(order, "m", value)));
      await client.query("COMMIT");
      if (at === 15) {
        await submit();
        for (const each of clients) each.tasks.type("order").work(collect);
      }
    }
    assert.deepEqual(await received(), values);
  });

  test("using a later message's handle moves the earlier rows too", async (t) => {
    const { q, order, transact, rows } = await setUp(t);
    const sendings = await transact((tx) =>
      Promise.all(Array.from({ length: 300 }, (_, at) => tx.send(order, "m", at))),
    );
    await q.store.databaseServer.inbox.flush("order/tx.send", [sendings.at(-1).id]);
    assert.deepEqual(await rows(), []);
  });

  test("a message ID counts once for each workflow, also beside handle.send()", async (t) => {
    const { orders, order, send, submit, received } = await setUp(t);
    orders.start();
    for (const round of [1, 2]) {
      await submit();
      await order.send("m", "direct", { id: "a" });
      const sendings = [await send("x", { id: "a" }), await send(round, { id: "b" }), await send("y", { id: "b" })];
      const results = await Promise.all(sendings.map((each) => each.result(WAIT)));
      assert.deepEqual(
        results.map(({ duplicate }) => duplicate),
        [true, false, true],
      );
      assert.deepEqual(await received(), ["direct", round]);
      assert.deepEqual(await (await send("late", { id: "b" })).result(WAIT), { duplicate: true });
      await order.remove();
    }
  });

  test("the task fails at once if the workflow has finished, and retry() sends the message", async (t) => {
    const { orders, order, send, submit, received } = await setUp(t);
    orders.start();
    await submit();
    await received();
    const sending = await send("late");
    await assert.rejects(sending.result(WAIT), { code: "TASK_FAILED", message: /the task o is done/ });
    assert.equal((await sending.status()).attempts, 1);
    await order.remove();
    await submit();
    await sending.retry();
    await sending.result(WAIT);
    assert.deepEqual(await received(), ["late"]);
  });

  test("an invalid message is refused, and the transaction stays usable", async (t) => {
    const m = z.union([z.literal("end"), z.string().regex(/^\d+$/).transform(BigInt)]);
    const { orders, order, transact, submit, received } = await setUp(t, { messages: { m } });
    const other = await setUp(t);
    orders.start();
    await submit();
    await transact(async (tx) => {
      for (const [args, message] of [
        [[order, "m", 5], /tx\.send: the value of "m"/],
        [[order, "m", null], /value is null/],
        [[order, "", "1"], /name/],
        [[order, "other", "x".repeat(300_000)], /limit is 262144/],
        [[order, "m", "1", { start: {} }], /first call tx\.submit/],
        [[other.order, "m", "1"], /from another store or schema/],
        [[orders, "m", "1"], /type\.handle\(id\)/],
      ]) {
        await assert.rejects(tx.send(...args), { code: "INVALID_ARGUMENT", message });
      }
      await tx.send(order, "m", "12");
      // Its escapes make this the largest row.
      await tx.send(order, "other", '"'.repeat(131_000));
    });
    assert.deepEqual(await received(), [12n]);
  });

  test("an encrypted type's message is never stored as plain text, and counts for that type", async (t) => {
    const codec = encrypted({ keys: [{ id: "k", secret: randomBytes(32) }] });
    const { q, schema, pool, open, connection, orders, send, submit, received } = await setUp(t, { codec });
    await submit();
    const count = async () => (await encryptionReport(q)).types;
    const [{ encrypted: before }] = await count();
    const sending = await send("4111-1111");
    await sending.status();
    assert.deepEqual(await count(), [{ location: "task/order", plain: 0, encrypted: before + 1 }]);

    const [keyless, client] = [await open(), await connection()];
    await client.query("BEGIN");
    await assert.rejects(
      keyless.inTransaction(client).send(keyless.tasks.type("order").handle("o"), "m", "4111-1111"),
      {
        code: "ENCRYPTION_KEY_MISSING",
      },
    );
    await client.query("COMMIT");

    orders.start();
    assert.deepEqual(await received(), ["4111-1111"]);
    const report = await encryptionReport(q);
    const required = report.steps.find(({ action }) => action === "require-encryption");
    assert.deepEqual([required.target, required.reasons], ["task/order", []]);
    for (const table of ["kv", "log"]) {
      const { rows } = await pool.query(`SELECT t::text FROM ${schema}.${table} t`);
      assert.ok(!JSON.stringify(rows).includes(Buffer.from("4111-1111").toString("hex")), table);
    }
  });

  test("a plain message counts for its type until it has expired", async (t) => {
    const { q, send } = await setUp(t);
    await (await send("plain")).status();
    assert.deepEqual((await encryptionReport(q)).types, [{ location: "task/order", plain: 1, encrypted: 0 }]);
  });

  test("a worker that is killed after the delivery causes no second one", async (t) => {
    const { schema, orders, send, submit, received } = await setUp(t);
    await submit();
    const [sending] = [await send(1), await send(2)];
    const program = join(import.meta.dirname, "programs", "dying-sender.ts");
    const child = fork(program, [server.connectionString, schema], { execArgv: [] });
    t.after(() => child.kill("SIGKILL"));
    assert.deepEqual(await once(child, "exit"), [null, "SIGKILL"]);
    orders.start();
    assert.deepEqual(await received(), [1, 2]);
    assert.equal((await sending.status()).attempts, 2);
  });

  test(`a worker of ${LATEST} delivers the messages`, { skip: missingHistory(LATEST) }, async (t) => {
    const { schema, order, transact, submit } = await setUp(t);
    await using old = await (await importLatest("./postgres")).connect(server.connectionString, { schema });
    old.tasks.type("order").work(collect);
    await submit();
    const sendings = await transact(async (tx) => [await tx.send(order, "m", 1), await tx.send(order, "m", "end")]);
    assert.deepEqual(await order.result(WAIT), [1]);
    for (const sending of sendings) assert.deepEqual(await sending.result(WAIT), { duplicate: false });
  });

  test(`a timeout waits for a message from ${LATEST}, whose worker can continue`, {
    skip: missingHistory(LATEST),
  }, async (t) => {
    const { q, schema, connection } = await openSchema(t, server.connectionString);
    await using old = await (await importLatest("./postgres")).connect(server.connectionString, { schema });
    const handler = async (_, task) => [await task.receive("m", { timeoutMs: 0 }), await task.receive("end")];
    const [orders, sendings, client] = [q.tasks.type("order"), q.tasks.type("order/tx.send"), await connection()];
    const order = await orders.submit(null);
    await client.query("BEGIN");
    const sending = await old.inTransaction(client).send(old.tasks.type("order").handle(order.id), "m", 1);
    await client.query("COMMIT");
    await sendings.pause();
    const worker = orders.work(handler);
    await until("it waits", async () => (await order.status()).stage === "suspended");
    await orders.pause();
    await sendings.resume();
    await sending.result(WAIT);
    await worker.drain();
    await orders.resume();
    old.tasks.type("order").work(handler);
    await order.send("end", 2);
    assert.deepEqual(await order.result(WAIT), [1, 2]);
  });
});

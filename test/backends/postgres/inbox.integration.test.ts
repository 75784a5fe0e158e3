/** `tx.submit`, `tx.send` and the SQL function `submit`, directly and through PgBouncer. */

import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, until, WAIT } from "./inbox-fixture.ts";

const LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const NUMBER = {
  "~standard": {
    version: 1,
    validate: (value) => (typeof value === "number" ? { value } : { issues: [{ message: "not a number" }] }),
  },
};
const echo = async (input) => input;

describe("transactional enqueueing", { skip: missing(POSTGRES) || missing(PGBOUNCER), concurrency: 4 }, () => {
  let server, pooler;
  before(async () => {
    server = await PostgresServer.start();
    pooler = await Pgbouncer.start(server, { app: { mode: "transaction" } });
  });
  after(async () => {
    await pooler?.stop();
    await server?.stop();
  });
  const direct = (t) => openSchema(t, server.connectionString);

  for (const route of ["directly", "through PgBouncer"]) {
    const open = (t) => openSchema(t, route === "directly" ? server.connectionString : pooler.url("app"));

    test(`${route}: tasks and messages exist only after a commit, at every isolation level`, async (t) => {
      const { q, transact, rows } = await open(t);
      const [type, queue] = [q.tasks.define("echo", echo), q.queue("mail")];
      type.start();
      const consumer = queue.consumer();
      for (const isolation of LEVELS) {
        const both = (text) => async (tx) => [await tx.submit(type, text), await tx.send(queue, text)];
        const [rolledBack] = await transact(both("rolled back"), { isolation, end: "ROLLBACK" });
        const [task, sent] = await transact(both(isolation), { isolation });
        assert.equal(await task.result(WAIT), isolation);
        const [message, ...others] = await consumer.receive(WAIT);
        assert.deepEqual([message.value, message.messageId, others], [isolation, sent.messageId, []]);
        await message.ack();
        await assert.rejects(rolledBack.status(), { code: "TASK_UNKNOWN" });
        await assert.rejects(rolledBack.result(WAIT), { code: "TASK_UNKNOWN" });
      }
      assert.deepEqual(await rows(), []);
    });

    test(`${route}: a duplicate ID returns the first task or message, at every isolation level`, async (t) => {
      const { q, transact, untilRows } = await open(t);
      const [type, queue] = [q.tasks.type("echo"), q.queue("mail")];
      for (const isolation of LEVELS) {
        const id = { id: `é/${isolation}` };
        const both = async (tx, text) => [await tx.submit(type, text, id), await tx.send(queue, text, id)];
        const results = await transact(async (tx) => [await both(tx, "first"), await both(tx, "second")], {
          isolation,
        });
        results.push(await transact((tx) => both(tx, "third"), { isolation }));
        await untilRows(0);
        results.push(await transact((tx) => both(tx, "fourth"), { isolation }));
        const duplicates = results.map(([task, sent]) => [task.duplicate, sent.duplicate]);
        assert.deepEqual(duplicates, [[false, false], ...Array(3).fill([true, true])]);
        assert.equal(new Set(results.map(([, sent]) => sent.messageId)).size, 1);
        assert.equal((await results[3][0].status({ details: true })).input, "first");
      }
      assert.deepEqual([(await type.length()).waiting, (await queue.length()).ready], [3, 3]);
    });

    test(`${route}: a trigger submits a task`, async (t) => {
      const { q, pool, schema } = await open(t);
      await pool.query(`
        CREATE TABLE ${schema}.orders (id int, note text);
        CREATE FUNCTION ${schema}.on_order() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
          PERFORM ${schema}.submit('receipt', to_jsonb(NEW), id => 'order-' || NEW.id);
          RETURN NULL;
        END $$;
        CREATE TRIGGER on_order AFTER INSERT ON ${schema}.orders FOR EACH ROW EXECUTE FUNCTION ${schema}.on_order()`);
      const inputs = [];
      q.tasks.define("receipt", async (input) => inputs.push(input), { codec: structured() }).start();
      await pool.query(`INSERT INTO ${schema}.orders VALUES (1, $1)`, ["é'\"\\😀"]);
      await until("the task runs", () => inputs.length > 0);
      assert.deepEqual(inputs, [{ id: 1, note: "é'\"\\😀" }]);
      assert.equal(await q.tasks.type("receipt").handle("order-1").result(WAIT), 1);
    });
  }

  test("an open transaction blocks nothing, and its row is moved after rows with higher IDs", async (t) => {
    const { q, transact, untilRows } = await direct(t);
    const type = q.tasks.define("echo", echo);
    type.start();
    await transact(
      async (tx) => {
        await tx.submit(type, "slow", { id: "slow" });
        await tx.submit(type, "slow", { id: "shared" });
        const fast = await transact((other) => other.submit(type, "fast", { id: "shared" }), {
          isolation: "SERIALIZABLE",
        });
        assert.equal(await fast.result(WAIT), "fast");
        await assert.rejects(type.handle("slow").status(), { code: "TASK_UNKNOWN" });
      },
      { isolation: "SERIALIZABLE" },
    );
    await untilRows(0);
    assert.deepEqual(
      [await type.handle("slow").result(WAIT), await type.handle("shared").result(WAIT)],
      ["slow", "fast"],
    );
  });

  test("another client's handle works on a task that is still in the inbox", async (t) => {
    const { open, submit, rows } = await direct(t);
    // No client has defined the type, so only a handle moves these rows.
    const type = (await open()).tasks.type("echo");
    const next = async (args = "") => type.handle(await submit(`'echo', '7'${args}`));
    const { state, input, dueAt } = await (await next(", delay_ms => 3600000")).status({ details: true });
    assert.deepEqual([state, input], ["waiting", 7]);
    assert.ok(Math.abs(dueAt - Date.now() - 3_600_000) < 60_000);
    const cancelled = await next();
    assert.equal(await cancelled.cancel(), true);
    await assert.rejects(cancelled.result(WAIT), { code: "TASK_CANCELLED" });
    assert.equal(await (await next()).reschedule({ priority: 0 }), true);
    assert.equal(await (await next()).retry(), false);
    const awaited = await next();
    const result = awaited.result(WAIT);
    await until("result() has moved the row", async () => (await rows()).length === 0);
    type.work(echo);
    assert.equal(await result, 7);
  });

  test("a task waits for a dependency that is still in the inbox", async (t) => {
    const { q, submit, untilRows } = await direct(t);
    const first = { type: "first", id: await submit("'first', '1'") };
    const second = q.tasks.define("second", async (_, { dependencies }) => (await dependencies())[0].result);
    second.start();
    const task = await second.submit(null, { after: [first] });
    await untilRows(0);
    q.tasks.type("first").work(echo);
    assert.equal(await task.result(WAIT), 1);
  });

  test("the options of submit work, with a codec and a large input", async (t) => {
    const { q, transact, submit, untilRows } = await direct(t);
    const order = [];
    const handler = async (input) => {
      order.push(input.name);
      if (input.name === "failing") throw new Error("no");
      return input;
    };
    const type = q.tasks.define("job", handler, { codec: structured(), perKey: { concurrency: 1 } });
    const runAt = new Date(Date.now() + 3_600_000);
    const large = { name: "large", at: new Date(5), text: "é".repeat(300_000) };
    const tasks = await transact(async (tx) => {
      const first = await tx.submit(type, large, { key: "k", affinity: "a", queueMs: 600_000 });
      return {
        first,
        dependent: await tx.submit(type, { name: "dependent" }, { after: [first], join: "settled" }),
        failing: await tx.submit(type, { name: "failing" }, { attempts: 1 }),
        delayed: await tx.submit(type, { name: "delayed" }, { delayMs: 3_600_000 }),
        dated: await tx.submit(type, { name: "dated" }, { runAt }),
        urgent: await tx.submit(type, { name: "urgent" }, { priority: 0 }),
      };
    });
    const keyed = type.handle(await submit(`'job', '{"name":"failing"}', key => 'k', priority => 9, attempts => 1`));
    await untilRows(0);
    assert.deepEqual(await keyed.status(), { state: "blocked", stage: "blockedByKey", by: "limits", key: "k" });
    type.start().on("failed", () => undefined);
    await tasks.dependent.result(WAIT);
    assert.deepEqual(await tasks.first.result(WAIT), large);
    for (const task of [tasks.failing, keyed]) {
      await assert.rejects(task.result(WAIT), { code: "TASK_FAILED" });
      assert.equal((await task.status()).attempts, 1);
    }
    assert.equal(order[0], "urgent");
    assert.ok(order.indexOf("large") < order.indexOf("dependent"));
    assert.equal((await tasks.delayed.status()).state, "waiting");
    assert.equal((await tasks.dated.status({ details: true })).dueAt, runAt.getTime());
  });

  test("a message group keeps the order of the sends, across batches", async (t) => {
    const { q, transact, open } = await direct(t);
    await open();
    const queue = q.queue("ordered", { partitions: 2 });
    const values = Array.from({ length: 280 }, (_, at) => String(at));
    const options = { key: "k", headers: { a: "b" } };
    await transact((tx) => Promise.all(values.slice(0, 270).map((value) => tx.send(queue, value, options))));
    for (const value of values.slice(270)) await transact((tx) => tx.send(queue, value, options));
    const received = [];
    queue.process(async ({ value, headers }) => received.push(headers.a === "b" && value));
    await until("all messages arrive", () => received.length >= values.length);
    assert.deepEqual(received, values);
  });

  test("invalid calls are rejected before the insert, and leave the transaction usable", async (t) => {
    const { q, transact, open, schema, untilRows } = await direct(t);
    const [type, queue] = [q.tasks.type("sum", { schema: NUMBER }), q.queue("mail")];
    await queue.send("fixes the partition count");
    const foreign = (await open(undefined, { schema: `${schema}_other` })).tasks.type("sum");
    await transact(async (tx) => {
      const debounce = { key: "k", windowMs: 10 };
      const randomText = () => String.fromCharCode(...Array.from({ length: 512 }, () => randomInt(0x4e00, 0x9fff)));
      for (const [call, message] of [
        [() => tx.submit(type, "1"), /does not match the schema: not a number/],
        [() => tx.submit(type, 1, { priority: 10 }), /priority/],
        [() => tx.submit(type, 1, { debounce, id: "a" }), /cannot be combined with debounce/],
        [() => tx.send(queue, "a", { debounce }), /submit after the commit/],
        [() => tx.submit(type, 1, { id: "a\0" }), /NUL/],
        [() => tx.submit(type, 1, { id: randomText(), key: randomText() }), /shorter name, id or key/],
        [() => tx.send(queue, "a".repeat(1_000_000)), /limit is 1000000/],
        [() => tx.send(q.queue("mail", { partitions: 3 }), "a"), /has 16 partitions/],
        [() => tx.submit("sum", 1), /pass q.tasks.type/],
        [() => tx.send(q.topic("news"), "a"), /pass q.queue/],
        [() => tx.submit(foreign, 1), /another store or schema/],
        [() => tx.submit(type, 1, { signal: AbortSignal.abort() }), /aborted/],
      ]) {
        await assert.rejects(call, { name: "QuorateError", message });
      }
      // This ID is long, but compresses.
      await tx.submit(type, 1, { id: "€".repeat(500) });
    });
    await untilRows(0);
    assert.deepEqual([(await type.length()).waiting, (await queue.length()).ready], [1, 1]);
  });

  test("nothing is enqueued outside a transaction, after a rollback or in another database", async (t) => {
    const { q, connection, schema, pool, open, rows } = await direct(t);
    const type = q.tasks.type("sum");
    const client = await connection();
    const tx = q.inTransaction(client);
    const refused = { code: "FAILED_PRECONDITION", message: /not in a transaction/ };
    await assert.rejects(tx.submit(type, 1), refused);

    const validation = Promise.withResolvers();
    const slow = q.tasks.type("sum", { schema: { "~standard": { version: 1, validate: () => validation.promise } } });
    await client.query("BEGIN");
    const late = tx.submit(slow, 1);
    await client.query("ROLLBACK; BEGIN");
    validation.resolve({ value: 1 });
    await assert.rejects(late, refused);
    await client.query("COMMIT");

    await pool.query(`CREATE DATABASE ${schema}`);
    const other = await open(server.connectionString.replace(/postgres$/, schema));
    await client.query("BEGIN");
    await assert.rejects(other.inTransaction(client).submit(other.tasks.type("sum"), 1), /same database/);
    await client.query("COMMIT");
    assert.deepEqual([await rows(), (await type.length()).waiting], [[], 0]);
  });

  test("a rollback to a savepoint frees the ID", async (t) => {
    const { q, transact } = await direct(t);
    const type = q.tasks.type("echo");
    for (const isolation of LEVELS) {
      const work = async (tx, client) => {
        await client.query("SAVEPOINT s");
        await tx.submit(type, "undone", { id: isolation });
        await client.query("ROLLBACK TO s");
        return await tx.submit(type, "kept", { id: isolation });
      };
      assert.equal((await (await transact(work, { isolation })).status({ details: true })).input, "kept");
    }
  });

  test("maxLength counts the rows of this and earlier transactions", async (t) => {
    const { q, transact } = await direct(t);
    const type = q.tasks.type("bounded", { maxLength: 3 });
    await transact((tx) => tx.submit(type, 1));
    await transact(async (tx) => {
      await tx.submit(type, 2);
      await tx.submit(type, 3);
      await assert.rejects(tx.submit(type, 4), { code: "QUEUE_FULL" });
    });
    await assert.rejects(
      transact((tx) => tx.submit(type, 4)),
      { code: "QUEUE_FULL" },
    );
    assert.equal((await type.length()).waiting, 3);
  });

  test("rows from SQL wait for a client that defines their type, and then for capacity", async (t) => {
    const { q, pool, schema, transact, untilRows, untilWarned } = await direct(t);
    const { rows: ids } = await pool.query(
      `SELECT ${schema}.submit('bounded', to_jsonb(n)) AS id FROM generate_series(1, 9) n`,
    );
    assert.ok(
      ids.every(({ id }, at) => at === 0 || id > ids[at - 1].id),
      "generated IDs increase",
    );
    q.tasks.type("bounded");
    await transact((tx) => tx.submit(q.tasks.type("other"), 1));
    await untilRows(9);
    const seen = [];
    const type = q.tasks.define("bounded", async (n) => seen.push(n), { maxLength: 4 });
    await untilWarned(/"bounded".*maxLength of 4/);
    await transact((tx) => tx.submit(q.tasks.type("other"), 2));
    await untilRows(5);
    assert.equal((await type.length()).waiting, 4);
    type.start();
    await until("all tasks run", () => seen.length >= 9);
    assert.deepEqual(
      seen.sort((a, b) => a - b),
      [1, 2, 3, 4, 5, 6, 7, 8, 9],
    );
  });

  test("the SQL function rejects invalid arguments, and the worker an input that fails the schema", async (t) => {
    const { q, submit, rows } = await direct(t);
    for (const [args, message] of [
      ["NULL", /type is NULL/],
      ["''", /type is ''/],
      ["'a//b'", /type is 'a\/\/b'/],
      ["'a', id => ''", /id is ''/],
      ["'a', key => repeat('k', 513)", /1 to 512 bytes/],
      ["'a', delay_ms => -1", /delay_ms is -1/],
      ["'a', delay_ms => 'NaN'", /delay_ms is NaN/],
      ["'a', priority => 10", /priority is 10/],
      ["'a', attempts => 0", /attempts is 0/],
      ["'a', to_jsonb(repeat('x', 1000000))", /input is 1000002 bytes/],
    ]) {
      await assert.rejects(submit(args), { code: "22023", message });
    }
    assert.deepEqual(await rows(), []);
    const type = q.tasks.define("sum", echo, { schema: NUMBER });
    type.start().on("failed", () => undefined);
    await assert.rejects(type.handle(await submit("'sum'")).result(WAIT), {
      code: "TASK_FAILED",
      message: /not a number/,
    });
    assert.equal(await submit("'sum', '1', id => 'a'"), "a");
    assert.equal(await submit("'sum', '2', id => 'a'"), "a");
    assert.equal(await type.handle("a").result(WAIT), 1);
  });

  test("rows that cannot be moved are kept and reported, and block no others", async (t) => {
    const { pool, schema, open, submit, untilRows, untilWarned } = await direct(t);
    await pool.query(`INSERT INTO ${schema}.inbox (name, item_id, version, created, options, writes) VALUES
      ('echo', 'newer', 2, now() - interval '1 hour', NULL, NULL),
      ('typo', 'undefined', 1, now() - interval '1 hour', NULL, NULL),
      ('echo', 'options', 1, now(), '{"priority": 99}', NULL),
      ('damaged', 'writes', 1, now(), NULL, 'x')`);
    await submit("'echo', '1', id => 'valid'");
    const type = (await open()).tasks.define("echo", echo);
    type.start();
    const kept = await untilRows(4);
    assert.deepEqual(
      kept.map((row) => row.item_id),
      ["newer", "undefined", "options", "writes"],
    );
    assert.match(kept[2].problem, /priority/);
    for (const pattern of [/version 2.*upgrade/, /"typo".*start a worker/, /priority/, /"damaged".*malformed/]) {
      await untilWarned(pattern);
    }
    await pool.query(`UPDATE ${schema}.inbox SET options = NULL, retry_at = now() WHERE item_id = 'options'`);
    await untilRows(3);
    assert.deepEqual([await type.handle("valid").result(WAIT), await type.handle("options").result(WAIT)], [1, null]);
  });

  test("a message is taken at the call, also while its long key is checked", async (t) => {
    const { q, transact, untilRows } = await direct(t);
    const [queue, value] = [q.queue("mail"), Buffer.from("a")];
    await transact(async (tx) => {
      const sending = tx.send(queue, value, { key: "€".repeat(500) });
      value.write("b");
      await sending;
    });
    await untilRows(0);
    assert.equal((await queue.consumer().receive(WAIT))[0].value, "a");
  });

  test("a row whose delay is a timestamp is kept and reported, and moves once it is corrected", async (t) => {
    const { pool, schema, open, submit, untilRows, untilWarned } = await direct(t);
    await submit("'echo', '1', id => 'late', delay_ms => 1.8e12");
    const type = (await open()).tasks.define("echo", echo);
    type.start();
    await untilWarned(/"echo", is kept but not enqueued: .*30 years/);
    assert.match((await untilRows(1))[0].problem, /delayMs.*30 years/);
    await pool.query(`UPDATE ${schema}.inbox SET options = NULL, retry_at = now()`);
    await untilRows(0);
    assert.equal(await type.handle("late").result(WAIT), 1);
  });

  test("a row that the store refuses is taken out of its batch", async (t) => {
    const { q, transact, schema, untilRows } = await direct(t);
    const queue = q.queue("mail");
    await transact(async (tx, client) => {
      for (const id of ["a", "b", "c", "d"]) await tx.send(queue, id, { id });
      // No lease can last so long.
      await client.query(`UPDATE ${schema}.inbox
        SET writes = convert_to(replace(convert_from(writes, 'UTF8'), '"keepMs":300000', '"keepMs":1e15'), 'UTF8')
        WHERE item_id = 'c'`);
    });
    const [kept] = await untilRows(1);
    assert.deepEqual([kept.item_id, (await queue.length()).ready], ["c", 3]);
    assert.match(kept.problem, /TTL/);
  });

  test("competing clients move each row once, although responses are lost", async (t) => {
    const { q, open, transact, untilRows } = await direct(t);
    using proxy = await FaultProxy.start(server.port);
    const url = server.connectionString.replace(String(server.port), String(proxy.port));
    for (const client of [await open(url, { pollMs: 5 }), await open(url, { pollMs: 5 })])
      client.queue("idle").consumer();
    // A second move of a message in a group would append it again.
    const queue = q.queue("ordered");
    let sent = 0;
    for (; sent < 60 || proxy.lostResponses < 15; sent++) {
      if (sent % 2 === 0) proxy.loseResponse(1 + (sent % 7));
      await transact((tx) => tx.send(queue, "a", { key: "k" }));
    }
    await untilRows(0);
    assert.equal((await queue.length()).grouped, sent);
  });

  test("a move whose response is lost is not repeated", async (t) => {
    const { q, open, connection, pool, schema, untilRows } = await direct(t);
    const client = await connection();
    await client.query("BEGIN");
    await q.inTransaction(client).send(q.queue("ordered"), "a", { key: "k" });
    await q.close();
    using proxy = await FaultProxy.start(server.port);
    const mover = await open(server.connectionString.replace(String(server.port), String(proxy.port)));
    proxy.freezeAfter("move_inbox");
    await client.query("COMMIT");
    await untilRows(0);
    proxy.disconnect();
    proxy.heal();
    await pool.query(`SELECT ${schema}.submit('marker')`);
    mover.tasks.define("marker", echo);
    await untilRows(0);
    assert.equal((await mover.queue("ordered").length()).grouped, 1);
  });

  test("a new client counts what was committed while none was connected", async (t) => {
    const { q, open, transact } = await direct(t);
    await transact(async (tx) => {
      await tx.submit(q.tasks.type("echo"), 1);
      await q.close();
    });
    assert.equal((await (await open()).tasks.type("echo").length()).waiting, 1);
  });

  test("a role needs only the documented privileges", async (t) => {
    const { q, pool, schema, transact } = await direct(t);
    const type = q.tasks.type("echo");
    const asRole = (work) =>
      transact(async (tx, client) => (await client.query(`SET LOCAL ROLE ${schema}`), work(tx, client)));
    await pool.query(`CREATE ROLE ${schema}; GRANT USAGE ON SCHEMA ${schema} TO ${schema};
      GRANT INSERT (name, item_id, input, options) ON ${schema}.inbox TO ${schema}`);
    await asRole((_, client) => client.query(`SELECT ${schema}.submit('echo', '1', id => 'a')`));
    await assert.rejects(
      asRole((tx) => tx.submit(type, 2)),
      { code: "PERMISSION_DENIED" },
    );
    await pool.query(`GRANT INSERT ON ${schema}.inbox TO ${schema};
      GRANT SELECT ON ${schema}.inbox, ${schema}.kv, ${schema}.server_start TO ${schema}`);
    await asRole((tx) => tx.submit(type, 2, { id: "b" }));
    for (const id of ["a", "b"]) assert.equal((await type.handle(id).status()).state, "waiting");
  });
});

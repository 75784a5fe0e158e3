/** Tests tasks and messages that commit with a real PostgreSQL database, used directly or through an HTTP service. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { httpParticipant, nodeListener, participantHandler, postgres } from "../../../src/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { outcomeOf, q } from "./outcomes.ts";

const INSERT = "insert into orders values ($1)";

test("submissions with PostgreSQL", { skip: missing(POSTGRES), timeout: 120_000 }, async (t) => {
  await using cleanup = new AsyncDisposableStack();
  const server = cleanup.adopt(await PostgresServer.start(), (started) => started.stop());
  const pool = cleanup.adopt(server.pool(), (opened) => opened.end());
  // The deferred constraint makes a duplicate fail in the vote, after the callback has submitted.
  await pool.query("create table orders (id int unique deferrable initially deferred)");
  const db = cleanup.use(postgres("db", server.connectionString));

  const secret = "a secret for this test";
  const work = async (sql, { body }) => {
    await sql.query(INSERT, [body]);
  };
  const handler = participantHandler(cleanup.use(postgres("service", server.connectionString)), { secret, work });
  cleanup.defer(() => handler.close());
  const http = cleanup.use(createServer(nodeListener(handler)).listen(0, "127.0.0.1"));
  await once(http, "listening");
  const service = httpParticipant("service", `http://127.0.0.1:${http.address().port}`, { secret });

  const count = q.tasks.define("count", async (id) => {
    return (await pool.query("select from orders where id = $1", [id])).rows.length;
  });
  cleanup.use(count.start());

  let lastId = 0;
  for (const [name, insert] of Object.entries({
    "a database": (tx, id) => tx.on(db).query(INSERT, [id]),
    "an HTTP service": (tx, id) => tx.on(service).call("create", id),
  })) {
    for (const protocol of ["2pc", "3pc"]) {
      await t.test(`a handler sees the row of ${name}, and a no vote submits nothing (${protocol})`, async () => {
        const id = ++lastId;
        const queue = q.queue(`orders${id}`);
        const place = (taskId) =>
          q.transaction(
            async (tx) => {
              await Promise.all([insert(tx, id), tx.on(queue).send("placed")]);
              return await tx.on(count).submit(id, { id: taskId });
            },
            { protocol },
          );
        assert.equal(await (await place(`first-${id}`)).result(), 1);
        assert.match(await outcomeOf(place(`second-${id}`)), /^TRANSACTION_ABORTED/);
        assert.deepEqual((await q.transactions.recover()).errors, []);
        await assert.rejects(count.handle(`second-${id}`).status(), { code: "TASK_UNKNOWN" });
        assert.equal((await queue.length()).ready, 1);
        assert.deepEqual(await Array.fromAsync(q.kv.range({ prefix: "txn/outbox/" })), []);
      });
    }
  }
});

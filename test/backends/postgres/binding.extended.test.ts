/** Calls on the user's connection that outlive their transaction, or that it does not wait for. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory, V0_3 } from "../../upgrades/releases.ts";
import { application, LIMIT } from "./guard-support.ts";

const LONG_KEY = randomBytes(4_000).toString("hex");

function submit(q, kind, work) {
  const type = q.tasks.type("job", { retry: () => 0, attempts: 3 });
  const run = (context) =>
    work((client) => {
      const tx = q.inTransaction(client);
      return kind === "batch" ? tx.completeAll([context], ["paid"]) : tx.complete(context, "paid");
    }, context);
  const worker =
    kind === "batch"
      ? type.workBatch(([task]) => run(task), { size: 1 })
      : type.work((_, task) => (kind === "task" ? run(task) : task.step("s", run)));
  worker.on("failed", () => undefined);
  return type.submit(null, { id: "a" });
}

/** Returns a client that runs `sql` before its second statement. */
function interrupted(client, sql) {
  let count = 0;
  return { query: async (...statement) => (++count === 2 && (await client.query(sql)), client.query(...statement)) };
}

function warning(code) {
  return new Promise((resolve) => process.on("warning", (each) => each.code === code && resolve(each.message)));
}

describe("calls are bound to their transaction", { skip: missing(POSTGRES), concurrency: 3, timeout: 480_000 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  test("no call writes to, locks in or fails a later transaction or savepoint", async () => {
    await using app = await application(server.connectionString);
    const { q } = app;
    const started = Promise.withResolvers();
    await submit(q, "task", (_, task) => new Promise((end) => started.resolve({ task, end })));
    const { task, end } = await started.promise;
    for (const sql of ["ROLLBACK; BEGIN", "COMMIT; BEGIN", "ROLLBACK TO s"]) {
      for (const call of [
        (tx) => tx.guard(task),
        (tx) => tx.complete(task),
        (tx) => tx.completeAll([task]),
        (tx) => tx.submit(q.tasks.type("job"), 1, { id: "a" }),
        (tx) => tx.submitAll(q.tasks.type("other"), [{ input: 1 }, { input: 2 }]),
        (tx) => tx.send(q.queue("other"), "x"),
      ]) {
        const tx = await app.begin();
        await tx.client.query("SAVEPOINT s");
        await assert.rejects(call(q.inTransaction(interrupted(tx.client, sql))), /not in a transaction/);
        const { rowCount } = await tx.client.query(`SELECT FROM "${app.schema}".inbox
          UNION ALL SELECT FROM "${app.schema}".completion
          UNION ALL SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory'`);
        assert.deepEqual([rowCount, await tx.commit()], [0, "COMMIT"]);
      }
    }
    end();
  });

  test("a submit that waits for its schema sends nothing to a pg client's next transaction", async () => {
    await using app = await application(server.connectionString);
    const validated = Promise.withResolvers();
    const schema = { "~standard": { version: 1, vendor: "test", validate: () => validated.promise } };
    const { client } = await app.begin();
    const submitting = app.q.inTransaction(client).submit(app.q.tasks.type("job", { schema }), 1);
    await client.query("ROLLBACK");
    await client.query("BEGIN");
    validated.resolve({ value: 1 });
    await assert.rejects(submitting, /ended during the call/);
    await client.query("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
  });

  test("a client may parse JSON in its rows", async () => {
    await using app = await application(server.connectionString);
    const { client } = await app.begin();
    const parse = (row) => Object.values(row).map((value) => (/^[[{]/.test(value) ? JSON.parse(value) : value));
    const tx = app.q.inTransaction({
      query: async (...statement) => (await client.query(...statement)).rows.map(parse),
    });
    const type = app.q.tasks.type("job");
    await tx.submit(type, 1, { id: "a" });
    const handles = await tx.submitAll(
      type,
      ["a", "b"].map((id) => ({ input: 1, id })),
    );
    assert.deepEqual(
      handles.map(({ duplicate }) => duplicate),
      [true, false],
    );
  });

  for (const kind of ["task", "step", "batch"]) {
    test(`without an await, a ${kind} is retried after a rollback, and done after a commit`, async () => {
      await using app = await application(server.connectionString);
      const handle = await submit(app.q, kind, async (complete, { attempt }) => {
        const tx = await app.begin();
        await tx.insert(attempt);
        void complete(tx.client);
        await tx.client.query(attempt === 1 ? "ROLLBACK" : "COMMIT");
      });
      assert.deepEqual([await handle.result(LIMIT), await app.rows()], ["paid", ["2"]]);
    });

    test(`a ${kind} whose SQL commits without its completion is not retried`, async () => {
      await using app = await application(server.connectionString);
      let isAwaited = false;
      const handle = await submit(app.q, kind, async (complete) => {
        const tx = await app.begin();
        await tx.insert(isAwaited);
        await tx.client.query("COMMIT");
        const completing = complete(tx.client);
        if (isAwaited) await completing;
      });
      await assert.rejects(handle.result(LIMIT), /its SQL may have committed/);
      isAwaited = true;
      await assert.rejects((await app.q.tasks.type("job").submit(null)).result(LIMIT), /not in a transaction/);
      assert.deepEqual(await app.rows(), ["false", "true"]);
    });

    test(`a ${kind} is retried if the server crashes during its completion`, async (t) => {
      const crashing = await PostgresServer.start();
      t.after(() => crashing.stop());
      await using app = await application(crashing.connectionString);
      const errors = [];
      const handle = await submit(app.q, kind, async (complete, { attempt }) => {
        const tx = await app.begin();
        tx.client.on("error", () => undefined);
        await tx.insert(attempt);
        const query = async (...args) => {
          const result = await tx.client.query(...args);
          if (attempt === 1) await crashing.kill().then(() => crashing.restart());
          return result;
        };
        await complete({ query }).catch((error) => {
          errors.push(error.message);
          throw error;
        });
        await tx.commit();
      });
      assert.deepEqual([await handle.result(LIMIT), await app.rows()], ["paid", ["2"]]);
      assert.doesNotMatch(errors[0], /run BEGIN/);
    });

    test(`an oversized effect key keeps the SQL of a ${kind} from committing`, async () => {
      await using app = await application(server.connectionString);
      const handle = await submit(app.q, kind, async (complete, context) => {
        const tx = await app.begin();
        await tx.insert("paid");
        context.effect(LONG_KEY, "x");
        await complete(tx.client).finally(() => tx.commit());
      });
      await assert.rejects(handle.result(LIMIT), /of an effect has 8000 bytes/);
      assert.deepEqual(await app.rows(), []);
    });
  }

  test("concurrent checks do not mistake each other for an open transaction", async () => {
    await using app = await application(server.connectionString);
    await app.admin(`CREATE OR REPLACE FUNCTION "${app.schema}".is_guarded(key bytea, created bigint) RETURNS bool
      RETURN CASE WHEN pg_try_advisory_xact_lock(1) THEN pg_sleep(0.1) IS NULL ELSE true END`);
    const checks = Array.from({ length: 50 }, () => app.q.store.databaseServer.hasCommitted("batch", false, {}));
    assert.deepEqual(await Promise.all(checks), Array(50).fill(false));
  });

  test("a completion that waits behind a pooler names the pool", { skip: missing(PGBOUNCER) }, async (t) => {
    const pooler = await Pgbouncer.start(server, { app: { mode: "transaction" } });
    t.after(() => pooler.stop());
    await using app = await application(pooler.url("app"));
    const warned = warning("QUORATE_POOL_WAIT");
    const handle = await submit(app.q, "task", async (complete) => {
      const [tx, blocker] = [await app.begin(), await app.begin()];
      const query = async (...statement) => {
        const result = await tx.client.query(...statement);
        await blocker.client.query(`LOCK "${app.schema}".kv IN SHARE MODE`);
        return result;
      };
      await tx.insert("paid");
      await Promise.all([complete({ query }), warned.then(() => blocker.commit())]);
      await tx.commit();
    });
    assert.equal(await handle.result(LIMIT), "paid");
    assert.match(await warned, /tx\.complete has waited.*enlarge that pool/);
  });

  for (const [from, to, release] of [
    ["0.3", "this version", V0_3[0]],
    ["this version", "the latest release", LATEST],
  ]) {
    test(`a commit of ${from} is honoured by a worker of ${to}`, { skip: missingHistory(release) }, async () => {
      await using app = await application(server.connectionString);
      const released = await importEntryPoint(checkOut(release, ["package.json", "src"]), "./postgres");
      const options = { schema: app.schema, connectTimeoutMs: 60_000, sessionTtlMs: 60_000, ...LIMIT };
      await using old = await released.connect(server.connectionString, options);
      await using current = await connect(server.connectionString, options);
      const [first, second] = from === "0.3" ? [old, current] : [current, old];
      const warned = first === old ? warning("QUORATE_EFFECT_REFUSED") : null;
      const committed = Promise.withResolvers();
      await submit(first, "task", async (complete, task) => {
        const tx = await app.begin();
        task.effect("effect", "x");
        if (first === old) task.effect(LONG_KEY, "x");
        await complete(tx.client);
        committed.resolve(await tx.commit());
        await new Promise(() => undefined);
      });
      await committed.promise;
      await first.store.close();
      for await (const { key } of second.kv.range({ prefix: "task/job//c/" })) await second.kv.delete(key);
      const handle = await submit(second, "task", () => assert.fail("ran again"));
      assert.equal(await handle.result(LIMIT), "paid");
      assert.notEqual(await second.kv.get("effect"), null);
      await warned;
    });
  }
});

/** Counts the statements that reach the server. A busy machine delays timers, which only lowers a rate. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";
import { Pgbouncer } from "../../support/pgbouncer.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { LIMIT, open } from "./clients.ts";

describe("statements on PostgreSQL", { skip: missingPostgres("pgbouncer"), timeout: 600_000 }, () => {
  let server: PostgresServer;
  let pooler: Pgbouncer<"transaction">;
  before(async () => {
    server = await PostgresServer.start({ settings: { shared_preload_libraries: "pg_stat_statements" } });
    pooler = await Pgbouncer.start(server, { transaction: { mode: "transaction" } });
    await server.query("CREATE EXTENSION pg_stat_statements");
  });
  after(async () => {
    await pooler?.stop();
    await server?.stop();
  });

  async function count(during: () => Promise<unknown>) {
    const since = performance.now();
    await server.query("SELECT pg_stat_statements_reset()");
    await during();
    const rows = await server.query(
      "SELECT calls::int, query FROM pg_stat_statements WHERE query !~ 'pg_stat_statements'",
    );
    return {
      total: rows.reduce((sum: number, { calls }) => sum + calls, 0),
      seconds: (performance.now() - since) / 1_000,
      details: rows.map(({ calls, query }) => `${calls} ${query}`).join("\n"),
    };
  }

  for (const [where, url, options, budget] of [
    ["on a direct connection", () => server.connectionString, {}, 5],
    ["behind a pooler", () => pooler.url("transaction"), {}, 25],
    ["behind a pooler, with a pollMs of 400", () => pooler.url("transaction"), { pollMs: 400 }, 5],
  ] as const) {
    test(`an idle worker of 20 types sends at most ${budget} a second ${where}`, async (t) => {
      const schema = randomUUID();
      await using q = await open(url(), { schema, sessionTtlMs: 10_000, ...options });
      const types = Array.from({ length: 20 }, (_, n) => q.tasks.define(`type${n}`, () => n));
      for (const type of types) type.start();
      await Promise.all(types.map(async (type) => (await type.submit(null)).result(LIMIT)));
      const isWithinBudget = async () => {
        const { total, seconds, details } = await count(() => delay(4_000));
        assert.ok(total > 0 && total <= budget * seconds, details);
        t.diagnostic(`${(total / seconds).toFixed(1)} statements a second`);
      };
      await eventually("the worker has settled", isWithinBudget, { withinMs: 90_000 });
      await using producer = await open(url(), { schema });
      assert.equal(await (await producer.tasks.type("type7").submit(null)).result(LIMIT), 7);
    });
  }

  test("a task that arrives alone costs at most 10, with four workers", async (t) => {
    const schema = randomUUID();
    const connect = async () => {
      const q = await open(server.connectionString, { schema });
      t.after(() => q.close());
      return q.tasks.type("mail");
    };
    const type = await connect();
    let started = Promise.withResolvers<void>();
    for (let n = 0; n < 4; n++) (await connect()).work(() => (started.resolve(), delay(150)), { concurrency: 10 });
    const tasks = 100;
    const submit = async () => {
      for (let n = 0; n < tasks; n++) {
        started = Promise.withResolvers();
        await Promise.all([type.submit(n), started.promise, delay(10)]);
      }
    };
    const isWithinBudget = async () => {
      const { total, seconds, details } = await count(submit);
      // The five clients also poll and renew.
      const perTask = (total - 10 * seconds) / tasks;
      t.diagnostic(`${perTask.toFixed(1)} statements per task`);
      assert.ok(perTask <= 10, details);
    };
    await submit();
    await eventually("tasks flow steadily", isWithinBudget, { withinMs: 120_000 });
  });

  test("prepared statements outlast the replacement of their procedure", async () => {
    await using q = await open(server.connectionString, { schema: "replaced", maxConnections: 1 });
    await q.kv.put("key", "first");
    const [{ sql }] = await server.query("SELECT pg_get_functiondef('replaced.write_flat'::regproc) AS sql");
    await server.query(`DROP PROCEDURE replaced.write_flat; ${sql}`);
    await q.kv.put("key", "second");
    assert.equal((await q.kv.get("key")).version, 2);
  });
});

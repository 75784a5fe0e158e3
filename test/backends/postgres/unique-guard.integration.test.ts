/** A unique key and `tx.guard(task)` together exclude a second writer, also after a cancellation. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, until, WAIT } from "./inbox-fixture.ts";

const unique = { key: "payouts", until: "finished" } as const;

test("a successor starts after its cancelled predecessor's guarded transaction", {
  skip: missing(POSTGRES),
}, async (t) => {
  const server = await PostgresServer.start();
  const opening = openSchema(t, server.connectionString);
  t.after(() => server.stop());
  const { q, schema, pool, transact } = await opening;
  await pool.query(`CREATE TABLE ${schema}.payouts (task text)`);
  const [isOpen, mayCommit] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const payouts = q.tasks.define("payouts", (name: string, task) =>
    transact(async (tx, client) => {
      await tx.guard(task);
      await client.query(`INSERT INTO ${schema}.payouts SELECT $1 WHERE NOT EXISTS (TABLE ${schema}.payouts)`, [name]);
      isOpen.resolve();
      if (name === "first") await mayCommit.promise;
    }),
  );
  payouts.start({ concurrency: 4 });
  const first = await payouts.submit("first", { unique });
  await isOpen.promise;
  await first.cancel();
  const second = await payouts.submit("second", { unique });
  await until(
    "the successor snoozes or has run",
    async () => (await payouts.count({ stage: "delayed" })) + (await payouts.count({ state: "done" })) > 0,
  ).finally(mayCommit.resolve);
  await second.result(WAIT);
  assert.deepEqual(
    [second.duplicate, (await pool.query(`TABLE ${schema}.payouts`)).rows],
    [false, [{ task: "first" }]],
  );
});

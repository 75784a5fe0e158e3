/** Groups on PostgreSQL: the longest name, the notifications between clients, and the view of tasks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { counts, itemsOf } from "../../workflows/groups/fixture.ts";
import { openSchema } from "./inbox-fixture.ts";

/** Less than the interval of the poll, which would hide a lost notification. */
const WAIT = { timeoutMs: 40_000 };
const SOON = { withinMs: 15_000, everyMs: 200 };
const NAME = "é".repeat(32);

test("a group settles and is cancelled across clients", { skip: missing(POSTGRES), timeout: 600_000 }, async (t) => {
  const server = await PostgresServer.start();
  const { q, open, pool, schema } = await openSchema(t, server.connectionString);
  t.after(() => server.stop());
  const [parents, members] = [await open(), await open()];
  parents.tasks.type("import").work(async (options, task) => {
    const rows = task.group(NAME, parents.tasks.type("row"));
    await rows.add("page", () => itemsOf(0, 150, options));
    return await rows.settled();
  });
  const imports = q.tasks.type("import");
  const [task, delayed] = [await imports.submit({}), await imports.submit({ delayMs: 3_600_000 })];
  const stages = `SELECT stage FROM ${schema}.inspect_tasks WHERE type = 'import' AND stage = 'suspended'`;
  await eventually("both parents wait", async () => assert.equal((await pool.query(stages)).rowCount, 2), SOON);
  members.tasks.type("row").work(() => undefined, { concurrency: 16 });
  assert.deepEqual(await task.result(WAIT), counts({ done: 150 }));
  await delayed.cancel();
  const isCancelled = async () => assert.deepEqual(await delayed.group(NAME).counts(), counts({ cancelled: 150 }));
  await eventually("the members are cancelled", isCancelled, SOON);
});

/** No origin of a task needs a second connection. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, until, WAIT } from "./inbox-fixture.ts";

test("each origin submits an encrypted task with one connection for calls", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  const { open, connection } = await openSchema(t, server.connectionString);
  t.after(() => server.stop());
  const q = await open(undefined, { maxConnections: 1 });
  const codec = encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, 7) }] });
  const job = q.tasks.type("job", { codec });
  const unique = (key) => ({ unique: { key, until: "finished" } });

  const sql = await connection();
  await sql.query("BEGIN");
  await q.inTransaction(sql).submit(job, "transaction");
  await q.inTransaction(sql).submit(job, "relay", unique("relay"));
  await sql.query("COMMIT");
  await job.submit("submit", unique("submit"));
  await job.submitAll([{ input: "bulk 1" }, { input: "bulk 2" }]);
  await job.handle("started").send("go", 1, { start: { input: "message" } });
  await q.schedules.put("hourly", { task: job, input: "schedule", everyMs: 3_600_000 });
  await q.schedules.trigger("hourly");
  let runs = 0;
  const handler = async (_, task) => {
    await task.spawn("child", job, "child");
    const group = task.group("members", job);
    await group.add("page", () => [{ input: "member" }]);
    await group.settled();
    if (++runs === 1) throw new Error("the first run fails");
  };
  const seen = new Set();
  job.work((input) => void seen.add(typeof input === "string" ? input : "follower"));
  const parent = q.tasks.define("parent", handler, { attempts: 1, whenEnded: { failed: job } });
  parent.start().on("failed", () => undefined);
  const task = await parent.submit(null);
  await assert.rejects(task.result(WAIT), { code: "TASK_FAILED" });

  const inputs = ["transaction", "relay", "submit", "bulk 1", "bulk 2", "message", "schedule", "child", "member"];
  await until("every task has run", () => [...inputs, "follower"].every((input) => seen.has(input)));
  await task.retry({ keepSteps: true });
  await task.result(WAIT);
  assert.equal(runs, 2);
});

/** The CLI, the dashboard and the HTTP API say why a task is postponed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { changedPath } from "../../../src/work/tasks/format/errors.ts";
import { attemptOf } from "../../../src/work/tasks/worker/attempt/handler-context.ts";
import { quorate } from "../../cli/command.ts";
import { startDashboard } from "../../integrations/dashboard/fixture.ts";
import { serve, working } from "../../integrations/http/api-fixture.ts";
import { eventually } from "../../support/eventually.ts";

const POSTPONED = { code: "CHANGED_PATH", message: "a step is missing" };
const WAIT = { withinMs: 60_000, everyMs: 50 };
const handler = (_, task) => attemptOf(task).postpone(changedPath(POSTPONED.message), 3_600_000);

test("the CLI and the dashboard", async (t) => {
  const cluster = await startDashboard();
  t.after(() => cluster.close());
  const type = cluster.q.tasks.define("order", handler);
  await using _worker = type.start();
  const task = await type.submit(null, { id: "a" });
  await eventually("the postponement", async () => assert.ok((await task.status()).postponed), WAIT);
  assert.deepEqual((await cluster.call("getTask", { type: "order", id: "a" })).postponed, POSTPONED);
  assert.deepEqual((await cluster.call("listTasks", { type: "order" })).tasks[0].postponed, POSTPONED);
  const flags = [`--endpoints=${cluster.endpoints[0]}`, "--command-timeout=60s", "--dial-timeout=60s"];
  for (const command of ["task status order a", "task list order"]) {
    const { stdout } = await quorate([...command.split(" "), ...flags]);
    assert.match(stdout, /postponed \(CHANGED_PATH\): a step is missing/);
  }
});

test("the HTTP API", async (t) => {
  const { get, post } = await serve(t, working(handler));
  await post("a/messages/go", { id: "1", start: {} });
  await eventually("the postponement", async () => assert.deepEqual((await get("a")).postponed, POSTPONED), WAIT);
});

/** The CLI and the dashboard offer the choice about a failed task's checkpoint. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startDashboard } from "../../integrations/dashboard/fixture.ts";
import { quorate } from "../command.ts";

test("a retry says whether it keeps the checkpoint, and a bulk retry names what it has skipped", async (t) => {
  const d = await startDashboard();
  t.after(() => d.close());
  const cli = (words) =>
    quorate([...words.split(" "), "--endpoints", d.endpoints.join(), "--dial-timeout=60s", "--command-timeout=60s"]);
  let isDown = true;
  const handler = (_, task) => (isDown ? task.checkpoint(8).then(() => Promise.reject(new Error("down"))) : task.state);
  const type = d.q.tasks.define("billing", handler, { attempts: 1 });
  await using _worker = type.start().on("failed", () => undefined);
  for (const id of "abcd") await assert.rejects((await type.submit(null, { id })).result(), /down/);
  isDown = false;
  assert.match((await cli("task retry billing a")).stderr, /--keep-checkpoint.*--no-keep-checkpoint/s);
  assert.match((await cli("task retry billing --all")).stderr, /skipped 4 failed tasks that have a checkpoint/);
  await cli("task retry billing a --keep-checkpoint");
  assert.equal((await d.call("getTask", { type: "billing", id: "b" })).hasCheckpoint, true);
  const shown = new Map(
    (await d.call("findTasks", { type: "billing" })).tasks.map(({ id, state, asOf }) => [id, { id, state, asOf }]),
  );
  await d.call("changeTask", { type: "billing", ...shown.get("b"), operation: "retry", keepCheckpoint: false });
  await d.call("changeTasks", {
    type: "billing",
    tasks: [shown.get("c")],
    operation: "retry",
    keepCheckpoint: true,
  });
  await cli("task retry billing --all --no-keep-checkpoint");
  assert.deepEqual(await Promise.all(["a", "b", "c", "d"].map((id) => type.handle(id).result())), [8, null, 8, null]);
});

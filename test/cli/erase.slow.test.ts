/** `task erase` and failed workflows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startDashboard } from "../integrations/dashboard/fixture.ts";
import { quorate } from "./command.ts";

test("erase runs the cleanups of failed workflows, and deletes nothing while one refuses", async (t) => {
  const d = await startDashboard();
  t.after(() => d.close());
  const cli = (words) =>
    quorate([...words.split(" "), "--endpoints", d.endpoints.join(), "--dial-timeout=60s", "--command-timeout=60s"]);
  const cleaned = [];
  const handler = async (id: string, task) => {
    if (!id.includes("bare")) task.onCancel("delete the bucket", () => void cleaned.push(id));
    try {
      await task.step("mail", () => Promise.reject(new Error("HTTP 503")));
    } finally {
      if (id.includes("audited")) await task.step("audit", () => null);
    }
  };
  const account = d.q.tasks.define("account", handler, { attempts: 1 });
  await using _worker = account.start().on("failed", () => undefined);
  for (const id of ["audited", "bare-audited", "other", "plain"]) {
    const labels = { customer: id === "other" ? "c7" : "c42" };
    await assert.rejects((await account.submit(id, { id, labels })).result(), { code: "TASK_FAILED" });
  }

  const refused = await cli("task erase --all --label customer=c42");
  assert.match(
    refused.stderr,
    /nothing was deleted, because steps followed the failure of task "audited".*--keep-steps/,
  );
  assert.deepEqual([refused.code, cleaned, await account.count()], [1, ["plain"], 4]);

  assert.equal((await cli("task cancel account audited --keep-steps")).code, 0);
  const erased = await cli("task erase --all --label customer=c42");
  assert.deepEqual([erased.code, erased.stdout, cleaned], [0, "3 erased\n", ["plain", "audited"]]);
  assert.deepEqual(await Array.fromAsync(account.list(), ({ id, state }) => [id, state]), [["other", "failed"]]);
});

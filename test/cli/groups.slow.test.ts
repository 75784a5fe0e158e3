/** The groups of a task in `task status`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startDashboard } from "../integrations/dashboard/fixture.ts";
import { COUNTS, GROUP, startJob } from "../workflows/groups/shown.ts";
import { quorate } from "./command.ts";

test("status shows each group as a bar with its counts, and leads to the failed members", async () => {
  await using d = await startDashboard();
  const { row, handle } = await startJob(d.q);
  const run = async (words) => {
    const { code, stdout, stderr } = await quorate(words);
    assert.equal(code, 0, stderr);
    return Buffer.from(stdout, "latin1").toString();
  };
  const client = ["--endpoints", d.endpoints.join(), "--dial-timeout=60s", "--command-timeout=60s"];
  const status = (...flags) => run(["task", "status", "import", "job", ...flags, ...client]);

  const [state, , waits, groups] = (await status()).trimEnd().split("\t");
  assert.deepEqual([state, waits], ["waiting", `waiting for group "${GROUP}"`]);
  assert.deepEqual(groups.split("; ").sort(), [
    `"${GROUP}" ██████████████░░░░░░  70 %  7 of 10  (4 done, 2 failed, 1 cancelled)`,
    '"empty" no members',
  ]);

  const [, advice] = /^\tlist the failed members with `quorate (.*)`$/m.exec(await status("--details"));
  const listed = await run(advice.split(" ").map((word) => word.replaceAll("'", "")));
  assert.deepEqual(listed.match(/row \d is broken/g), ["row 0 is broken", "row 1 is broken"]);

  await row.cancelAll();
  await handle.result();
  const json = JSON.parse(await status("-w", "json"));
  assert.partialDeepStrictEqual(json, {
    state: "done",
    groups: [{ name: GROUP, type: "row", ...COUNTS, unfinished: 0, cancelled: 4 }],
  });
});

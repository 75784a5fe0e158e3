/** A job for the tests of the CLI, the dashboard and the HTTP API. */
import assert from "node:assert/strict";
import { NonRetryableError } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { itemsOf } from "./fixture.ts";

export const GROUP = "<b>rows: ü";
export const COUNTS = { total: 10, unfinished: 3, done: 4, failed: 2, cancelled: 1 };

/** Returns a parent that waits for a group with `COUNTS`. The members' type has another failed task. */
export async function startJob(q) {
  const row = q.tasks.define("row", (input) => {
    if (input < 2) throw new NonRetryableError(`row ${input} is broken`);
  });
  const imports = q.tasks.define("import", async (_, task) => {
    const rows = task.group(GROUP, row);
    await task.group("empty", row).settled();
    await rows.add("page 0", () => [...itemsOf(0, 6), ...itemsOf(6, 4, { delayMs: 3_600_000 })]);
    return await rows.settled();
  });
  for (const type of [row, imports]) type.start().on("failed", () => undefined);
  await (await row.submit(0, { id: "stranger" })).result().catch(() => undefined);
  const handle = await imports.submit(null, { id: "job" });
  const group = handle.group(GROUP);
  const check = async () => {
    assert.partialDeepStrictEqual(await group.counts(), { done: 4, failed: 2 });
    assert.equal((await handle.status()).waitingFor?.[0].name, `settled: ${GROUP}`);
  };
  await eventually("the parent waits for the delayed members", check, { withinMs: 60_000 });
  await row.cancelAll({ limit: 1 });
  return { row, imports, handle };
}

/** Workers and clients of the latest release meet `whenEnded`, collected items and replacements. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../../jobs/program.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const skip = missingHistory(LATEST);
const released = skip ? null : await importLatest("./core");
const LATER = { delayMs: 3_600_000 };
const unique = { key: "booking", until: "finished", onConflict: "replace" };

function mixed(name, body) {
  test(`${LATEST}: ${name}`, { skip }, async (t) => {
    const warnings = captureWarnings(t);
    const world = new MemoryWorld();
    await world.runUntil(body({ ...addClient(world), old: new released.Quorate(world.client().store), warnings }));
  });
}

mixed("its failure and its cancellation get one follower each", async ({ q, old, sleep, warnings }) => {
  const followed: string[] = [];
  q.tasks.type("alert").work(({ id, state }) => void followed.push(`${id} ${state}`));
  const job = q.tasks.define("job", () => null, { whenEnded: { failed: "alert", cancelled: "alert" } });
  const first = job.start();
  await sleep(1_000);
  await first.drain();
  const oldJob = old.tasks.type("job", { attempts: 1 });
  await (await oldJob.submit(null, { id: "a", ...LATER })).cancel();
  oldJob.work(() => assert.fail("broken")).on("failed", () => {});
  await assert.rejects(oldJob.run(null, { id: "b" }), /broken/);
  job.start();
  await sleep(120_000);
  assert.deepEqual(followed.sort(), ["a cancelled", "b failed"]);
  assert.match(warnings.join("\n"), /does not know its whenEnded .* give all workers the option/);
});

mixed("its workers run collected items, and no replaced task", async ({ q, old, sleep }) => {
  const runs = [];
  const type = q.tasks.type("job");
  const debounce = { key: "user", windowMs: 1_000, collect: { maxItems: 9 } };
  for (const item of [1, new Date(2)]) await type.submit([item], { debounce });
  for (const input of ["stale", "moved"]) await type.submit(input, { unique, delayMs: 5_000 });
  old.tasks.type("job").work((input) => void runs.push(input));
  await sleep(10_000);
  assert.deepEqual(runs, [[1, new Date(2)], "moved"]);
});

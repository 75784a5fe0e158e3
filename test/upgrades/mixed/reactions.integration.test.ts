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

mixed("its failure and its cancellation get one follower each, with a warning", async ({ q, old, sleep, warnings }) => {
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
  assert.match(warnings.join("\n"), /does not know its whenEnded .* upgrade all clients to 0\.13/);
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

for (const isUpgraded of [false, true]) {
  mixed(`a relayed replacement ${isUpgraded ? "is silent without" : "warns of"} its worker`, async (client) => {
    const { q, old, sleep, warnings } = client;
    const type = q.tasks.define("reminder", () => null);
    type.start();
    const other = old.tasks.type("reminder").work(() => null);
    await sleep(1_000);
    // What `tx.submit` writes on PostgreSQL.
    const input = { value: "1", options: { unique, ...LATER } };
    await q.tasks.type("reminder/tx.submit").submit(input, { key: "unique:booking" });
    await q.kv.put("task/reminder//g/via-submit", "");
    await sleep(5_000);
    if (isUpgraded) await other.drain();
    await sleep(60_000);
    assert.equal(await type.count(), 1);
    const pattern = /"reminder": a worker does not know of replacements by tx.submit .* upgrade it to 0\.13/;
    assert.equal(warnings.filter((text) => pattern.test(text)).length, isUpgraded ? 0 : 1);
  });
}

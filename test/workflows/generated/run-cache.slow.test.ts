/** Generated programs are too short to be cached, so these workers cache every run that they can. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Attempt } from "../../../src/work/tasks/worker/attempt/attempt.ts";
import { LATEST, missingHistory } from "../../upgrades/releases.ts";
import { assertRules } from "./assertions.ts";
import { withCleanups } from "./cancellations.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory, withReleases } from "./memory-cluster.ts";
import { programOf } from "./program.ts";
import { rewoundProgramOf } from "./rewinds.ts";
import { CONTINUED } from "./runner.ts";
import { deployedVariantOf, variantOf, withCache } from "./variants.ts";

process.removeAllListeners("warning");

async function assertContinued(library, flags: string, draw): Promise<void> {
  const histories = await assertRules(library, 0, 40, `--cache ${flags}`, (seed) => withCache(seed, draw(seed)));
  const continued = histories.filter(({ trace }) => trace.some((line) => line.includes(CONTINUED)));
  assert.ok(continued.length >= 5, `only ${continued.length} programs have continued from the cache`);
}

test("generated programs continue from the cache, and keep the rules through rewinds", async () => {
  const library = inMemory(await loadMemoryLibrary());
  await assertContinued(library, "--memory --rewinds", (seed) => variantOf(seed, rewoundProgramOf));
});

test("they do so beside workers of the latest release", { skip: missingHistory(LATEST) }, async () => {
  const library = await withReleases();
  await assertContinued(library, "--deploys", deployedVariantOf);
});

test("generated programs meet crashes, drains, cancellations and rewinds in short waits", async (t) => {
  const [events, waiting] = [new Set(), new Set()];
  const report = Reflect.get(Attempt.prototype, "report");
  t.mock.method(Attempt.prototype, "report", function (event) {
    if (this.runState.stage === "waiting") events.add(event.abort?.event ?? event.type);
    const result = report.call(this, event);
    waiting[this.runState.stage === "waiting" ? "add" : "delete"](this);
    return result;
  });
  const library = inMemory(await loadMemoryLibrary());
  await assertRules(library, 0, 60, "--memory --rewinds", (seed) => variantOf(seed, rewoundProgramOf));
  await assertRules(library, 0, 60, "--memory --cleanups", (seed) =>
    variantOf(seed, (each) => withCleanups(each, programOf)),
  );
  // A drain evicts the run, a rewind takes its claim, and a killed worker never ends its wait.
  for (const event of ["waitEnded", "suspend", "evict", "cancel", "lose"]) assert.ok(events.has(event), event);
  assert.ok(waiting.size > 0);
});

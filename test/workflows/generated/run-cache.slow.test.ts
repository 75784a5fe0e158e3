/** Generated programs are too short to be cached, so these workers cache every run that they can. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LATEST, missingHistory } from "../../upgrades/releases.ts";
import { assertRules } from "./assertions.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory, withReleases } from "./memory-cluster.ts";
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

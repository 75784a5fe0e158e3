/** Continues programs.integration.test.ts and deploys.slow.test.ts with more seeds. */
import { test } from "node:test";
import { LATEST, missingHistory } from "../../upgrades/releases.ts";
import { assertRules, assertUnchanged } from "./assertions.ts";
import { loadLibrary, loadMemoryLibrary } from "./library.ts";
import { inMemory, withReleases } from "./memory-cluster.ts";
import { deployedVariantOf } from "./variants.ts";

const [START, COUNT] = [50, 400];

// The rules read the warnings from each worker's logger.
process.removeAllListeners("warning");

test(`${COUNT} generated programs keep the rules`, async (t) => {
  const tree = await loadLibrary();
  const histories = await assertRules(tree, START, COUNT);
  await t.test("and do what they do on the latest release", { skip: missingHistory(LATEST) }, async () => {
    await assertUnchanged(await loadLibrary(LATEST), tree, START, histories);
  });
});

test("1,000 more keep them on the store in memory", async () => {
  await assertRules(inMemory(await loadMemoryLibrary()), START + COUNT, 1_000, "--memory");
});

test("600 keep them beside and after workers of the latest release", { skip: missingHistory(LATEST) }, async () => {
  const library = await withReleases();
  await assertRules(library, 60, 600, "--deploys", deployedVariantOf);
});

/** Continues generated-programs.test.ts with more seeds. */
import { test } from "node:test";
import { assertClean, assertUnchanged } from "./generated/assertions.ts";
import { loadLibrary } from "./generated/library.ts";
import { LATEST, missingHistory } from "./releases.ts";

const [START, COUNT] = [50, 400];

// The rules read the warnings from each worker's logger.
process.removeAllListeners("warning");

test(`${COUNT} generated programs keep the rules`, async (t) => {
  const tree = await loadLibrary();
  const histories = await assertClean(tree, START, COUNT);
  await t.test("and do what they do on the latest release", { skip: missingHistory(LATEST) }, async () => {
    await assertUnchanged(await loadLibrary(LATEST), tree, START, histories);
  });
});

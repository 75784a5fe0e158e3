/** Runs the same generated workflows on the working tree and on the latest release. */
import { test } from "node:test";
import { assertRules, assertUnchanged } from "./generated/assertions.ts";
import { loadLibrary } from "./generated/library.ts";
import { LATEST, missingHistory } from "./releases.ts";

const [START, COUNT] = [0, 50];
/** These programs give wrong results with the released defaults. */
const PINNED = {
  21: ["An effect through a limiter is lost: r0/3"],
  47: ["An effect through a limiter is lost: r0/6.1"],
};

// The rules read the warnings from each worker's logger.
process.removeAllListeners("warning");

test(`${COUNT} generated programs keep the rules`, async (t) => {
  const tree = await loadLibrary();
  const histories = await assertRules(tree, START, COUNT, PINNED);
  await t.test("and do what they do on the latest release", { skip: missingHistory(LATEST) }, async () => {
    await assertUnchanged(await loadLibrary(LATEST), tree, START, histories);
  });
});

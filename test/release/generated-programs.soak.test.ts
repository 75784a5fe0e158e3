/** Continues generated-programs.test.ts with more seeds. */
import { test } from "node:test";
import { assertRules, assertUnchanged } from "./generated/assertions.ts";
import { loadLibrary } from "./generated/library.ts";
import { LATEST, missingHistory, V0_4 } from "./releases.ts";

const [START, COUNT] = [50, 400];
/** These programs give wrong results with the released defaults. */
const PINNED = {
  159: ["An effect through a limiter is lost: r0/2"],
  247: ["An effect through a limiter is lost: r0/7"],
  417: ["An effect through a limiter is lost: r0/3"],
  431: ["An effect through a limiter is lost: r0/3.1, r0/3.2"],
  437: ["An effect through a limiter is lost: r0/0"],
};

// The rules read the warnings from each worker's logger.
process.removeAllListeners("warning");

test(`${COUNT} generated programs keep the rules`, async (t) => {
  const tree = await loadLibrary();
  const histories = await assertRules(tree, START, COUNT, PINNED);
  await t.test("and do what they do on the latest release", { skip: missingHistory(LATEST) }, async () => {
    await assertUnchanged(await loadLibrary(LATEST), tree, START, histories);
  });
  await t.test("and do what they do on 0.4", { skip: missingHistory(V0_4[0]) }, async () => {
    await assertUnchanged(await loadLibrary(V0_4[0]), tree, START, histories);
  });
});

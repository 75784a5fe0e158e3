/** Fixed seeds of the simulation in `run-seed.ts`. `swarm.search.test.ts` runs many more. */
// Needs its own process: it registers module hooks.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { replica } from "../../../../src/integrations/merging/index.ts";
import { applyPatches, filesOf } from "../../../simulation/mutation/patch.ts";
import { assertClonesAgree, assertCorrect, assertDetected, MAX_SEEDS, SITUATIONS, seedsFrom } from "./batch.ts";
import { loadVariant } from "./load.ts";
import { runSeed } from "./run-seed.ts";
import { MISTAKES, REJECTED_DESIGNS, SMALL_LIMITS } from "./variants.ts";

/** Chosen so that they reach every situation. */
const SEEDS = [1, 2, 3, 4, 5, 7, 9, 14, 24, 26, 45];

test("four sites converge with nothing lost, and the seeds reach every fault", async () => {
  let missing = SITUATIONS;
  for (const seed of [...SEEDS, ...seedsFrom(46, MAX_SEEDS)]) {
    if (missing.length === 0 && !SEEDS.includes(seed)) break;
    const reached = await assertCorrect({ replica }, [seed]);
    missing = missing.filter((situation) => !reached.has(situation));
  }
  assert.deepEqual(missing, []);
});

test("they also do with pages, batches and buffers of a few records", async () => {
  await assertCorrect(await loadVariant(SMALL_LIMITS), seedsFrom(1, 3), SMALL_LIMITS);
});

test("processes that are cloned with their memory lose writes, but the sites agree", async () => {
  assert.ok((await assertClonesAgree(seedsFrom(1, 2))) > 0, "no clone reused a number");
});

test("a seed always has the same trace", async () => {
  const traces: string[][] = [[], []];
  for (const trace of traces) await runSeed({ replica }, 7, { print: (line) => trace.push(line) });
  assert.ok(traces[0].length > 100);
  assert.deepEqual(traces[0], traces[1]);
});

// The real code once had the `*-unconfirmed` mistakes, so their seeds are its regression tests.
for (const variant of [...REJECTED_DESIGNS, ...MISTAKES.filter(({ name }) => name.endsWith("-unconfirmed"))]) {
  test(`${variant.name} violates "${variant.violates}"`, (t) => assertDetected(t, variant));
}

test("the patches of the soak test still apply", () => {
  for (const variant of MISTAKES) {
    for (const file of filesOf(variant)) {
      const source = readFileSync(new URL(`../../../../${file}`, import.meta.url), "utf8");
      assert.notEqual(applyPatches(variant, file, source), source);
    }
  }
});

test("a patch that no longer applies fails", async () => {
  const patch = { file: "src/integrations/merging/map.ts", text: "a line that is gone", replacement: "" };
  await assert.rejects(loadVariant({ name: "stale", patches: [patch] }), /must occur once, but occurs 0 times/);
  const moved = { ...patch, file: "src/integrations/merging/moved.ts" };
  await assert.rejects(loadVariant({ name: "moved", patches: [moved] }), /which was not loaded/);
});

/**
 * Many seeds of the simulation in `run-seed.ts`. Each special plan runs a fifth of them.
 *
 *     QUORATE_SEEDS=1000:3000 node --test test/data/replica/simulation/swarm.search.test.ts      3000 seeds, starting at 1000
 */
// Needs its own process: it registers module hooks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { replica } from "../../../../src/integrations/merging/index.ts";
import { assertClonesAgree, assertCorrect, assertDetected, seedsFrom } from "./batch.ts";
import { loadVariant } from "./load.ts";
import { FREQUENT_ROLLBACKS, MISTAKES, SMALL_LIMITS } from "./variants.ts";

const [first, count] = (process.env.QUORATE_SEEDS ?? "101:1000").split(":").map(Number);
assert.ok(
  Number.isInteger(first) && Number.isInteger(count) && count > 0,
  "QUORATE_SEEDS must have the form start:count",
);
/** A seed takes about 0.4 CPU seconds, and other files share the cores. */
const timeout = 900_000 + 3_000 * count;
const fewerSeeds = seedsFrom(first, Math.ceil(count / 5));

test(`four sites converge with nothing lost, with seeds ${first} to ${first + count - 1}`, { timeout }, async () => {
  await assertCorrect({ replica }, seedsFrom(first, count));
});

test("they also do if restores often remove writes that no watch has delivered", async () => {
  await assertCorrect({ replica }, fewerSeeds, FREQUENT_ROLLBACKS);
});

test("they also do with pages, batches and buffers of a few records", async () => {
  await assertCorrect(await loadVariant(SMALL_LIMITS), fewerSeeds, SMALL_LIMITS);
});

test("the sites agree although processes are cloned with their memory", async (t) => {
  t.diagnostic(`${await assertClonesAgree(fewerSeeds)} of ${fewerSeeds.length} seeds lost a write`);
});

for (const variant of MISTAKES) {
  test(`${variant.name} violates "${variant.violates}"`, (t) => assertDetected(t, variant));
}

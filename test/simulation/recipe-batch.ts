/** Tests locks, elections and counters on simulated clusters of one engine, with fixed seeds. */
import { test } from "node:test";
import { simulate } from "./simulate.ts";

/** Number of seeds per engine. `QUORATE_TEST_RECIPE_SEEDS` overrides it. */
const DEFAULT_SEEDS = 2;
const seedsOverride = Number(process.env["QUORATE_TEST_RECIPE_SEEDS"] ?? 0);

export function testRecipeBatch(engine: string): void {
  test(`recipes violate no guarantee on ${engine} in a fixed batch of seeds`, () => {
    simulate("--recipes", "--engine", engine, "--seed", "1", "--seeds", String(seedsOverride || DEFAULT_SEEDS));
  });
}

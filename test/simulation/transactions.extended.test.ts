/** Tests transactions and sagas on simulated clusters of every engine, with fixed seeds. */
import { test } from "node:test";
import { engines } from "../../src/server/consensus/engines.ts";
import { simulate } from "./simulate.ts";

/** Number of seeds per engine. `QUORATE_TEST_TRANSACTION_SEEDS` overrides it. */
const DEFAULT_SEEDS = 2;
const seedsOverride = Number(process.env["QUORATE_TEST_TRANSACTION_SEEDS"] ?? 0);

for (const engine of engines.keys()) {
  test(`transactions violate no guarantee on ${engine} in a fixed batch of seeds`, () => {
    simulate("--transactions", "--engine", engine, "--seed", "1", "--seeds", String(seedsOverride || DEFAULT_SEEDS));
  });
}

/** Tests durable steps on simulated clusters with seeds 1 to 1,000, in batches that each fit the time limit of a command. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

const BATCH = 250;

for (let first = 1; first <= 1_000; first += BATCH) {
  test(`durable steps violate no guarantee in seeds ${first} to ${first + BATCH - 1}`, () => {
    const report = simulate("--steps", "--seed", String(first), "--seeds", String(BATCH));
    assertReached(report, [
      "steps: workflow retried with from",
      "steps: child retried",
      "steps: child cancelled",
      "steps: child error seen",
      "steps: lost race seen",
    ]);
  });
}

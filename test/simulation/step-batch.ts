/** Tests durable steps on simulated clusters with seeds 1 to 1,000. Each batch has its own file, so that it fits a time limit. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

const BATCH = 250;

/** @param batch 1 to 4 */
export function testStepBatch(batch: number): void {
  const first = (batch - 1) * BATCH + 1;
  test(`durable steps violate no guarantee in seeds ${first} to ${first + BATCH - 1}`, () => {
    const report = simulate("--steps", "--seed", String(first), "--seeds", String(BATCH));
    assertReached(report, [
      "steps: workflow retried with from",
      "steps: child retried",
      "steps: child cancelled",
      "steps: child error seen",
      "steps: lost race seen",
      "steps: child purged",
      "tasks: scheduled without overlap",
      "tasks: transaction aborted",
    ]);
  });
}

/** Searches for faults of entities on enough seeds to reach every outcome of a call and of a transfer. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

test("entities keep their guarantees when outcomes stay unknown", () => {
  const report = simulate("--entities", "--seed", "1", "--seeds", "200");
  assertReached(report, [
    "entities: unknown call stored",
    "entities: unknown call not stored",
    "entities: transfer unknown",
  ]);
});

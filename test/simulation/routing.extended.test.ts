/** Tests `partitions.call()` and `run()` on enough seeds to reach every way in which an attempt can fail. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

test("routed calls keep their guarantees when owners are unreachable, frozen and fenced", () => {
  const report = simulate("--routing", "--seed", "5", "--seeds", "56", "--jobs", "1");
  assertReached(report, ["routing: owner unreachable", "routing: turned to a successor", "routing: callback fenced"]);
});

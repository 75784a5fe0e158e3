/** Tests `partitions.call()` and `run()` on simulated clusters, with fixed seeds. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

test("no call that is not idempotent runs twice, and no former owner writes, in a fixed batch of seeds", () => {
  const report = simulate("--routing", "--seed", "1", "--seeds", "4", "--jobs", "1");
  assertReached(report, ["routing: refused by a former owner", "routing: response lost", "routing: redirect failed"]);
});

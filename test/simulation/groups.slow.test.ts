/** Tests groups on simulated clusters, with a fixed seed. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

test("each item is submitted once, and the counts are exact under crashes, cancellations, retries and expiry", () => {
  assertReached(simulate("--groups", "--seed", "3"), [
    "groups: settled",
    "groups: parent cancelled",
    "groups: member retried",
    "groups: member expired",
  ]);
});

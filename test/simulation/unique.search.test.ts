/** Tests unique keys on simulated clusters, with fixed seeds. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

test("unique keys have one holder and drop no task in a fixed batch of seeds", () => {
  assertReached(simulate("--unique", "--seed", "1", "--seeds", "6", "--jobs", "1"), [
    "tasks: duplicate until started",
    "tasks: duplicate until finished",
    "tasks: unique key taken from a started task",
    "tasks: holder of a unique key replaced",
    "tasks: start waited for a former holder",
    "tasks: cancelled after failure",
  ]);
});

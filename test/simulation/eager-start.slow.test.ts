/** Tests eager starts on simulated clusters, with seeds whose clients submit bursts of tasks. */
import { test } from "node:test";
import { EAGER_CASE_COUNTERS } from "../../src/simulator/cluster/work/eager-starts.ts";
import { assertReached, simulate } from "./simulate.ts";

test("no task is lost or repeated if eager starts are concurrent, have priorities and meet a backlog", () => {
  const reports = ["2", "6", "22"].map((seed) => simulate("--work", "--seed", seed));
  assertReached(reports.join("\n"), Object.values(EAGER_CASE_COUNTERS));
});

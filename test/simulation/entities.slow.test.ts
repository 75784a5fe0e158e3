/** Tests entities on simulated clusters, with fixed seeds. */
import { test } from "node:test";
import { assertReached, simulate } from "./simulate.ts";

test("calls are linearizable, each effect happens once, and the total is constant, in a fixed batch of seeds", () => {
  const report = simulate("--entities", "--seed", "19", "--seeds", "4", "--jobs", "1");
  const paths = [
    "call run again",
    "first result repeated",
    "alarm stored",
    "message failed",
    "transfer between stores",
  ];
  assertReached(
    report,
    paths.map((path) => `entities: ${path}`),
  );
});

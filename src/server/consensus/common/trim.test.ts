import assert from "node:assert/strict";
import { test } from "node:test";
import { createMembership } from "../membership.ts";
import { RaftHarness } from "../testing/raft-harness.ts";

test("trimming stops at the applied index, and a later snapshot at a lower index does not move the first index", () => {
  const harness = new RaftHarness({ epochs: [1, 1, 1, 1, 1, 1, 1, 1] });
  harness.electAndCommit([2n]);
  harness.step({ type: "applied", index: 7 });
  harness.step({ type: "trim", upTo: 100 });
  assert.equal(harness.engine.status.firstIndex, 8);
  harness.step({
    type: "compact",
    snapshot: { epoch: 1, index: 4, membership: createMembership([1n, 2n, 3n]) },
    upTo: 4,
  });
  assert.equal(harness.engine.status.firstIndex, 8);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { createMembership } from "../membership.ts";
import { Solo } from "../testing/raft-harness.ts";

test("trimming stops at the applied index, and may overtake a snapshot that is being written", () => {
  const solo = new Solo({ epochs: [1, 1, 1, 1, 1, 1, 1, 1] });
  solo.settle([2n]);
  solo.step({ type: "applied", index: 7 });
  solo.step({ type: "trim", upTo: 100 });
  assert.equal(solo.engine.status.firstIndex, 8);
  solo.step({ type: "compact", snapshot: { epoch: 1, index: 4, membership: createMembership([1n, 2n, 3n]) }, upTo: 4 });
  assert.equal(solo.engine.status.firstIndex, 8);
});

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import {
  hasPhase1Quorum,
  hasPhase2Quorum,
  isPhase1QuorumPossible,
  phase1Size,
  phase2QuorumReached,
  phase2Size,
} from "./quorums.ts";

describe("quorums", () => {
  it("a phase 1 quorum intersects every phase 2 quorum and every other phase 1 quorum", () => {
    for (let voters = 1; voters <= 9; voters++) {
      for (let configured = 0; configured <= 10; configured++) {
        const [phase1, phase2] = [phase1Size(voters, configured), phase2Size(voters, configured)];
        assert.ok(
          phase1 + phase2 > voters && 2 * phase1 > voters && phase1 <= voters && phase2 <= voters,
          `${voters} ${configured}`,
        );
      }
    }
    assert.deepEqual([phase1Size(5, 0), phase2Size(5, 0)], [3, 3]);
    assert.deepEqual([phase1Size(5, 2), phase2Size(5, 2)], [4, 2]);
    assert.deepEqual([phase1Size(3, 1), phase2Size(3, 1)], [3, 1]);
    // The phase 1 quorum is at least a majority, even if the phase 2 quorum is larger than a majority.
    assert.deepEqual([phase1Size(5, 5), phase2Size(5, 5)], [3, 5]);
  });

  it("quorum checks count only voters and use the configured phase 2 size", () => {
    const five = createMembership([1n, 2n, 3n, 4n, 5n], [6n]);
    const among =
      (...ids: bigint[]) =>
      (id: bigint): boolean =>
        ids.includes(id);
    assert.equal(hasPhase1Quorum(five, 2, among(1n, 2n, 3n, 6n)), false);
    assert.equal(hasPhase1Quorum(five, 2, among(1n, 2n, 3n, 4n)), true);
    assert.equal(hasPhase2Quorum(five, 2, among(5n, 6n)), false);
    assert.equal(hasPhase2Quorum(five, 2, among(4n, 5n)), true);
    assert.equal(isPhase1QuorumPossible(five, 2, among(1n)), true);
    assert.equal(isPhase1QuorumPossible(five, 2, among(1n, 2n)), false);
    const reached = new Map([1n, 2n, 3n, 4n, 5n].map((id) => [id, Number(id) * 10]));
    assert.equal(
      phase2QuorumReached(five, 0, (id) => reached.get(id) ?? 0),
      30,
    );
    assert.equal(
      phase2QuorumReached(five, 2, (id) => reached.get(id) ?? 0),
      40,
    );
    assert.equal(
      phase2QuorumReached(createMembership([1n]), 4, () => 7),
      7,
    );
  });
});

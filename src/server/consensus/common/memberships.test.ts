import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createMembership, emptyMembership } from "../membership.ts";
import { MembershipLog } from "./memberships.ts";

const a = createMembership([1n]);
const b = createMembership([1n, 2n]);
const c = createMembership([2n]);

describe("MembershipLog", () => {
  it("keeps the latest membership active until its entry is truncated", () => {
    const log = new MembershipLog(a, 1);
    log.append(5, b);
    log.append(8, c);
    assert.deepEqual([log.active, log.activeIndex], [c, 8]);
    assert.deepEqual([log.at(4), log.at(5), log.at(7), log.at(9)], [a, b, b, c]);
    log.truncateFrom(8);
    assert.deepEqual([log.active, log.activeIndex], [b, 5]);
    log.truncateFrom(2);
    assert.equal(log.active, a);
    assert.throws(() => log.truncateFrom(1), /covered by a snapshot and cannot be dropped/);
    assert.throws(() => log.append(1, b), /does not follow/);
  });

  it("discards superseded memberships on compaction, and all of them on reset", () => {
    const log = new MembershipLog(emptyMembership, 0);
    log.append(1, a);
    log.append(5, b);
    log.compact(4);
    assert.equal(log.at(0), a);
    log.compact(5);
    assert.equal(log.at(0), b);
    log.reset(c, 20);
    assert.deepEqual([log.active, log.activeIndex], [c, 20]);
  });

  it("returns the index at which a membership took effect", () => {
    const log = new MembershipLog(a, 3);
    log.append(5, b);
    assert.deepEqual(
      [0, 3, 4, 5, 9].map((index) => log.indexAt(index)),
      [3, 3, 3, 5, 5],
    );
  });

  // Scenario 23 in scenarios/failures.md (cowsql/raft#150).
  it("scenario 23: a member may campaign until its removal is committed", () => {
    const log = new MembershipLog(b, 1);
    log.append(5, c);
    assert.equal(log.canCampaign(1n, 4), true);
    assert.equal(log.canCampaign(1n, 5), false);
    assert.equal(log.canCampaign(2n, 5), true);
    assert.equal(log.canCampaign(3n, 4), false);
  });
});

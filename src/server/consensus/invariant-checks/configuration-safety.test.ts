import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { allVoters, createMembership, emptyMembership, hasQuorum, type Membership } from "../membership.ts";
import { changeMembership, leaveJoint } from "../membership-change.ts";
import { quorumsIntersect } from "./configuration-safety.ts";

/** Searches by brute force for a quorum of `a` whose complement contains a quorum of `b`. */
function hasDisjointQuorums(a: Membership, b: Membership): boolean {
  const ids = [...new Set([...allVoters(a), ...allVoters(b)])];
  for (let bits = 0; bits < 2 ** ids.length; bits++) {
    const inside = (id: bigint): boolean => ((bits >> ids.indexOf(id)) & 1) === 1;
    if (hasQuorum(a, inside) && hasQuorum(b, (id) => !inside(id))) return true;
  }
  return false;
}

const voters = fc.uniqueArray(fc.bigInt(1n, 6n), { minLength: 1, maxLength: 5 });
const simple = voters.map((ids) => createMembership(ids));
const membership = fc.oneof(
  simple,
  fc.tuple(simple, simple).map(([a, b]): Membership => ({ ...a, outgoing: b.voters })),
);

describe("quorumsIntersect", () => {
  it("is never true for memberships with disjoint quorums", async () => {
    await fc.assert(
      fc.property(membership, membership, (a, b) => {
        if (quorumsIntersect(a, b)) assert.ok(!hasDisjointQuorums(a, b));
      }),
    );
  });

  it("gives the same result as a brute-force search for disjoint quorums if neither membership is joint", async () => {
    await fc.assert(
      fc.property(simple, simple, (a, b) => assert.equal(quorumsIntersect(a, b), !hasDisjointQuorums(a, b))),
    );
  });

  it("is true for every step of a membership change", async () => {
    await fc.assert(
      fc.property(voters, voters, (before, after) => {
        const current = createMembership(before);
        const set = after.map((id) => ({ id, role: "voter" }) as const);
        const step = changeMembership(current, { set, remove: before.filter((id) => !after.includes(id)) });
        assert.ok(step.kind === "simple" || step.kind === "joint");
        assert.ok(quorumsIntersect(current, step.next));
        if (step.kind === "joint") assert.ok(quorumsIntersect(step.next, leaveJoint(step.next)));
      }),
    );
  });

  it("is true for the empty membership before bootstrap", () => {
    assert.ok(quorumsIntersect(emptyMembership, createMembership([1n])));
  });
});

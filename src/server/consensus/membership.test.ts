import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { DecodeError } from "./bytes.ts";
import {
  createMembership,
  decodeMembership,
  decodeMembershipEntry,
  emptyMembership,
  encodeMembership,
  encodeMembershipEntry,
  hasQuorum,
  isMember,
  isVoter,
  type Membership,
  majority,
  maxMembers,
  quorumValue,
  validateMembership,
  voteOutcome,
} from "./membership.ts";
import { changeMembership, leaveJoint } from "./membership-change.ts";

const ids = fc.uniqueArray(fc.bigInt({ min: 1n, max: 9n }), { maxLength: 7 });
const voters = fc.uniqueArray(fc.bigInt({ min: 1n, max: 9n }), { minLength: 1, maxLength: 7 });
const nonJoint = fc.tuple(voters, ids).map(([voterIds, rest]) =>
  createMembership(
    voterIds,
    rest.filter((id) => !voterIds.includes(id)),
  ),
);
const change = fc.record({
  set: fc.uniqueArray(fc.record({ id: fc.bigInt({ min: 1n, max: 9n }), role: fc.constantFrom("voter", "learner") }), {
    maxLength: 5,
    selector: (member) => member.id,
  }),
  remove: ids,
});
/** Generates a joint or non-joint membership by a random change. A rejected change leaves the original membership. */
const anyMembership = fc.tuple(nonJoint, change).map(([from, request]) => {
  const step = changeMembership(from, request);
  return step.kind === "joint" || step.kind === "simple" ? step.next : from;
});

/** Returns every subset of the membership's voters that is a quorum. */
function quorums(membership: Membership): Set<bigint>[] {
  const all = [...new Set([...membership.voters, ...membership.outgoing])];
  const result: Set<bigint>[] = [];
  for (let bits = 0; bits < 1 << all.length; bits++) {
    const subset = new Set(all.filter((_, i) => (bits & (1 << i)) !== 0));
    if (hasQuorum(membership, (id) => subset.has(id))) result.push(subset);
  }
  return result;
}

describe("quorums", () => {
  it("a majority is more than half", () => {
    assert.deepEqual([1, 2, 3, 4, 5].map(majority), [1, 2, 2, 3, 3]);
  });

  it("an empty voter set always agrees, so a non-joint membership needs only one majority", () => {
    assert.equal(
      hasQuorum(createMembership([1n, 2n, 3n]), (id) => id !== 3n),
      true,
    );
    assert.equal(
      hasQuorum(createMembership([1n, 2n, 3n]), (id) => id === 1n),
      false,
    );
    assert.equal(
      quorumValue(emptyMembership, () => 0),
      Number.POSITIVE_INFINITY,
    );
  });

  it("a joint decision needs a majority of each set", () => {
    const both = { voters: [1n, 2n, 3n], outgoing: [3n, 4n, 5n], learners: [], learnersNext: [] };
    assert.equal(
      hasQuorum(both, (id) => [1n, 2n].includes(id)),
      false,
    );
    assert.equal(
      hasQuorum(both, (id) => [1n, 3n, 4n].includes(id)),
      true,
    );
  });

  // See scenarios/failures.md and openraft#1802. The result must agree with `hasQuorum`.
  it("scenario 8: quorumValue returns the highest index that a quorum holds", async () => {
    await fc.assert(
      fc.property(anyMembership, fc.array(fc.nat(20), { minLength: 10, maxLength: 10 }), (membership, matchIndexes) => {
        const matchIndexOf = (id: bigint): number => matchIndexes[Number(id)] ?? 0;
        const index = quorumValue(membership, matchIndexOf);
        assert.equal(
          hasQuorum(membership, (id) => matchIndexOf(id) >= index),
          true,
        );
        assert.equal(
          hasQuorum(membership, (id) => matchIndexOf(id) >= index + 1),
          false,
        );
      }),
    );
  });

  it("tallies an election as won, lost or pending", () => {
    const three = createMembership([1n, 2n, 3n]);
    const tally = (given: Record<string, boolean>) => voteOutcome(three, (id) => given[String(id)] ?? null);
    assert.equal(tally({ 1: true }), "pending");
    assert.equal(tally({ 1: true, 2: false }), "pending");
    assert.equal(tally({ 1: true, 2: true }), "won");
    assert.equal(tally({ 2: false, 3: false }), "lost");
  });

  // See scenarios/failures.md, etcd-io/raft#372, and the Raft thesis, §4.1 and §4.3.
  it("scenario 23: the quorums of consecutive memberships intersect", async () => {
    await fc.assert(
      fc.property(nonJoint, change, (from, request) => {
        const step = changeMembership(from, request);
        if (step.kind !== "simple" && step.kind !== "joint") return;
        const chain = step.kind === "joint" ? [from, step.next, step.target] : [from, step.next];
        if (step.kind === "joint") assert.deepEqual(leaveJoint(step.next), step.target);
        for (const [i, membership] of chain.entries()) {
          assert.equal(validateMembership(membership), null);
          const next = chain[i + 1];
          if (next === undefined) continue;
          for (const a of quorums(membership)) {
            for (const b of quorums(next))
              assert.ok(
                [...a].some((id) => b.has(id)),
                `${[...a].join()} and ${[...b].join()}`,
              );
          }
        }
      }),
      { numRuns: 60 },
    );
  });
});

describe("changing a membership", () => {
  const three = createMembership([1n, 2n, 3n], [7n]);

  it("takes one step when at most one voter changes", () => {
    const added = changeMembership(three, { set: [{ id: 4n, role: "voter" }], remove: [] });
    assert.deepEqual(added, { kind: "simple", next: createMembership([1n, 2n, 3n, 4n], [7n]) });
    const promoted = changeMembership(three, { set: [{ id: 7n, role: "voter" }], remove: [] });
    assert.deepEqual(promoted, { kind: "simple", next: createMembership([1n, 2n, 3n, 7n]) });
    const demoted = changeMembership(three, { set: [{ id: 3n, role: "learner" }], remove: [] });
    assert.deepEqual(demoted, { kind: "simple", next: createMembership([1n, 2n], [3n, 7n]) });
    const removed = changeMembership(three, { set: [], remove: [2n, 7n] });
    assert.deepEqual(removed, { kind: "simple", next: createMembership([1n, 3n]) });
  });

  it("uses joint consensus when several voters change, and demotes voters only on leaving it", () => {
    const step = changeMembership(three, {
      set: [
        { id: 3n, role: "learner" },
        { id: 9n, role: "voter" },
      ],
      remove: [2n],
    });
    assert.equal(step.kind, "joint");
    assert.ok(step.kind === "joint");
    assert.deepEqual(step.next, { voters: [1n, 9n], outgoing: [1n, 2n, 3n], learners: [7n], learnersNext: [3n] });
    assert.deepEqual(step.target, createMembership([1n, 9n], [3n, 7n]));
    assert.ok(isVoter(step.next, 2n) && isVoter(step.next, 9n) && isMember(step.next, 7n) && !isVoter(step.next, 7n));
  });

  it("assigning a member its current role changes nothing", () => {
    assert.deepEqual(changeMembership(three, { set: [{ id: 1n, role: "voter" }], remove: [] }), {
      kind: "simple",
      next: three,
    });
  });

  it("rejects invalid changes with a reason", () => {
    assert.deepEqual(changeMembership(three, { set: [], remove: [8n] }), { kind: "unknown", member: 8n });
    const none = changeMembership(createMembership([1n]), { set: [], remove: [1n] });
    assert.ok(none.kind === "invalid" && none.reason.includes("no voter would be left"));
    const twice = changeMembership(three, { set: [{ id: 2n, role: "voter" }], remove: [2n] });
    assert.ok(twice.kind === "invalid" && twice.reason.includes("member 2 is named twice"));
    const zero = changeMembership(three, { set: [{ id: 0n, role: "voter" }], remove: [] });
    assert.ok(zero.kind === "invalid" && zero.reason.includes("member id 0"));
    const again = changeMembership({ ...three, outgoing: [1n] }, { set: [], remove: [2n] });
    assert.ok(again.kind === "invalid" && again.reason.includes("joint"));
  });

  it("createMembership throws for an invalid membership", () => {
    assert.throws(() => createMembership([]), /no voter would be left/);
    assert.throws(() => createMembership([1n, 1n]), /listed twice/);
    assert.throws(() => createMembership([1n], [1n]), /both a voter and a learner/);
    assert.throws(() => createMembership([1n << 64n]), /from 1 to 2\^64-1/);
  });
});

describe("membership encoding", () => {
  it("round-trips a membership and its context", async () => {
    await fc.assert(
      fc.property(anyMembership, fc.uint8Array({ maxLength: 30 }), (membership, context) => {
        assert.deepEqual(decodeMembership(encodeMembership(membership)), membership);
        const entry = decodeMembershipEntry(encodeMembershipEntry({ membership, context }));
        assert.deepEqual(entry.membership, membership);
        assert.deepEqual([...entry.context], [...context]);
      }),
    );
    assert.deepEqual(decodeMembership(encodeMembership(emptyMembership)), emptyMembership);
  });

  it("allows at most 1024 members per list", () => {
    const full = createMembership(Array.from({ length: maxMembers }, (_, i) => BigInt(i + 1)));
    assert.deepEqual(decodeMembership(encodeMembership(full)), full);
    assert.throws(() => createMembership([...full.voters, 5000n]), /1025 members in one list: the limit is 1024/);
    const tooMany = encodeMembership({ ...full, voters: [...full.voters, 5000n] });
    assert.throws(() => decodeMembership(tooMany), DecodeError);
  });

  it("throws DecodeError for malformed input", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => {
        try {
          const membership = decodeMembership(bytes);
          assert.ok(membership === emptyMembership || validateMembership(membership) === null);
        } catch (error) {
          assert.ok(error instanceof DecodeError);
        }
      }),
    );
    const good = encodeMembership(createMembership([1n, 2n]));
    assert.throws(() => decodeMembership(good.subarray(0, -1)), DecodeError);
    assert.throws(() => decodeMembership(new Uint8Array([...good, 0])), /1 unexpected trailing bytes/);
    assert.throws(() => decodeMembership(new Uint8Array([9, ...good.subarray(1)])), /version 9/);
    assert.throws(
      () => decodeMembershipEntry(encodeMembershipEntry({ membership: emptyMembership, context: good })),
      /no voter/,
    );
  });
});

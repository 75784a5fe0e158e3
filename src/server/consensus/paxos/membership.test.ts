/** Tests the membership change rules in docs/internals/paxos.md. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { paxosKind } from "./kind.ts";
import { change, command, ofType, PaxosHarness, reportedSlot } from "./testing/harness.ts";

function cluster(options: Partial<ClusterOptions> = {}): Cluster {
  return new Cluster(paxosKind, { seed: 7, voters: [1n, 2n, 3n], ...options });
}

const text = (value: string): Uint8Array => new TextEncoder().encode(value);

describe("membership", () => {
  it("replaces all voters in one change and continues to commit writes", () => {
    const c = cluster({ joiners: [4n, 5n, 6n] });
    const leader = c.elect();
    c.propose(leader, text("before"));
    const set = [4n, 5n, 6n].map((id) => ({ id, role: "voter" as const }));
    const call = c.reconfigure(leader, { set, remove: [1n, 2n, 3n] });
    const laterProposal = c.propose(leader, text("after"));
    c.runUntil(() => c.isCommitted(call) && c.isCommitted(laterProposal), 5_000, "both are decided");
    c.runUntil(() => [4n, 5n, 6n].includes(c.leader), 5_000, "a new voter becomes leader");
    c.runUntil(() => c.haveConverged([4n, 5n, 6n]), 5_000, "the new voters converge");
    assert.deepEqual(c.engine(c.leader).status.membership, createMembership([4n, 5n, 6n]));
    // The removed members know of their removal and start no elections.
    for (const id of [1n, 2n, 3n]) assert.deepEqual(c.member(id).membership, createMembership([4n, 5n, 6n]));
    const { epoch } = c.engine(c.leader).status;
    c.run(10_000);
    assert.equal(c.engine(c.leader).status.epoch, epoch);
  });

  it("an old voter finishes the change if the leader crashes before the new voters learn of it", () => {
    for (const inFlightWrites of ["discard", "keepRandomPrefix"] as const) {
      const c = cluster({ joiners: [4n, 5n, 6n] });
      const leader = c.elect();
      for (const id of [4n, 5n, 6n]) c.isolate(id);
      const set = [4n, 5n, 6n].map((id) => ({ id, role: "voter" as const }));
      const call = c.reconfigure(leader, { set, remove: [1n, 2n, 3n] });
      c.runUntil(() => c.isCommitted(call), 1_000, "the old voters decide the change");
      c.crash(leader, inFlightWrites);
      c.heal();
      c.runUntil(() => c.leader !== 0n && c.engine(c.leader).status.settled, 10_000, "a leader is elected");
      const expected = createMembership([4n, 5n, 6n]);
      c.runUntil(
        () => [4n, 5n, 6n].every((id) => c.member(id).membership.voters.length > 0),
        5_000,
        "the new voters learn a membership",
      );
      assert.deepEqual(c.engine(4n).status.membership, expected);
      c.runUntil(() => [4n, 5n, 6n].includes(c.leader), 10_000, "a new voter becomes leader");
    }
  });

  it("values submitted during a membership change are assigned slots, but are not proposed until the change is decided", () => {
    const harness = new PaxosHarness();
    harness.electAndCommit();
    const reconfigured = harness.step({
      type: "reconfigure",
      id: 5,
      change: { set: [{ id: 4n, role: "voter" }], remove: [] },
      context: new Uint8Array(0),
    });
    const proposed = harness.propose("later");
    assert.deepEqual([reconfigured.accepted[0]?.index, proposed.accepted[0]?.index], [3, 5]);
    assert.equal(harness.engine.status.lastIndex, 3);
    const refused = harness.step({
      type: "reconfigure",
      id: 6,
      change: { set: [], remove: [3n] },
      context: new Uint8Array(0),
    });
    assert.equal(refused.refused[0]?.reason, "change in progress");
    harness.sync();
    // The old membership decides the change: two of three voters suffice, although they are not a quorum of the new
    // four.
    harness.accepted(2n, 3);
    assert.deepEqual([harness.engine.status.commit, harness.slots.slice(2)], [3, ["=2/4", "2/5"]]);
    harness.sync();
    harness.accepted(2n, 5);
    assert.equal(harness.engine.status.commit, 3);
    harness.accepted(3n, 5);
    assert.equal(harness.engine.status.commit, 5);
  });

  it("a candidate that recovers an undecided change also needs promises from a quorum of the new voters", () => {
    const membershipChange = change(1, 2, createMembership([1n, 4n, 5n]));
    const harness = new PaxosHarness();
    harness.campaign();
    harness.sync();
    const effects = harness.promise(2n, { slots: [reportedSlot(membershipChange, 1), reportedSlot(command(1, 3), 1)] });
    assert.equal(harness.engine.status.role, "candidate");
    assert.deepEqual(
      ofType(effects.sent, "prepare").map(({ to }) => to),
      [4n, 5n],
    );
    harness.promise(5n);
    assert.equal(harness.engine.status.role, "leader");
    // The value after the undecided change is dropped, because it cannot have been chosen.
    assert.deepEqual(harness.slots, ["+1/2"]);
    harness.sync();
    const decided = harness.accepted(2n, 2);
    assert.deepEqual([decided.committed.at(-1)?.index, harness.slots], [2, ["+1/2", "=2/3"]]);
  });

  it("a candidate that learns of a decided membership change restarts the election with the new voters", () => {
    const membershipChange = change(1, 2, createMembership([1n, 4n, 5n]));
    const harness = new PaxosHarness({ slots: [[1, 1]] });
    harness.campaign();
    harness.sync();
    const { epoch } = harness.engine.status;
    harness.promise(2n, { decided: 2, slots: [reportedSlot(membershipChange, 0)] });
    assert.deepEqual(
      [harness.engine.status.role, harness.engine.status.membership],
      ["follower", createMembership([1n, 4n, 5n])],
    );
    const preVoteMessages = harness.tick(200).sent;
    assert.deepEqual(
      ofType(preVoteMessages, "preVote").map(({ to }) => to),
      [4n, 5n],
    );
    harness.receive(4n, { type: "preVoteResponse", requestedRound: epoch + 1, granted: true });
    assert.equal(harness.engine.status.epoch, epoch + 1);
  });

  it("the leader tells a removed member that its removal is decided only after the remaining voters have decided a later slot", () => {
    const harness = new PaxosHarness();
    harness.electAndCommit();
    harness.step({ type: "reconfigure", id: 5, change: { set: [], remove: [3n] }, context: new Uint8Array(0) });
    harness.sync();
    const decidedSentToRemoved = (): number[] => {
      const sent = harness.tick(120).sent;
      return ofType(sent, "heartbeat")
        .filter(({ to }) => to === 3n)
        .map(({ message }) => message.decided);
    };
    harness.accepted(2n, 3);
    assert.deepEqual([harness.engine.status.commit, decidedSentToRemoved()], [3, [2]]);
    harness.sync();
    harness.accepted(2n, 4);
    assert.deepEqual([harness.engine.status.commit, decidedSentToRemoved()], [4, [4]]);
  });

  it("a removed voter helps elect its replacement if the new voter was partitioned while the membership change was decided", () => {
    const c = cluster({ voters: [1n], joiners: [2n] });
    c.elect();
    c.isolate(2n);
    const call = c.reconfigure(1n, { set: [{ id: 2n, role: "voter" }], remove: [1n] });
    c.runUntil(() => c.isCommitted(call), 1_000, "decided by member 1 alone");
    // Member 1 does not report its own removal as committed yet, because the new member still needs it to catch up.
    assert.deepEqual(c.member(1n).membership, createMembership([1n]));
    c.run(5_000);
    assert.equal(c.leader, 0n);
    c.heal();
    c.runUntil(() => c.leader === 2n, 10_000, "member 2 leads");
    c.runUntil(() => c.member(1n).membership.voters[0] === 2n, 5_000, "member 1 learns of its removal");
  });
});

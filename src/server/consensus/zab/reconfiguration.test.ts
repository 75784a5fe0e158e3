import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../../environment.ts";
import type { MemberRole, MembershipChange } from "../membership.ts";
import { Cluster } from "../testing/cluster.ts";
import { zabKind } from "./kind.ts";
import { type HarnessEffects, ofType, ZabHarness } from "./testing/harness.ts";

const change = (set: readonly [MemberId, MemberRole][], remove: readonly MemberId[] = []): MembershipChange => ({
  set: set.map(([id, role]) => ({ id, role })),
  remove,
});
const reconfigure = (harness: ZabHarness, requested: MembershipChange): HarnessEffects =>
  harness.step({ type: "reconfigure", id: 4, change: requested, context: new Uint8Array(0) });

describe("a membership change", () => {
  it("is refused with a reason if it is invalid, the member is not a leader that has committed in its epoch, a learner is not ready, or another change is in progress", () => {
    const harness = new ZabHarness({ learners: [4n] });
    const reason = (requested: MembershipChange): string | undefined =>
      reconfigure(harness, requested).refused[0]?.reason;
    const addVoter = change([[5n, "voter"]]);
    assert.equal(reason(addVoter), "not leader");
    harness.becomeLeader();
    assert.equal(reason(addVoter), "not settled");
    harness.sync();
    harness.ack(2n, 2);
    assert.equal(reason(change([], [9n])), "unknown member");
    assert.equal(reason(change([[5n, "voter"]], [5n])), "invalid change");
    assert.equal(reason(change([[4n, "voter"]])), "learner not ready");
    assert.equal(reason(addVoter), undefined);
    assert.equal(reason(addVoter), "change in progress");
  });

  it("takes effect when appended, so committing it needs a quorum of the new voters", () => {
    const harness = new ZabHarness({ voters: [1n, 2n] });
    harness.electAndCommit();
    const { sent } = reconfigure(
      harness,
      change([
        [3n, "voter"],
        [4n, "voter"],
      ]),
    );
    assert.deepEqual(harness.engine.status.membership.outgoing, [1n, 2n]);
    const leaderInfos = ofType(sent, "leaderInfo").map(({ to, envelope }) => [to, envelope.isEstablishedLeader]);
    assert.deepEqual(leaderInfos, [
      [3n, true],
      [4n, true],
    ]);
    harness.sync();
    assert.equal(harness.ack(2n, 3).committed.length, 0, "two of four are not a quorum of the new voters");
    harness.receiveAckEpoch(3n, { epoch: 0, last: { epoch: 0, index: 0 } }, { countsTowardQuorum: false });
    assert.deepEqual(
      harness.ack(3n, 3).committed.map(({ index }) => index),
      [3],
    );
    assert.deepEqual(harness.engine.status.membership.outgoing, [], "the joint membership is left automatically");
  });

  it("adds, promotes, removes and demotes members in a running cluster, one or several at a time", () => {
    const cluster = new Cluster(zabKind, { seed: 31, voters: [1n, 2n, 3n], joiners: [4n, 5n] });
    const steps: [MembershipChange, MemberId[]][] = [
      [change([[4n, "learner"]]), [1n, 2n, 3n]],
      [
        change([
          [4n, "voter"],
          [5n, "voter"],
        ]),
        [1n, 2n, 3n, 4n, 5n],
      ],
      [change([], [1n, 2n]), [3n, 4n, 5n]],
      [change([[3n, "learner"]]), [4n, 5n]],
      [change([[1n, "voter"]]), [1n, 4n, 5n]],
    ];
    for (const [requested, voters] of steps) {
      cluster.run(300);
      cluster.reconfigure(cluster.elect(), requested);
      const done = (): boolean => {
        const { leader } = cluster;
        if (leader === 0n) return false;
        const { membership } = cluster.engine(leader).status;
        return membership.outgoing.length === 0 && membership.voters.join() === voters.join();
      };
      cluster.runUntil(done, 10_000, `voters ${voters.join()}`);
      const call = cluster.propose(cluster.elect(), new Uint8Array([1]));
      cluster.run(500);
      assert.ok(cluster.isCommitted(call) || cluster.proposals.get(call) === null);
      assert.ok(cluster.haveConverged(voters));
    }
  });

  it("does not leave the cluster in a joint membership if the leader crashes during it", () => {
    const cluster = new Cluster(zabKind, { seed: 32, voters: [1n, 2n, 3n], joiners: [4n, 5n], reportLinks: true });
    const leader = cluster.elect();
    cluster.reconfigure(
      leader,
      change([
        [4n, "voter"],
        [5n, "voter"],
      ]),
    );
    cluster.run(1.5);
    assert.deepEqual(
      cluster.engine(leader).status.membership.outgoing,
      [1n, 2n, 3n],
      "the membership is still joint when the leader is about to crash",
    );
    cluster.crash(leader);
    const newLeader = cluster.elect();
    cluster.run(500);
    cluster.start(leader);
    cluster.run(1_000);
    const { outgoing } = cluster.engine(newLeader).status.membership;
    assert.equal(outgoing.length, 0);
    const voters = [1n, 2n, 3n, 4n, 5n];
    for (const id of voters) {
      const { membership } = cluster.engine(id).status;
      assert.deepEqual([membership.voters, membership.outgoing], [voters, []], `the membership on ${id}`);
    }
  });
});

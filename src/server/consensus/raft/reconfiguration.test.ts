import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { EntryKind } from "../engine.ts";
import { createMembership, decodeMembershipEntry, type MembershipChange } from "../membership.ts";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { type HarnessEffects, ofType, RaftHarness } from "../testing/raft-harness.ts";
import { raftProtocol } from "../testing/raft-protocol.ts";

const createCluster = (options: Partial<ClusterOptions> = {}): Cluster =>
  new Cluster(raftProtocol, { seed: 5, voters: [1n, 2n, 3n], ...options });
const addVoters = (...ids: bigint[]): MembershipChange => ({
  set: ids.map((id) => ({ id, role: "voter" })),
  remove: [],
});
const addLearners = (...ids: bigint[]): MembershipChange => ({
  set: ids.map((id) => ({ id, role: "learner" })),
  remove: [],
});
const remove = (...ids: bigint[]): MembershipChange => ({ set: [], remove: ids });
const reconfigure = (harness: RaftHarness, request: MembershipChange, context = new Uint8Array([7])): HarnessEffects =>
  harness.step({ type: "reconfigure", id: 3, change: request, context });
const voters = (c: Cluster, id: bigint): readonly bigint[] => c.engine(id).status.membership.voters;

describe("membership changes", () => {
  it("take effect when appended, and their entry carries the context and is emitted on commit", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    const { write, accepted, sent } = reconfigure(harness, addVoters(4n));
    assert.deepEqual(harness.engine.status.membership, createMembership([1n, 2n, 3n, 4n]));
    const [entry] = write?.entries ?? [];
    assert.equal(entry?.kind, EntryKind.membership);
    assert.deepEqual([...decodeMembershipEntry(entry?.data ?? new Uint8Array()).context], [7]);
    assert.deepEqual(accepted, [{ id: 3, epoch: 2, index: 3 }]);
    assert.ok(ofType(sent, "append").some(({ to }) => to === 4n));
    harness.sync();
    harness.ack(2n, 3);
    assert.equal(harness.engine.status.commit, 2, "the quorum is already three of four");
    assert.deepEqual(
      harness.ack(3n, 3).committed.map(({ kind }) => kind),
      [EntryKind.membership],
    );
  });

  it("append an entry even if the membership is unchanged", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    assert.equal(reconfigure(harness, addVoters(1n)).write?.entries.length, 1);
  });

  it("are refused with a specific reason if they remove an unknown member or every voter", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    const unknown = reconfigure(harness, remove(9n)).refused[0];
    assert.deepEqual([unknown?.reason, unknown?.detail], ["unknown member", "9 is not a member: voters 1,2,3"]);
    const noVoters = reconfigure(harness, remove(1n, 2n, 3n)).refused[0];
    assert.equal(noVoters?.reason, "invalid change");
    assert.match(noVoters?.detail ?? "", /no voter would be left/);
  });

  it("a learner is promoted only when it has caught up", () => {
    const c = createCluster({ joiners: [4n] });
    const leader = c.elect();
    c.isolate(4n);
    c.reconfigure(leader, addLearners(4n));
    c.run(500);
    c.reconfigure(leader, addVoters(4n));
    assert.equal(c.refusals.at(-1)?.reason, "learner not ready");
    c.heal();
    c.run(500);
    c.reconfigure(leader, addVoters(4n));
    c.run(500);
    assert.deepEqual(voters(c, 4n), [1n, 2n, 3n, 4n]);
  });

  it("a cluster grows from one voter to three, and then survives the loss of the first", () => {
    const c = createCluster({ voters: [1n], joiners: [2n, 3n] });
    c.elect();
    for (const id of [2n, 3n]) {
      c.reconfigure(c.elect(), addLearners(id));
      c.run(500);
      c.reconfigure(c.elect(), addVoters(id));
      c.run(500);
    }
    assert.deepEqual(voters(c, 3n), [1n, 2n, 3n]);
    c.crash(1n);
    c.elect();
  });

  it("changing several voters enters a joint membership and leaves it automatically", () => {
    const c = createCluster({ joiners: [4n, 5n] });
    const leader = c.elect();
    const removed = leader === 3n ? 2n : 3n;
    c.reconfigure(leader, addLearners(4n, 5n));
    c.run(500);
    const before = c.engine(leader).status.lastIndex;
    c.reconfigure(leader, {
      set: [
        { id: 4n, role: "voter" },
        { id: 5n, role: "voter" },
      ],
      remove: [removed],
    });
    assert.deepEqual(c.engine(leader).status.membership.outgoing, [1n, 2n, 3n]);
    c.run(500);
    const { membership, lastIndex } = c.engine(leader).status;
    assert.deepEqual(
      [membership, lastIndex],
      [createMembership([1n, 2n, 3n, 4n, 5n].filter((id) => id !== removed)), before + 2],
    );
    assert.deepEqual(voters(c, removed), membership.voters, "the removed member learned of its removal");
    const epochAfterRemoval = c.engine(removed).status.epoch;
    c.run(10_000);
    assert.equal(c.engine(removed).status.epoch, epochAfterRemoval, "the removed member starts no elections");
  });
});

/** Tests that the properties detect violations, using fake engines. The swarm tests run them on the real engines. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Entry, PeerProgress } from "../engine.ts";
import { createMembership } from "../membership.ts";
import {
  assertViolation,
  FakeCluster,
  hardState,
  initialMembership,
  noop,
  snapshotAt,
} from "../testing/fake-engines.ts";
import { command, membershipEntry } from "../testing/raft-harness.ts";

describe("the properties", () => {
  it("each have a unique name and a source", () => {
    const { all } = new FakeCluster().properties;
    assert.equal(new Set(all.map(({ name }) => name)).size, all.length);
    assert.ok(all.every(({ name, source }) => name.length > 0 && source.length > 0));
  });

  it("record the first violation even if the caller catches the error, and report no further violations", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    assert.throws(() => cluster.becomeLeader(2n, 2));
    assert.equal(cluster.properties.violation?.property, "election safety");
    assert.deepEqual(cluster.properties.violation?.facts["other"], 1n);
    cluster.becomeLeader(3n, 2);
  });

  it("reject an input for an incarnation other than the current one", () => {
    const cluster = new FakeCluster();
    assert.throws(() => cluster.properties.stepped(1n, 7, { type: "tick" }, 0), /incarnation 7 of member 1/);
  });
});

describe("a pending snapshot is in flight", () => {
  const peer: PeerProgress = {
    learner: false,
    state: "snapshot",
    match: 0,
    next: 1,
    inflightMessages: 0,
    inflightBytes: 0,
    active: true,
    lostData: false,
    untrusted: false,
  };
  const peers = new Map([[2n, peer]]);

  it("is violated if the leader keeps waiting after the transfer failed", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.step(1n, { peers });
    cluster.drain(1n, { sendSnapshot: [{ to: 2n, index: 1 }] });
    cluster.step(1n, {}, { type: "snapshotSent", to: 2n, index: 1, ok: false });
    assertViolation("a pending snapshot is in flight", /keeps member 2 in the snapshot state/, () =>
      cluster.drain(1n, {}),
    );
  });

  it("allows the leader to keep waiting if it requests another snapshot immediately after the transfer failed", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.step(1n, { peers });
    cluster.drain(1n, { sendSnapshot: [{ to: 2n, index: 1 }] });
    cluster.step(1n, {}, { type: "snapshotSent", to: 2n, index: 1, ok: false });
    cluster.drain(1n, { sendSnapshot: [{ to: 2n, index: 1 }] });
  });
});

describe("leader append-only", () => {
  it("is violated if a leader's last index decreases", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.store(1n, [command(2, 2), command(2, 3)]);
    assertViolation("leader append-only", /decreased its last index from 3 to 2/, () =>
      cluster.step(1n, { lastIndex: 2 }),
    );
  });

  it("is violated if a leader overwrites an entry", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.store(1n, [command(2, 2)]);
    assertViolation("leader append-only", /truncates its log from index 2/, () =>
      cluster.write(1n, [command(2, 2)], { truncateFrom: 2 }),
    );
  });

  it("allows a truncation before the member was elected", () => {
    const cluster = new FakeCluster();
    cluster.store(1n, [command(1, 2, "a")]);
    cluster.write(1n, [], { truncateFrom: 2 });
    cluster.becomeLeader(1n, 2);
  });
});

describe("log matching", () => {
  it("is violated if two entries with the same index and epoch differ", () => {
    const cluster = new FakeCluster();
    cluster.write(1n, [command(2, 2, "x")]);
    cluster.write(2n, [command(2, 2, "x")]);
    assertViolation("log matching", /conflicting entry 2 of epoch 2/, () => cluster.write(3n, [command(2, 2, "y")]));
  });

  it("is violated if equal entries have different predecessors", () => {
    const cluster = new FakeCluster();
    cluster.write(1n, [command(2, 2), command(3, 3)]);
    cluster.write(2n, [command(1, 2)]);
    assertViolation("log matching", /conflicting entry 3 of epoch 3/, () => cluster.write(2n, [command(3, 3)]));
  });

  it("is violated if a write leaves a gap", () => {
    const cluster = new FakeCluster();
    assertViolation("log matching", /writes entry 3, but its log ends at index 1/, () =>
      cluster.write(1n, [command(1, 3)]),
    );
  });
});

describe("leader completeness", () => {
  it("is violated if a leader is elected without a committed entry", () => {
    const cluster = new FakeCluster([1n, 2n]);
    cluster.becomeLeader(1n, 2);
    cluster.commit(1n, [noop(2, 2), command(2, 3)]);
    cluster.start(3n, { state: hardState({ epoch: 1 }) }, { epoch: 1 });
    assertViolation("leader completeness", /lacks committed entry 3 of epoch 2/, () => cluster.becomeLeader(3n, 3));
  });

  it("is violated if an old leader commits an entry that a newer leader lacks", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    for (const id of [1n, 2n]) cluster.store(id, [noop(2, 2)]);
    cluster.becomeLeader(3n, 3);
    assertViolation("leader completeness", /member 3 is the leader of epoch 3 but lacks committed entry 2/, () =>
      cluster.step(1n, { commit: 2 }),
    );
  });

  it("allows the late winner of an old epoch to lack entries that a newer leader committed", () => {
    const cluster = new FakeCluster();
    for (const id of [2n, 3n]) cluster.vote(id, 2, 2n);
    cluster.becomeLeader(1n, 3, [1n, 3n]);
    for (const id of [1n, 3n]) cluster.store(id, [noop(3, 2)]);
    cluster.step(1n, { commit: 2 });
    cluster.becomeLeader(2n, 2);
  });
});

describe("the commit rule", () => {
  it("is violated if the entry is not reported durable on a quorum", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.store(1n, [noop(2, 2)]);
    cluster.write(2n, [noop(2, 2)]);
    assertViolation("commit rule", /acknowledged by 1, not a quorum of voters 1,2,3/, () =>
      cluster.step(1n, { commit: 2 }),
    );
  });

  it("is violated if the disks lack an entry that they reported durable", () => {
    const cluster = new FakeCluster();
    cluster.properties.diskProbe = (id) => id === 1n;
    cluster.becomeLeader(1n, 2);
    assertViolation("commit rule", /on the disks of 1, not a quorum/, () => cluster.commit(1n, [noop(2, 2)]));
  });

  it("is violated if an entry of an earlier epoch is committed by counting replicas", () => {
    const cluster = new FakeCluster();
    for (const id of [1n, 2n, 3n]) cluster.store(id, [command(1, 2)]);
    cluster.becomeLeader(1n, 2);
    assertViolation("commit rule", /commits entry 2 of epoch 1 by counting replicas as the leader of epoch 2/, () =>
      cluster.step(1n, { commit: 2 }),
    );
  });

  it("is violated if a follower commits an entry before any leader", () => {
    const cluster = new FakeCluster();
    for (const id of [1n, 2n, 3n]) cluster.store(id, [command(1, 2)]);
    assertViolation("commit rule", /no leader has committed/, () => cluster.step(2n, { commit: 2 }));
  });

  it("is violated if a member starts with a commit index that was never reached", () => {
    const cluster = new FakeCluster();
    cluster.store(1n, [command(1, 2)]);
    const entries = [...cluster.engine(1n).log];
    assertViolation("commit rule", /highest index ever committed is 1/, () =>
      cluster.start(1n, { entries, state: hardState({ epoch: 1 }) }, { commit: 2 }),
    );
  });

  it("counts an acknowledged entry even if a fault destroyed it later", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.store(1n, [noop(2, 2)]);
    cluster.store(2n, [noop(2, 2)], { state: hardState({ epoch: 2 }) });
    cluster.properties.recordDataLoss(2n);
    cluster.start(2n, {}, { commit: 0, epoch: 0 });
    cluster.step(1n, { commit: 2 });
  });
});

describe("state machine safety", () => {
  it("is violated if two members commit different entries at one index", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    for (const id of [1n, 2n]) cluster.store(id, [noop(2, 2)]);
    cluster.step(1n, { commit: 2 });
    cluster.store(3n, [command(1, 2)]);
    assertViolation("state machine safety", /was committed with epoch 2/, () => cluster.step(3n, { commit: 2 }));
  });

  it("is violated if an entry's data changes between commit and emission", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    for (const id of cluster.engines.keys()) cluster.store(id, [command(2, 2, "a")]);
    cluster.step(1n, { commit: 2 });
    assertViolation("state machine safety", /entry at index 2 that differs from the committed entry/, () =>
      cluster.drain(1n, { committed: [command(2, 2, "b")] }),
    );
  });

  it("is violated if a committed entry is skipped", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.commit(1n, [noop(2, 2), command(2, 3)]);
    cluster.step(2n, { commit: 3 });
    const [, , third] = cluster.engine(2n).log;
    assertViolation("state machine safety", /emits entry 3 out of order, expected entry 2/, () =>
      cluster.drain(2n, { committed: [third as Entry] }),
    );
  });

  it("is violated if an installed snapshot is not newer than the emitted entries", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.commit(1n, [noop(2, 2)]);
    assertViolation("state machine safety", /already emitted entries up to index 2/, () =>
      cluster.drain(1n, { installSnapshot: snapshotAt(2, 2) }),
    );
  });

  it("is violated if two state machines differ at the same index", () => {
    const cluster = new FakeCluster();
    cluster.properties.applied(1n, 1, "a");
    assertViolation("state machine safety", /a different state after entry 1/, () =>
      cluster.properties.applied(2n, 1, "b"),
    );
  });

  it("is violated if the applied index exceeds the emitted index", () => {
    const cluster = new FakeCluster();
    assertViolation("state machine safety", /applied index 2, but has emitted entries only up to index 1/, () =>
      cluster.properties.applied(1n, 2, "a"),
    );
  });
});

describe("committed entries are never removed", () => {
  it("is violated if a member truncates an entry that it knows is committed", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.commit(1n, [noop(2, 2)]);
    cluster.step(2n, { commit: 2 });
    cluster.drain(2n, {});
    assertViolation("committed entries are never removed", /its commit index is 2/, () =>
      cluster.write(2n, [command(3, 2)], { truncateFrom: 2 }),
    );
  });

  it("is violated if a member truncates a committed entry without knowing that it is committed", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.commit(1n, [noop(2, 2)]);
    assertViolation("committed entries are never removed", /removes committed entry 2 of epoch 2/, () =>
      cluster.write(2n, [], { truncateFrom: 2 }),
    );
  });
});

describe("monotonicity", () => {
  it("is violated if the epoch decreases in memory, on disk or across a restart", () => {
    const cluster = new FakeCluster();
    cluster.step(1n, { epoch: 5 });
    assertViolation("monotonic epoch", /decreased its epoch from 5 to 4/, () => cluster.step(1n, { epoch: 4 }));
    const secondCluster = new FakeCluster();
    secondCluster.write(1n, [], { state: hardState({ epoch: 5 }) });
    assertViolation("monotonic epoch", /writes epoch 4 after writing epoch 5/, () =>
      secondCluster.write(1n, [], { state: hardState({ epoch: 4 }) }),
    );
    const thirdCluster = new FakeCluster();
    thirdCluster.store(1n, [], { state: hardState({ epoch: 5 }) });
    const start = { entries: [...thirdCluster.engine(1n).log], state: hardState({ epoch: 5 }) };
    assertViolation("monotonic epoch", /starts in epoch 4, but its persisted epoch is 5/, () =>
      thirdCluster.start(1n, start, { epoch: 4 }),
    );
  });

  it("is violated if the commit index decreases or exceeds the last index", () => {
    const cluster = new FakeCluster();
    assertViolation("monotonic commit index", /from 1 to 0/, () => cluster.step(1n, { commit: 0 }));
    const secondCluster = new FakeCluster();
    assertViolation("monotonic commit index", /its log ends at index 0/, () =>
      secondCluster.step(1n, { lastIndex: 0 }),
    );
  });
});

describe("fresh reads", () => {
  const read = { type: "read", id: 7 } as const;

  it("is violated if a read misses an entry committed before it was requested", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.commit(1n, [noop(2, 2)]);
    cluster.step(2n, {}, read);
    assertViolation("fresh reads", /read index 1, but index 2 was committed/, () =>
      cluster.drain(2n, { reads: [{ id: 7, index: 1 }] }),
    );
  });

  it("is violated if a deposed leader serves a read", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.becomeLeader(2n, 3);
    cluster.step(1n, {}, read);
    assertViolation("fresh reads", /leader of epoch 2, but a leader of epoch 3 was elected/, () =>
      cluster.drain(1n, { reads: [{ id: 7, index: 1 }] }),
    );
  });

  it("allows a deposed leader to serve a read requested before its successor was elected, but only once", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.step(1n, {}, read);
    cluster.becomeLeader(2n, 3);
    cluster.drain(1n, { reads: [{ id: 7, index: 1 }] });
    assertViolation("fresh reads", /not pending/, () => cluster.drain(1n, { reads: [{ id: 7, index: 1 }] }));
  });
});

describe("configuration safety", () => {
  const four = createMembership([1n, 2n, 3n, 4n]);

  it("is violated if a leader changes the membership before committing an entry of its epoch", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.engine(1n).log.push(noop(2, 2), membershipEntry(2, 3, four));
    assertViolation("configuration safety", /before it has committed an entry of its epoch 2/, () =>
      cluster.step(1n, { lastIndex: 3, membership: four }),
    );
  });

  it("is violated if a leader starts a change before the previous one is committed", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.commit(1n, [noop(2, 2)]);
    const five = createMembership([1n, 2n, 3n, 4n, 5n]);
    cluster.engine(1n).log.push(membershipEntry(2, 3, four));
    cluster.step(1n, { lastIndex: 3, membership: four });
    cluster.engine(1n).log.push(membershipEntry(2, 4, five));
    assertViolation("configuration safety", /at index 4 before the previous change at index 3 is committed/, () =>
      cluster.step(1n, { lastIndex: 4, membership: five }),
    );
  });

  it("is violated if consecutive memberships have disjoint quorums", () => {
    const cluster = new FakeCluster();
    assertViolation("configuration safety", /from voters 1,2,3 to voters 4,5,6/, () =>
      cluster.write(2n, [membershipEntry(2, 2, createMembership([4n, 5n, 6n]))]),
    );
  });

  it("is violated if a member uses a membership that was truncated from its log", () => {
    const cluster = new FakeCluster();
    cluster.write(2n, [membershipEntry(2, 2, four)]);
    cluster.step(2n, { membership: four });
    assertViolation("configuration safety", /uses voters 1,2,3,4, which is no longer in its log/, () =>
      cluster.write(2n, [noop(3, 2)], { truncateFrom: 2 }),
    );
  });

  it("ignores a truncated change when checking the next one", () => {
    const cluster = new FakeCluster();
    cluster.write(2n, [membershipEntry(2, 2, four)]);
    cluster.write(2n, [membershipEntry(3, 2, createMembership([1n, 2n]))], { truncateFrom: 2 });
  });
});

describe("snapshots are committed state", () => {
  it("is violated if a snapshot covers an uncommitted entry", () => {
    const cluster = new FakeCluster();
    cluster.store(1n, [command(1, 2)]);
    assertViolation("snapshots are committed state", /highest committed index is 1/, () =>
      cluster.step(1n, {}, { type: "compact", snapshot: snapshotAt(2, 1), upTo: 2 }),
    );
  });

  it("is violated if a snapshot has the wrong epoch or membership", () => {
    const cluster = new FakeCluster();
    assertViolation("snapshots are committed state", /committed entry at that index has epoch 1/, () =>
      cluster.step(1n, {}, { type: "snapshotReceived", from: 2n, snapshot: snapshotAt(1, 2) }),
    );
    const secondCluster = new FakeCluster();
    assertViolation("snapshots are committed state", /the committed membership at that index is voters 1,2,3/, () =>
      secondCluster.step(
        1n,
        {},
        { type: "snapshotReceived", from: 2n, snapshot: snapshotAt(1, 1, createMembership([1n])) },
      ),
    );
  });

  it("allows a cluster to be bootstrapped from a snapshot", () => {
    const cluster = new FakeCluster([]);
    cluster.start(1n, { snapshot: snapshotAt(100, 7), state: hardState({ epoch: 7 }) });
    cluster.start(2n, { snapshot: snapshotAt(100, 7), state: hardState({ epoch: 7 }) });
    assert.equal(cluster.properties.committed.lastIndex, 100);
    assert.equal(cluster.properties.committed.membershipAt(100), initialMembership);
  });
});

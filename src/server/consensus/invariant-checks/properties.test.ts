/** Tests that each property detects violations. The swarm tests show that the properties hold for correct engines. */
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
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    assert.throws(() => t.becomeLeader(2n, 2));
    assert.equal(t.properties.violation?.property, "election safety");
    assert.deepEqual(t.properties.violation?.facts["other"], 1n);
    t.becomeLeader(3n, 2);
  });

  it("reject an input for an incarnation other than the current one", () => {
    const t = new FakeCluster();
    assert.throws(() => t.properties.stepped(1n, 7, { type: "tick" }, 0), /incarnation 7 of member 1/);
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
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.step(1n, { peers });
    t.drain(1n, { sendSnapshot: [{ to: 2n, index: 1 }] });
    t.step(1n, {}, { type: "snapshotSent", to: 2n, index: 1, ok: false });
    assertViolation("a pending snapshot is in flight", /waits for a snapshot to reach 2/, () => t.drain(1n, {}));
  });

  it("allows the leader to keep waiting if it requests another snapshot immediately after the transfer failed", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.step(1n, { peers });
    t.drain(1n, { sendSnapshot: [{ to: 2n, index: 1 }] });
    t.step(1n, {}, { type: "snapshotSent", to: 2n, index: 1, ok: false });
    t.drain(1n, { sendSnapshot: [{ to: 2n, index: 1 }] });
  });
});

describe("leader append-only", () => {
  it("is violated if a leader's last index decreases", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.store(1n, [command(2, 2), command(2, 3)]);
    assertViolation("leader append-only", /ends at 2, it ended at 3/, () => t.step(1n, { lastIndex: 2 }));
  });

  it("is violated if a leader overwrites an entry", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.store(1n, [command(2, 2)]);
    assertViolation("leader append-only", /drops entries from 2 on/, () =>
      t.write(1n, [command(2, 2)], { truncateFrom: 2 }),
    );
  });

  it("allows a truncation before the member was elected", () => {
    const t = new FakeCluster();
    t.store(1n, [command(1, 2, "a")]);
    t.write(1n, [], { truncateFrom: 2 });
    t.becomeLeader(1n, 2);
  });
});

describe("log matching", () => {
  it("is violated if two entries with the same index and epoch differ", () => {
    const t = new FakeCluster();
    t.write(1n, [command(2, 2, "x")]);
    t.write(2n, [command(2, 2, "x")]);
    assertViolation("log matching", /conflicting entry 2 of epoch 2/, () => t.write(3n, [command(2, 2, "y")]));
  });

  it("is violated if equal entries have different predecessors", () => {
    const t = new FakeCluster();
    t.write(1n, [command(2, 2), command(3, 3)]);
    t.write(2n, [command(1, 2)]);
    assertViolation("log matching", /conflicting entry 3 of epoch 3/, () => t.write(2n, [command(3, 3)]));
  });

  it("is violated if a write leaves a gap", () => {
    const t = new FakeCluster();
    assertViolation("log matching", /writes entry 3 after 1/, () => t.write(1n, [command(1, 3)]));
  });
});

describe("leader completeness", () => {
  it("is violated if a leader is elected without a committed entry", () => {
    const t = new FakeCluster([1n, 2n]);
    t.becomeLeader(1n, 2);
    t.commit(1n, [noop(2, 2), command(2, 3)]);
    t.start(3n, { state: hardState({ epoch: 1 }) }, { epoch: 1 });
    assertViolation("leader completeness", /without entry 3 of epoch 2/, () => t.becomeLeader(3n, 3));
  });

  it("is violated if an old leader commits an entry that a newer leader lacks", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    for (const id of [1n, 2n]) t.store(id, [noop(2, 2)]);
    t.becomeLeader(3n, 3);
    assertViolation("leader completeness", /member 3 leads epoch 3 without entry 2/, () => t.step(1n, { commit: 2 }));
  });

  it("allows the late winner of an old epoch to lack entries that a newer leader committed", () => {
    const t = new FakeCluster();
    for (const id of [2n, 3n]) t.vote(id, 2, 2n);
    t.becomeLeader(1n, 3, [1n, 3n]);
    for (const id of [1n, 3n]) t.store(id, [noop(3, 2)]);
    t.step(1n, { commit: 2 });
    t.becomeLeader(2n, 2);
  });
});

describe("the commit rule", () => {
  it("is violated if the entry is not reported durable on a quorum", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.store(1n, [noop(2, 2)]);
    t.write(2n, [noop(2, 2)]);
    assertViolation("commit rule", /acknowledged by 1: no quorum of voters 1,2,3/, () => t.step(1n, { commit: 2 }));
  });

  it("is violated if the disks lack an entry that they reported durable", () => {
    const t = new FakeCluster();
    t.properties.diskProbe = (id) => id === 1n;
    t.becomeLeader(1n, 2);
    assertViolation("commit rule", /on the disks of 1: no quorum/, () => t.commit(1n, [noop(2, 2)]));
  });

  it("is violated if an entry of an earlier epoch is committed by counting replicas", () => {
    const t = new FakeCluster();
    for (const id of [1n, 2n, 3n]) t.store(id, [command(1, 2)]);
    t.becomeLeader(1n, 2);
    assertViolation("commit rule", /leads epoch 2 and commits entry 2 of epoch 1/, () => t.step(1n, { commit: 2 }));
  });

  it("is violated if a follower commits an entry before any leader", () => {
    const t = new FakeCluster();
    for (const id of [1n, 2n, 3n]) t.store(id, [command(1, 2)]);
    assertViolation("commit rule", /no leader has committed/, () => t.step(2n, { commit: 2 }));
  });

  it("is violated if a member starts with a commit index that was never reached", () => {
    const t = new FakeCluster();
    t.store(1n, [command(1, 2)]);
    const entries = [...t.engine(1n).log];
    assertViolation("commit rule", /only 1 was ever/, () =>
      t.start(1n, { entries, state: hardState({ epoch: 1 }) }, { commit: 2 }),
    );
  });

  it("counts an acknowledged entry even if a fault destroyed it later", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.store(1n, [noop(2, 2)]);
    t.store(2n, [noop(2, 2)], { state: hardState({ epoch: 2 }) });
    t.properties.recordDataLoss(2n);
    t.start(2n, {}, { commit: 0, epoch: 0 });
    t.step(1n, { commit: 2 });
  });
});

describe("state machine safety", () => {
  it("is violated if two members commit different entries at one index", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    for (const id of [1n, 2n]) t.store(id, [noop(2, 2)]);
    t.step(1n, { commit: 2 });
    t.store(3n, [command(1, 2)]);
    assertViolation("state machine safety", /was committed with epoch 2/, () => t.step(3n, { commit: 2 }));
  });

  it("is violated if an entry's data changes between commit and emission", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    for (const id of t.engines.keys()) t.store(id, [command(2, 2, "a")]);
    t.step(1n, { commit: 2 });
    assertViolation("state machine safety", /conflicting entry 2/, () =>
      t.drain(1n, { committed: [command(2, 2, "b")] }),
    );
  });

  it("is violated if a committed entry is skipped", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.commit(1n, [noop(2, 2), command(2, 3)]);
    t.step(2n, { commit: 3 });
    const [, , third] = t.engine(2n).log;
    assertViolation("state machine safety", /emits entry 3 after 1/, () =>
      t.drain(2n, { committed: [third as Entry] }),
    );
  });

  it("is violated if an installed snapshot is not newer than the emitted entries", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.commit(1n, [noop(2, 2)]);
    assertViolation("state machine safety", /having emitted 2/, () =>
      t.drain(1n, { installSnapshot: snapshotAt(2, 2) }),
    );
  });

  it("is violated if two state machines differ at the same index", () => {
    const t = new FakeCluster();
    t.properties.applied(1n, 1, "a");
    assertViolation("state machine safety", /a different state after entry 1/, () => t.properties.applied(2n, 1, "b"));
  });

  it("is violated if the applied index exceeds the emitted index", () => {
    const t = new FakeCluster();
    assertViolation("state machine safety", /applied 2, but only 1/, () => t.properties.applied(1n, 2, "a"));
  });
});

describe("committed entries are never removed", () => {
  it("is violated if a member truncates an entry that it knows is committed", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.commit(1n, [noop(2, 2)]);
    t.step(2n, { commit: 2 });
    t.drain(2n, {});
    assertViolation("committed entries are never removed", /knew that 2 is committed/, () =>
      t.write(2n, [command(3, 2)], { truncateFrom: 2 }),
    );
  });

  it("is violated if a member truncates a committed entry without knowing that it is committed", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.commit(1n, [noop(2, 2)]);
    assertViolation("committed entries are never removed", /drops entry 2 of epoch 2/, () =>
      t.write(2n, [], { truncateFrom: 2 }),
    );
  });
});

describe("monotonicity", () => {
  it("is violated if the epoch decreases in memory, on disk or across a restart", () => {
    const t = new FakeCluster();
    t.step(1n, { epoch: 5 });
    assertViolation("monotonic epoch", /from epoch 5 back to 4/, () => t.step(1n, { epoch: 4 }));
    const u = new FakeCluster();
    u.write(1n, [], { state: hardState({ epoch: 5 }) });
    assertViolation("monotonic epoch", /writes epoch 4 over 5/, () =>
      u.write(1n, [], { state: hardState({ epoch: 4 }) }),
    );
    const v = new FakeCluster();
    v.store(1n, [], { state: hardState({ epoch: 5 }) });
    const start = { entries: [...v.engine(1n).log], state: hardState({ epoch: 5 }) };
    assertViolation("monotonic epoch", /starts in epoch 4, but persisted 5/, () => v.start(1n, start, { epoch: 4 }));
  });

  it("is violated if the commit index decreases or exceeds the last index", () => {
    const t = new FakeCluster();
    assertViolation("monotonic commit index", /from 1 back to 0/, () => t.step(1n, { commit: 0 }));
    const u = new FakeCluster();
    assertViolation("monotonic commit index", /its log ends at 0/, () => u.step(1n, { lastIndex: 0 }));
  });
});

describe("fresh reads", () => {
  const read = { type: "read", id: 7 } as const;

  it("is violated if a read misses an entry committed before it was requested", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.commit(1n, [noop(2, 2)]);
    t.step(2n, {}, read);
    assertViolation("fresh reads", /state at 1; 2 was committed/, () => t.drain(2n, { reads: [{ id: 7, index: 1 }] }));
  });

  it("is violated if a deposed leader serves a read", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.becomeLeader(2n, 3);
    t.step(1n, {}, read);
    assertViolation("fresh reads", /leader of 2; epoch 3 had one/, () => t.drain(1n, { reads: [{ id: 7, index: 1 }] }));
  });

  it("allows a deposed leader to serve a read that was requested while it still led, but not to serve that read twice", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.step(1n, {}, read);
    t.becomeLeader(2n, 3);
    t.drain(1n, { reads: [{ id: 7, index: 1 }] });
    assertViolation("fresh reads", /not pending/, () => t.drain(1n, { reads: [{ id: 7, index: 1 }] }));
  });
});

describe("configuration safety", () => {
  const four = createMembership([1n, 2n, 3n, 4n]);

  it("is violated if a leader changes the membership before committing an entry of its epoch", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.engine(1n).log.push(noop(2, 2), membershipEntry(2, 3, four));
    assertViolation("configuration safety", /before it has committed an entry of its epoch 2/, () =>
      t.step(1n, { lastIndex: 3, membership: four }),
    );
  });

  it("is violated if a leader starts a change before the previous one is committed", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.commit(1n, [noop(2, 2)]);
    const five = createMembership([1n, 2n, 3n, 4n, 5n]);
    t.engine(1n).log.push(membershipEntry(2, 3, four));
    t.step(1n, { lastIndex: 3, membership: four });
    t.engine(1n).log.push(membershipEntry(2, 4, five));
    assertViolation("configuration safety", /at 4 before its change at 3 is committed/, () =>
      t.step(1n, { lastIndex: 4, membership: five }),
    );
  });

  it("is violated if consecutive memberships have disjoint quorums", () => {
    const t = new FakeCluster();
    assertViolation("configuration safety", /from voters 1,2,3 to voters 4,5,6/, () =>
      t.write(2n, [membershipEntry(2, 2, createMembership([4n, 5n, 6n]))]),
    );
  });

  it("is violated if a member uses a membership that was truncated from its log", () => {
    const t = new FakeCluster();
    t.write(2n, [membershipEntry(2, 2, four)]);
    t.step(2n, { membership: four });
    assertViolation("configuration safety", /uses voters 1,2,3,4, which is not in its log/, () =>
      t.write(2n, [noop(3, 2)], { truncateFrom: 2 }),
    );
  });

  it("ignores a truncated change when checking the next one", () => {
    const t = new FakeCluster();
    t.write(2n, [membershipEntry(2, 2, four)]);
    t.write(2n, [membershipEntry(3, 2, createMembership([1n, 2n]))], { truncateFrom: 2 });
  });
});

describe("snapshots are committed state", () => {
  it("is violated if a snapshot covers an uncommitted entry", () => {
    const t = new FakeCluster();
    t.store(1n, [command(1, 2)]);
    assertViolation("snapshots are committed state", /only 1 is committed/, () =>
      t.step(1n, {}, { type: "compact", snapshot: snapshotAt(2, 1), upTo: 2 }),
    );
  });

  it("is violated if a snapshot has the wrong epoch or membership", () => {
    const t = new FakeCluster();
    assertViolation("snapshots are committed state", /epoch 1 is committed there/, () =>
      t.step(1n, {}, { type: "snapshotReceived", from: 2n, snapshot: snapshotAt(1, 2) }),
    );
    const u = new FakeCluster();
    assertViolation("snapshots are committed state", /the membership there is voters 1,2,3/, () =>
      u.step(1n, {}, { type: "snapshotReceived", from: 2n, snapshot: snapshotAt(1, 1, createMembership([1n])) }),
    );
  });

  it("allows a cluster to be bootstrapped from a snapshot", () => {
    const t = new FakeCluster([]);
    t.start(1n, { snapshot: snapshotAt(100, 7), state: hardState({ epoch: 7 }) });
    t.start(2n, { snapshot: snapshotAt(100, 7), state: hardState({ epoch: 7 }) });
    assert.equal(t.properties.committed.lastIndex, 100);
    assert.equal(t.properties.committed.membershipAt(100), initialMembership);
  });
});

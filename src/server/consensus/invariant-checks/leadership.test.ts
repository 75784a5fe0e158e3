/** Tests that the election and leadership properties detect violations. */
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import { assertViolation, FakeCluster, hardState, noop, snapshotAt } from "../testing/fake-engines.ts";

/** Returns a cluster with a single voter. */
function singleVoterCluster(): FakeCluster {
  const t = new FakeCluster([]);
  t.start(1n, { snapshot: snapshotAt(1, 1, createMembership([1n])), state: hardState({ epoch: 1 }) });
  return t;
}

describe("election safety", () => {
  it("is violated if two members lead the same epoch", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.becomeLeader(2n, 3);
    assertViolation("election safety", /member 3 leads epoch 2, which member 1 has led/, () => t.becomeLeader(3n, 2));
  });

  it("is violated if a member leads the same epoch again after a restart", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.start(1n, { entries: [...t.engine(1n).log], state: hardState({ epoch: 2, vote: 1n }) }, { epoch: 2 });
    assertViolation("election safety", /again/, () => t.becomeLeader(1n, 2));
  });
});

describe("elected by a quorum", () => {
  it("is violated if a leader has too few durable votes", () => {
    const t = new FakeCluster();
    assertViolation("elected by a quorum", /epoch 2, for which 1 voted on disk: no quorum of voters 1,2,3/, () =>
      t.becomeLeader(1n, 2, [1n]),
    );
  });

  it("does not count votes for another candidate or in another epoch", () => {
    const t = new FakeCluster();
    t.vote(2n, 2, 2n);
    t.vote(3n, 1, 1n);
    assertViolation("elected by a quorum", /for which 1 voted/, () => t.becomeLeader(1n, 2, [1n]));
  });

  it("counts a vote even if the voter later loses its disk", () => {
    const t = new FakeCluster();
    t.vote(2n, 2, 1n);
    t.properties.recordDataLoss(2n);
    t.start(2n, {}, { commit: 0, epoch: 0 });
    t.becomeLeader(1n, 2, [1n]);
  });
});

describe("check-quorum", () => {
  const message = { type: "voteResponse", granted: false } as const;

  it("is violated if a leader receives no messages and does not step down", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.wait(1n, 4_000);
    assertViolation("check-quorum", /still leads epoch 2, with no active quorum for \d+ ms/, () => t.wait(1n, 1_200));
  });

  it("is violated if only two of four voters are active", () => {
    const t = new FakeCluster();
    t.step(1n, { membership: createMembership([1n, 2n, 3n, 4n]) });
    t.becomeLeader(1n, 2);
    const receiveMessagesFrom = (from: readonly bigint[]): void => {
      for (let i = 0; i < 20; i++) {
        for (const id of from) t.deliver(id, 1n, 2, message);
        t.wait(1n, 500);
      }
    };
    receiveMessagesFrom([2n, 3n]);
    assertViolation("check-quorum", /no active quorum/, () => receiveMessagesFrom([3n]));
  });

  it("does not count the time during which the leader is paused", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.now += 100_000;
    t.wait(1n, 3_500);
  });
});

describe("leadership transfer terminates", () => {
  it("is violated if a transfer to the same target exceeds the time limit", () => {
    const t = singleVoterCluster();
    t.becomeLeader(1n, 2);
    t.step(1n, { transferee: 2n });
    t.wait(1n, 3_000);
    t.step(1n, { transferee: 3n });
    t.wait(1n, 3_000);
    assertViolation("leadership transfer terminates", /has been transferring epoch 2 to 3 for \d+ ms/, () =>
      t.wait(1n, 1_500),
    );
  });
});

describe("a leader with a stalled disk resigns", () => {
  it("is violated if a write never completes and the leader does not step down", () => {
    const t = new FakeCluster();
    t.becomeLeader(1n, 2);
    t.write(1n, [noop(2, 2)]);
    assertViolation("a leader with a stalled disk resigns", /has not finished write 2 for \d+ ms/, () => {
      for (let i = 0; i < 20; i++) {
        t.deliver(3n, 1n, 2, { type: "voteResponse", granted: false });
        t.wait(1n, 500);
      }
    });
  });

  it("does not apply to a leader that is the only voter", () => {
    const t = singleVoterCluster();
    t.becomeLeader(1n, 2);
    t.write(1n, [noop(2, 2)]);
    t.wait(1n, 20_000);
  });
});

describe("one vote per epoch", () => {
  it("is violated if a member votes again in the same epoch after a restart", () => {
    const t = new FakeCluster();
    const state = hardState({ epoch: 2, vote: 1n });
    t.store(3n, [], { state });
    t.deliver(3n, 1n, 2, { type: "voteResponse", granted: true });
    t.start(3n, { entries: [...t.engine(3n).log], state }, { epoch: 2 });
    const message = t.message(2n, 2, { type: "voteResponse", granted: true });
    assertViolation("one vote per epoch", /votes for 2 in epoch 2, in which it voted for 1/, () =>
      t.properties.sent(3n, message),
    );
  });
});

/** Tests that the election and leadership properties detect violations. */
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import { assertViolation, FakeCluster, hardState, noop, snapshotAt } from "../testing/fake-engines.ts";

/** Returns a cluster with a single voter. */
function singleVoterCluster(): FakeCluster {
  const cluster = new FakeCluster([]);
  cluster.start(1n, { snapshot: snapshotAt(1, 1, createMembership([1n])), state: hardState({ epoch: 1 }) });
  return cluster;
}

describe("election safety", () => {
  it("is violated if two members lead the same epoch", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.becomeLeader(2n, 3);
    assertViolation("election safety", /member 3 became the leader of epoch 2, but member 1 was already elected/, () =>
      cluster.becomeLeader(3n, 2),
    );
  });

  it("is violated if a member leads the same epoch again after a restart", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.start(1n, { entries: [...cluster.engine(1n).log], state: hardState({ epoch: 2, vote: 1n }) }, { epoch: 2 });
    assertViolation("election safety", /again/, () => cluster.becomeLeader(1n, 2));
  });
});

describe("elected by a quorum", () => {
  it("is violated if a leader has too few durable votes", () => {
    const cluster = new FakeCluster();
    assertViolation("elected by a quorum", /epoch 2 with durable votes from 1, not a quorum of voters 1,2,3/, () =>
      cluster.becomeLeader(1n, 2, [1n]),
    );
  });

  it("does not count votes for another candidate or in another epoch", () => {
    const cluster = new FakeCluster();
    cluster.vote(2n, 2, 2n);
    cluster.vote(3n, 1, 1n);
    assertViolation("elected by a quorum", /with durable votes from 1,/, () => cluster.becomeLeader(1n, 2, [1n]));
  });

  it("counts a vote even if the voter later loses its disk", () => {
    const cluster = new FakeCluster();
    cluster.vote(2n, 2, 1n);
    cluster.properties.recordDataLoss(2n);
    cluster.start(2n, {}, { commit: 0, epoch: 0 });
    cluster.becomeLeader(1n, 2, [1n]);
  });
});

describe("check-quorum", () => {
  const message = { type: "voteResponse", granted: false } as const;

  it("is violated if a leader receives no messages and does not step down", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.wait(1n, 4_000);
    assertViolation("check-quorum", /still the leader of epoch 2 after having no active quorum for \d+ ms/, () =>
      cluster.wait(1n, 1_200),
    );
  });

  it("is violated if only two of four voters are active", () => {
    const cluster = new FakeCluster();
    cluster.step(1n, { membership: createMembership([1n, 2n, 3n, 4n]) });
    cluster.becomeLeader(1n, 2);
    const receiveMessagesFrom = (from: readonly bigint[]): void => {
      for (let i = 0; i < 20; i++) {
        for (const id of from) cluster.deliver(id, 1n, 2, message);
        cluster.wait(1n, 500);
      }
    };
    receiveMessagesFrom([2n, 3n]);
    assertViolation("check-quorum", /no active quorum/, () => receiveMessagesFrom([3n]));
  });

  it("does not count the time during which the leader is paused", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.now += 100_000;
    cluster.wait(1n, 3_500);
  });
});

describe("leadership transfer terminates", () => {
  it("is violated if a transfer to the same target exceeds the time limit", () => {
    const cluster = singleVoterCluster();
    cluster.becomeLeader(1n, 2);
    cluster.step(1n, { transferee: 2n });
    cluster.wait(1n, 3_000);
    cluster.step(1n, { transferee: 3n });
    cluster.wait(1n, 3_000);
    assertViolation(
      "leadership transfer terminates",
      /has been transferring leadership of epoch 2 to member 3 for \d+ ms/,
      () => cluster.wait(1n, 1_500),
    );
  });
});

describe("a leader with a stalled disk resigns", () => {
  it("is violated if a write never completes and the leader does not step down", () => {
    const cluster = new FakeCluster();
    cluster.becomeLeader(1n, 2);
    cluster.write(1n, [noop(2, 2)]);
    assertViolation("a leader with a stalled disk resigns", /write 2 has been pending for \d+ ms/, () => {
      for (let i = 0; i < 20; i++) {
        cluster.deliver(3n, 1n, 2, { type: "voteResponse", granted: false });
        cluster.wait(1n, 500);
      }
    });
  });

  it("does not apply to a leader that is the only voter", () => {
    const cluster = singleVoterCluster();
    cluster.becomeLeader(1n, 2);
    cluster.write(1n, [noop(2, 2)]);
    cluster.wait(1n, 20_000);
  });
});

describe("one vote per epoch", () => {
  it("is violated if a member votes again in the same epoch after a restart", () => {
    const cluster = new FakeCluster();
    const state = hardState({ epoch: 2, vote: 1n });
    cluster.store(3n, [], { state });
    cluster.deliver(3n, 1n, 2, { type: "voteResponse", granted: true });
    cluster.start(3n, { entries: [...cluster.engine(3n).log], state }, { epoch: 2 });
    const message = cluster.message(2n, 2, { type: "voteResponse", granted: true });
    assertViolation("one vote per epoch", /votes for member 2 in epoch 2, but already voted for member 1/, () =>
      cluster.properties.sent(3n, message),
    );
  });
});

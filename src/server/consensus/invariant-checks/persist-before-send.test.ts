import { describe, it } from "node:test";
import { assertViolation, FakeCluster, hardState, noop } from "../testing/fake-engines.ts";
import { command } from "../testing/raft-harness.ts";

const response = { session: 1, hintIndex: 0, hintEpoch: 0, lastIndex: 9 };
describe("persist before send", () => {
  it("is violated if a granted vote is not durable", () => {
    const cluster = new FakeCluster();
    cluster.write(3n, [], { state: hardState({ epoch: 2, vote: 1n }) });
    assertViolation("persist before send", /vote for member 1 in epoch 2, but the vote is not durable/, () =>
      cluster.deliver(3n, 1n, 2, { type: "voteResponse", granted: true }),
    );
  });

  it("is violated if a candidate's own vote or advertised log is not durable", () => {
    const voteRequest = { type: "vote", lastIndex: 2, lastEpoch: 1, transfer: false } as const;
    const cluster = new FakeCluster();
    assertViolation("persist before send", /vote for member 1 in epoch 2/, () =>
      cluster.properties.sent(1n, cluster.message(2n, 2, voteRequest)),
    );
    const secondCluster = new FakeCluster();
    secondCluster.store(1n, [], { state: hardState({ epoch: 2, vote: 1n }) });
    secondCluster.write(1n, [command(1, 2)]);
    assertViolation("persist before send", /reports entry 2 as durable .* its durable log ends at index 1/, () =>
      secondCluster.properties.sent(1n, secondCluster.message(2n, 2, voteRequest)),
    );
    // The advertised entry was durable before it was truncated, so this request is allowed.
    const thirdCluster = new FakeCluster();
    thirdCluster.store(1n, [command(1, 2)], { state: hardState({ epoch: 2, vote: 1n }) });
    thirdCluster.store(1n, [], { truncateFrom: 2 });
    thirdCluster.properties.sent(1n, thirdCluster.message(2n, 2, voteRequest));
  });

  it("is violated if an acknowledged entry is not durable or differs from the leader's", () => {
    const cluster = new FakeCluster();
    cluster.write(2n, [command(1, 2)]);
    assertViolation("persist before send", /reports entry 2 as durable .* its durable log ends at index 1/, () =>
      cluster.deliver(2n, 1n, 1, { ...response, type: "appendResponse", ok: true, index: 2 }),
    );
    const secondCluster = new FakeCluster();
    secondCluster.becomeLeader(1n, 2);
    secondCluster.store(1n, [noop(2, 2)]);
    secondCluster.store(2n, [command(1, 2)]);
    assertViolation("persist before send", /reports entry 2 as durable/, () =>
      secondCluster.deliver(2n, 1n, 2, { ...response, type: "appendResponse", ok: true, index: 2 }),
    );
  });

  it("allows a vote request to advertise an entry lost in a crash only if the entry had been durable", () => {
    const state = hardState({ epoch: 2, vote: 2n });
    const voteRequest = { type: "vote", lastIndex: 3, lastEpoch: 1, transfer: false } as const;
    // The member crashes either while entry 3 is being truncated, or before it became durable.
    const restart = (wasDurable: boolean): FakeCluster => {
      const cluster = new FakeCluster();
      cluster.store(2n, wasDurable ? [command(1, 2), command(1, 3)] : [command(1, 2)], { state });
      if (wasDurable) cluster.write(2n, [], { truncateFrom: 3 });
      else cluster.write(2n, [command(1, 3)]);
      cluster.start(2n, { entries: cluster.engine(2n).log.slice(0, 2), state }, { epoch: 2 });
      return cluster;
    };
    restart(true).deliver(2n, 1n, 2, voteRequest);
    assertViolation("persist before send", /reports entry 3 as durable .* its durable log ends at index 2/, () =>
      restart(false).deliver(2n, 1n, 2, voteRequest),
    );
  });

  it("is violated if a lease promise is longer than the persisted one", () => {
    const cluster = new FakeCluster();
    const heartbeatResponse = {
      type: "heartbeatResponse",
      session: 1,
      round: 1,
      sentAt: 0,
      leaseDurationMs: 500,
    } as const;
    cluster.store(2n, [], { state: hardState({ epoch: 1, leaseDurationMs: 499 }) });
    assertViolation("persist before send", /sends member 1 a lease promise of 500 ms/, () =>
      cluster.deliver(2n, 1n, 1, heartbeatResponse),
    );
  });

  it("is violated if a message is sent before its write is durable, even if the member has restarted since", () => {
    const cluster = new FakeCluster();
    const message = cluster.message(1n, 1, { type: "timeoutNow" }, 1);
    cluster.write(2n, [command(1, 2)]);
    cluster.drain(2n, { messages: [message] });
    assertViolation("persist before send", /requires write 1, but its last durable write is 0/, () =>
      cluster.properties.sent(2n, message),
    );
    const secondCluster = new FakeCluster();
    secondCluster.write(2n, [command(1, 2)]);
    secondCluster.drain(2n, { messages: [message] });
    secondCluster.sync(2n);
    secondCluster.properties.sent(2n, message);
    const next = secondCluster.message(1n, 1, { type: "timeoutNow" }, 2);
    secondCluster.drain(2n, { messages: [next] });
    secondCluster.start(2n, { entries: [...secondCluster.engine(2n).log], state: hardState({ epoch: 1 }) });
    assertViolation("persist before send", /requires write 2/, () => secondCluster.properties.sent(2n, next));
  });

  it("does not check messages that the test has marked as forged", () => {
    const cluster = new FakeCluster();
    const bytes = cluster.message(1n, 2, { type: "voteResponse", granted: true }).pieces[0] as Uint8Array;
    cluster.properties.markForged(bytes);
    cluster.step(1n, {}, { type: "message", from: 3n, bytes });
  });
});

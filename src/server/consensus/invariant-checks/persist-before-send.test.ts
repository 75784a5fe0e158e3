import { describe, it } from "node:test";
import { assertViolation, FakeCluster, hardState, noop } from "../testing/fake-engines.ts";
import { command } from "../testing/raft-harness.ts";

const response = { session: 1, hintIndex: 0, hintEpoch: 0, lastIndex: 9 };
describe("persist before send", () => {
  it("is violated if a granted vote is not durable", () => {
    const t = new FakeCluster();
    t.write(3n, [], { state: hardState({ epoch: 2, vote: 1n }) });
    assertViolation("persist before send", /voted for 1 in epoch 2, but the vote is not durable/, () =>
      t.deliver(3n, 1n, 2, { type: "voteResponse", granted: true }),
    );
  });

  it("is violated if a candidate's own vote or advertised log is not durable", () => {
    const voteRequest = { type: "vote", lastIndex: 2, lastEpoch: 1, transfer: false } as const;
    const t = new FakeCluster();
    assertViolation("persist before send", /voted for 1 in epoch 2/, () =>
      t.properties.sent(1n, t.message(2n, 2, voteRequest)),
    );
    const u = new FakeCluster();
    u.store(1n, [], { state: hardState({ epoch: 2, vote: 1n }) });
    u.write(1n, [command(1, 2)]);
    assertViolation("persist before send", /holds entry 2, but its durable log ends at 1/, () =>
      u.properties.sent(1n, u.message(2n, 2, voteRequest)),
    );
    const v = new FakeCluster();
    v.store(1n, [command(1, 2)], { state: hardState({ epoch: 2, vote: 1n }) });
    v.store(1n, [], { truncateFrom: 2 });
    v.properties.sent(1n, v.message(2n, 2, voteRequest));
  });

  it("is violated if an acknowledged entry is not durable or differs from the leader's", () => {
    const t = new FakeCluster();
    t.write(2n, [command(1, 2)]);
    assertViolation("persist before send", /holds entry 2, but its durable log ends at 1/, () =>
      t.deliver(2n, 1n, 1, { ...response, type: "appendResponse", ok: true, index: 2 }),
    );
    const u = new FakeCluster();
    u.becomeLeader(1n, 2);
    u.store(1n, [noop(2, 2)]);
    u.store(2n, [command(1, 2)]);
    assertViolation("persist before send", /holds entry 2/, () =>
      u.deliver(2n, 1n, 2, { ...response, type: "appendResponse", ok: true, index: 2 }),
    );
  });

  it("allows a vote request to advertise an entry that is missing after a crash only if that entry was durable before the crash", () => {
    const state = hardState({ epoch: 2, vote: 2n });
    const voteRequest = { type: "vote", lastIndex: 3, lastEpoch: 1, transfer: false } as const;
    // The member crashes either while entry 3 is being truncated, or before it became durable.
    const restart = (wasDurable: boolean): FakeCluster => {
      const t = new FakeCluster();
      t.store(2n, wasDurable ? [command(1, 2), command(1, 3)] : [command(1, 2)], { state });
      if (wasDurable) t.write(2n, [], { truncateFrom: 3 });
      else t.write(2n, [command(1, 3)]);
      t.start(2n, { entries: t.engine(2n).log.slice(0, 2), state }, { epoch: 2 });
      return t;
    };
    restart(true).deliver(2n, 1n, 2, voteRequest);
    assertViolation("persist before send", /holds entry 3, but its durable log ends at 2/, () =>
      restart(false).deliver(2n, 1n, 2, voteRequest),
    );
  });

  it("is violated if a lease promise is longer than the persisted one", () => {
    const t = new FakeCluster();
    const heartbeatResponse = { type: "heartbeatResponse", session: 1, round: 1, sentAt: 0, promiseMs: 500 } as const;
    t.store(2n, [], { state: hardState({ epoch: 1, promiseMs: 499 }) });
    assertViolation("persist before send", /promises 1 500 ms/, () => t.deliver(2n, 1n, 1, heartbeatResponse));
  });

  it("is violated if a message is sent before its write is durable, even if the member has restarted since", () => {
    const t = new FakeCluster();
    const message = t.message(1n, 1, { type: "timeoutNow" }, 1);
    t.write(2n, [command(1, 2)]);
    t.drain(2n, { messages: [message] });
    assertViolation("persist before send", /waits for write 1: 0 is durable/, () => t.properties.sent(2n, message));
    const u = new FakeCluster();
    u.write(2n, [command(1, 2)]);
    u.drain(2n, { messages: [message] });
    u.sync(2n);
    u.properties.sent(2n, message);
    const next = u.message(1n, 1, { type: "timeoutNow" }, 2);
    u.drain(2n, { messages: [next] });
    u.start(2n, { entries: [...u.engine(2n).log], state: hardState({ epoch: 1 }) });
    assertViolation("persist before send", /waits for write 2/, () => u.properties.sent(2n, next));
  });

  it("does not check messages that the test has marked as forged", () => {
    const t = new FakeCluster();
    const bytes = t.message(1n, 2, { type: "voteResponse", granted: true }).pieces[0] as Uint8Array;
    t.properties.markForged(bytes);
    t.step(1n, {}, { type: "message", from: 3n, bytes });
  });
});

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type HarnessEffects, ofType, RaftHarness } from "../testing/raft-harness.ts";

/**
 * Elects a leader, then commits its no-op and one more entry. Returns the effects of the step that commits the latter.
 */
function electAndCommitEntry(maxSendDelayMs: number): { harness: RaftHarness; index: number; effects: HarnessEffects } {
  const harness = new RaftHarness({ options: { maxSendDelayMs } });
  harness.electAndCommit();
  harness.tick(20);
  harness.propose();
  const index = harness.engine.status.lastIndex;
  harness.sync();
  return { harness, index, effects: harness.ack(2n, index) };
}

const notifiedPeers = (effects: HarnessEffects): bigint[] => ofType(effects.sent, "heartbeat").map(({ to }) => to);

describe("commit index propagation", () => {
  it("sends the commit index immediately if maxSendDelayMs is 0", () => {
    const { effects, index } = electAndCommitEntry(0);
    assert.deepEqual(notifiedPeers(effects), [2n, 3n]);
    assert.deepEqual(
      ofType(effects.sent, "heartbeat").map(({ message }) => message.commitIndex),
      [index, index],
    );
    assert.equal(effects.wakeAt, null);
  });

  it("requests a wake-up and sends the commit index after maxSendDelayMs", () => {
    const { harness, effects } = electAndCommitEntry(5);
    assert.deepEqual([notifiedPeers(effects), effects.wakeAt], [[], harness.now + 5]);
    assert.deepEqual(notifiedPeers(harness.tick(4)), []);
    const late = harness.tick(1);
    assert.deepEqual([notifiedPeers(late), late.wakeAt], [[2n, 3n], null]);
    assert.deepEqual(notifiedPeers(harness.tick(5)), []);
  });

  it("piggybacks the commit index on the next append and does not send it again", () => {
    const { harness, index } = electAndCommitEntry(5);
    const next = harness.propose("y");
    assert.deepEqual(
      ofType(next.sent, "append").map(({ to, message }) => [to, message.commit]),
      [
        [2n, index],
        [3n, index],
      ],
    );
    assert.deepEqual(notifiedPeers(harness.tick(5)), []);
  });

  it("sends the commit index immediately to a peer that waits for it, and later to the others", () => {
    const harness = new RaftHarness({ options: { maxSendDelayMs: 5 } });
    harness.electAndCommit();
    harness.tick(20);
    harness.step({ type: "peerWaiting", peer: 3n });
    harness.propose();
    const index = harness.engine.status.lastIndex;
    harness.sync();
    assert.deepEqual(notifiedPeers(harness.ack(2n, index)), [3n]);
    assert.deepEqual(notifiedPeers(harness.tick(5)), [2n]);
  });

  it("sends the commit index immediately to a peer that has requested a read index", () => {
    const harness = new RaftHarness({ options: { maxSendDelayMs: 5 } });
    harness.electAndCommit();
    harness.tick(20);
    harness.receive(2n, { type: "readRequest", token: 1 });
    harness.propose();
    const index = harness.engine.status.lastIndex;
    harness.sync();
    assert.deepEqual(notifiedPeers(harness.ack(3n, index)), [2n]);
  });
});

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Progress } from "./progress.ts";

/** Values for the `baseConfirmed` parameter of `startStream`. */
const baseConfirmed = true;
const baseUnconfirmed = false;

function createProgress(): Progress {
  let sessions = 0;
  const newSession = (): number => ++sessions;
  return new Progress(2n, { learner: false, now: 0, newSession, maxMessages: 2, maxBytes: 100 });
}

describe("a peer's progress", () => {
  it("starts idle, and rejects sends outside a session", () => {
    const p = createProgress();
    assert.deepEqual([p.state, p.canSend, p.session], ["idle", false, 1]);
    assert.throws(() => p.sent(1, 0), /outside of a session/);
  });

  it("limits the number of in-flight messages, and frees capacity when one is acknowledged", () => {
    const p = createProgress();
    p.startStream(4, baseConfirmed);
    assert.deepEqual([p.next, p.canSend], [5, true]);
    p.sent(6, 10);
    p.sent(7, 10);
    assert.deepEqual([p.next, p.counter, p.canSend, p.inflightMessages], [8, 2, false, 2]);
    assert.equal(p.recordAck(6), true);
    assert.deepEqual([p.match, p.canSend, p.inflightBytes], [6, true, 10]);
    p.sent(9, 200);
    assert.equal(p.canSend, false);
    assert.equal(p.recordAck(6), false);
  });

  it("allows one in-flight probe until the base entry is confirmed", () => {
    const p = createProgress();
    p.startStream(4, baseUnconfirmed);
    assert.deepEqual([p.state, p.canSend], ["probe", true]);
    p.sent(4, 0);
    assert.equal(p.canSend, false);
    p.recordAck(4);
    assert.deepEqual([p.state, p.canSend, p.next, p.match], ["replicate", true, 5, 4]);
  });

  it("does not resend entries that the peer has acknowledged, even if a new session starts at an earlier index", () => {
    const p = createProgress();
    p.startStream(4, baseConfirmed);
    p.sent(9, 1);
    p.recordAck(9);
    p.renewSession();
    p.startStream(5, baseConfirmed);
    assert.equal(p.next, 10);
  });

  it("reports a message as overdue only after a full heartbeat interval without an acknowledgement", () => {
    const p = createProgress();
    p.synced = true;
    p.startStream(0, baseConfirmed);
    p.sent(1, 1);
    assert.equal(p.checkOverdue(), 0);
    p.sent(2, 1);
    assert.equal(p.checkOverdue(), 1);
    p.recordAck(2);
    assert.equal(p.checkOverdue(), 0);
  });

  it("reports NEWLEADER as overdue until it is acknowledged, even if its entries are acknowledged", () => {
    const p = createProgress();
    p.startStream(3, baseConfirmed);
    p.sent(3, 0);
    p.checkOverdue();
    p.recordAck(3);
    assert.equal(p.checkOverdue(), 1);
    p.synced = true;
    assert.equal(p.checkOverdue(), 0);
  });

  it("discards acknowledgements and starts a new session when the peer restarts", () => {
    const p = createProgress();
    p.incarnation = 7;
    p.synced = true;
    p.startStream(0, baseConfirmed);
    p.sent(5, 1);
    p.recordAck(5);
    const { session } = p;
    p.resetAfterRestart();
    assert.deepEqual([p.match, p.matchBeforeRestart, p.incarnation, p.synced, p.state], [0, 5, 0, false, "idle"]);
    assert.ok(p.session > session);
  });
});

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Progress } from "./progress.ts";

const createProgress = (): Progress =>
  new Progress(2n, { learner: false, next: 5, now: 0, maxMessages: 2, maxBytes: 100 });

describe("Progress", () => {
  it("probes with one message at a time", () => {
    const p = createProgress();
    assert.equal(p.canSend, true);
    p.recordSent(6, 10);
    assert.deepEqual([p.canSend, p.next, p.inflightMessages], [false, 5, 0]);
    p.recordAck(6);
    p.becomeReplicate();
    assert.deepEqual([p.canSend, p.match, p.next], [true, 6, 7]);
  });

  it("limits both the number and the total size of in-flight messages while replicating", () => {
    const p = createProgress();
    p.recordAck(4);
    p.becomeReplicate();
    p.recordSent(5, 10);
    assert.deepEqual([p.canSend, p.next], [true, 6]);
    p.recordSent(6, 10);
    assert.deepEqual([p.canSend, p.inflightMessages, p.inflightBytes], [false, 2, 20]);
    assert.equal(p.recordAck(5), true);
    assert.deepEqual([p.canSend, p.inflightMessages, p.inflightBytes], [true, 1, 10]);
    p.recordSent(7, 200);
    p.recordAck(6);
    assert.equal(p.canSend, false, "one large message reaches the limit on in-flight bytes");
    p.recordAck(7);
    assert.deepEqual([p.canSend, p.inflightBytes], [true, 0]);
  });

  it("ignores a stale acknowledgement", () => {
    const p = createProgress();
    p.recordAck(9);
    assert.equal(p.recordAck(4), false);
    assert.deepEqual([p.match, p.next], [9, 10]);
  });

  it("becomeProbe clears the window and keeps next above match", () => {
    const p = createProgress();
    p.recordAck(4);
    p.becomeReplicate();
    p.recordSent(8, 10);
    p.becomeProbe(2);
    assert.deepEqual([p.state, p.next, p.inflightMessages, p.inflightBytes], ["probe", 5, 0, 0]);
  });

  it("sends nothing while a snapshot is in flight", () => {
    const p = createProgress();
    p.becomeSnapshot(4);
    assert.equal(p.canSend, false);
    assert.throws(() => p.recordSent(5, 1), /while a snapshot is in flight/);
  });

  it("a peer's restart resets its match index to 0, and probing resumes just after the previous match index", () => {
    const p = createProgress();
    p.incarnation = 3;
    p.leaseExpiresAt = 99;
    p.recordAck(8);
    p.becomeReplicate();
    p.resetAfterRestart();
    assert.deepEqual([p.match, p.matchBeforeRestart, p.next, p.state], [0, 8, 9, "probe"]);
    assert.deepEqual([p.incarnation, p.session, p.leaseExpiresAt], [0, 2, Number.NEGATIVE_INFINITY]);
    p.resetAfterRestart();
    assert.deepEqual([p.matchBeforeRestart, p.session], [8, 3]);
  });
});

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { ForwardedReads, maxForwardedReads } from "./forwarded-reads.ts";

describe("reads forwarded to the leader", () => {
  it("are batched into one request, whose token returns the reads only once", () => {
    const reads = new ForwardedReads(5);
    assert.ok(reads.add(1) && reads.add(2) && reads.hasUnsent);
    const token = reads.startRequest(100);
    assert.equal(reads.hasUnsent, false);
    assert.deepEqual(reads.take(token), [1, 2]);
    assert.equal(reads.take(token), null);
  });

  it("use different tokens in different incarnations", () => {
    const [a, b] = [new ForwardedReads(5), new ForwardedReads(6)];
    a.add(1);
    b.add(1);
    const token = a.startRequest(100);
    assert.notEqual(token, b.startRequest(100));
    assert.equal(b.take(token), null);
    assert.ok(new ForwardedReads(0xffff_ffff).startRequest(0) < Number.MAX_SAFE_INTEGER);
  });

  it("expire at their deadline, not before", () => {
    const reads = new ForwardedReads(5);
    reads.add(1);
    const first = reads.startRequest(100);
    reads.add(2);
    const second = reads.startRequest(200);
    assert.deepEqual(reads.takeExpired(99), []);
    assert.deepEqual(reads.takeExpired(100), [1]);
    assert.equal(reads.take(first), null);
    assert.deepEqual(reads.take(second), [2]);
  });

  it("are all returned by takeAll, whether sent or not", () => {
    const reads = new ForwardedReads(5);
    reads.add(1);
    reads.startRequest(100);
    reads.add(2);
    assert.deepEqual(reads.takeAll(), [1, 2]);
    assert.deepEqual(reads.takeAll(), []);
  });

  it("are rejected when the queue is full", () => {
    const reads = new ForwardedReads(5);
    for (let id = 0; id < maxForwardedReads; id++) assert.ok(reads.add(id));
    assert.equal(reads.add(-1), false);
  });
});

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { LeaderReads, type ReadOrigin } from "./leader-reads.ts";

const local = (id: number): ReadOrigin => ({ kind: "local", id });

describe("reads at a leader", () => {
  it("count individually in waitingCount until they are batched, and then as one per batch", () => {
    const reads = new LeaderReads();
    reads.park(local(1));
    reads.add(local(2));
    reads.add(local(3));
    assert.equal(reads.waitingCount, 3);
    assert.deepEqual(reads.takeParked(), [local(1)]);
    assert.deepEqual(reads.takeParked(), []);
    reads.batch(7, 41);
    assert.equal(reads.hasQueued, false);
    assert.equal(reads.waitingCount, 1);
  });

  it("are confirmed by their own heartbeat round or a later one, but not by an earlier one", () => {
    const reads = new LeaderReads();
    reads.add(local(1));
    reads.batch(7, 41);
    reads.add(local(2));
    reads.batch(8, 42);
    assert.deepEqual(reads.takeConfirmed(6), []);
    assert.deepEqual(reads.takeConfirmed(7), [{ round: 7, index: 41, origins: [local(1)] }]);
    assert.deepEqual(reads.takeConfirmed(9), [{ round: 8, index: 42, origins: [local(2)] }]);
    assert.equal(reads.waitingCount, 0);
  });

  it("are not batched when the queue is empty, so no empty batch is left waiting", () => {
    const reads = new LeaderReads();
    reads.batch(7, 41);
    assert.equal(reads.waitingCount, 0);
  });

  it("are all returned by takeAll, whether parked, queued or batched", () => {
    const reads = new LeaderReads();
    reads.add(local(3));
    reads.batch(1, 1);
    reads.park(local(1));
    reads.add(local(2));
    assert.deepEqual(reads.takeAll(), [local(1), local(2), local(3)]);
    assert.equal(reads.waitingCount, 0);
  });
});

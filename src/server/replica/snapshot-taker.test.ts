import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { createTestClock } from "../../simulator/virtual/testing/test-clock.ts";
import type { Timeline } from "../../simulator/virtual/timeline.ts";
import { emptyMembership } from "../consensus/membership.ts";
import { Keyspace, type KeyspaceImage } from "../state-machine/keyspace.ts";
import { type LogUsage, SnapshotTaker } from "./snapshot-taker.ts";
import { MemoryDisk, MemoryStorage } from "./testing/memory-storage.ts";

const meta = { index: 5, epoch: 1, membership: emptyMembership };

function setup(usage: LogUsage = { stateBytes: 0, changes: 0, heldBytes: 0 }): {
  taker: SnapshotTaker;
  timeline: Timeline;
  disk: MemoryDisk;
  taken: number[];
  failures: Error[];
} {
  const disk = new MemoryDisk();
  const taken: number[] = [];
  const failures: Error[] = [];
  const { clock, timeline } = createTestClock();
  const snapshotTaker = new SnapshotTaker({
    clock,
    storage: new MemoryStorage(disk, clock, () => {}),
    policy: { entries: 10, bytes: 1000, deferredBytes: 9000 },
    usage: () => usage,
    logger: { debug() {}, info() {}, warn() {}, error() {} },
    taken: ({ index }) => taken.push(index),
    failed: (error) => failures.push(error),
  });
  return { taker: snapshotTaker, timeline, disk, taken, failures };
}

/**
 * Returns a fake frozen keyspace that throws `error`, if given, instead of yielding its second chunk. It counts the
 * calls to `release`.
 */
function image(error: Error | null): KeyspaceImage & { released: number } {
  return {
    revision: 1,
    compactRevision: -1,
    released: 0,
    *chunks() {
      yield new Uint8Array(100);
      if (error !== null) throw error;
      yield new Uint8Array(100);
    },
    hash: () => new Keyspace().freeze().hash(1),
    release() {
      this.released++;
    },
  };
}

test("a snapshot is due after enough entries or enough bytes", () => {
  const { taker: byEntries } = setup();
  for (let i = 0; i < 9; i++) byEntries.applied(1, 1);
  assert.equal(byEntries.due, false);
  byEntries.applied(1, 1);
  assert.equal(byEntries.due, true);
  const { taker: byBytes } = setup();
  byBytes.applied(1, 1000);
  assert.equal(byBytes.due, true);
});

test("a snapshot of a large state is deferred, unless the log has too many changes to replay or holds too much memory", () => {
  const dueAt = (usage: Partial<LogUsage>): number => {
    const { taker: snapshotTaker } = setup({ stateBytes: 500, changes: 0, heldBytes: 0, ...usage });
    let bytes = 0;
    for (; !snapshotTaker.due; bytes += 100) snapshotTaker.applied(0, 100);
    return bytes;
  };
  const cases = [{}, { stateBytes: 5000 }, { stateBytes: 10 }, { heldBytes: 1000 }, { changes: 200_000 }];
  assert.deepEqual(cases.map(dueAt), [4000, 9000, 1000, 1000, 1000]);
});

test("a snapshot is published in full unless stop() aborts it, and the frozen keyspace is released in both cases", async () => {
  const { taker: snapshotTaker, disk, taken } = setup();
  const whole = image(null);
  snapshotTaker.take(meta, whole);
  assert.equal(snapshotTaker.busy, true);
  await snapshotTaker.stop().catch(() => {});
  // `stop` aborted the first snapshot. The second is not stopped, so it completes.
  const again = setup();
  again.taker.take(meta, whole);
  while (again.taker.busy) await Promise.resolve();
  assert.deepEqual([again.taken, again.disk.snapshot?.content.length], [[5], 200]);
  assert.deepEqual([taken, disk.snapshot], [[], null]);
  assert.equal(whole.released, 2);
});

test("IMAGE_OVERTAKEN is not reported as a failure, and makes a new snapshot due immediately", async () => {
  const { taker: snapshotTaker, disk, taken, failures } = setup();
  const overtaken = image(new QuorateError("IMAGE_OVERTAKEN", GrpcStatus.aborted, "too much was superseded"));
  snapshotTaker.take(meta, overtaken);
  while (snapshotTaker.busy) await Promise.resolve();
  assert.deepEqual([taken, failures, disk.snapshot, overtaken.released], [[], [], null, 1]);
  assert.equal(snapshotTaker.due, true);
});

test("DISK_FULL is not reported as a failure, and the snapshot is due again after a delay", async () => {
  const { taker: snapshotTaker, timeline, taken, failures } = setup();
  snapshotTaker.take(meta, image(new QuorateError("DISK_FULL", GrpcStatus.resourceExhausted, "no room")));
  while (snapshotTaker.busy) await Promise.resolve();
  assert.deepEqual([taken, failures, snapshotTaker.due], [[], [], false]);
  await timeline.run(10_000);
  assert.equal(snapshotTaker.due, true);
});

test("an error other than IMAGE_OVERTAKEN or DISK_FULL is reported as a failure, and no snapshot is published", async () => {
  const { taker: snapshotTaker, disk, failures } = setup();
  snapshotTaker.take(meta, image(new Error("disk gone")));
  while (snapshotTaker.busy) await Promise.resolve();
  assert.deepEqual([failures.map(({ message }) => message), disk.snapshot], [["disk gone"], null]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultTuning, tuningForCapacity } from "./member-tuning.ts";

test("for disks from 64 MiB to 1 TiB, the log size limits leave space for two snapshots that each take a fifth of the disk", () => {
  for (let capacity = 64 * 2 ** 20; capacity < 2 ** 40; capacity *= 1.5) {
    const { segmentBytes, snapshotLogBytes, deferredLogBytes } = tuningForCapacity(capacity);
    const snapshot = capacity / 5;
    // The disk must hold the latest snapshot and the next one, the log between them (rounded up to whole segments), the
    // active segment and a preallocated segment. A segment may grow to twice its nominal size.
    const log =
      Math.max(snapshotLogBytes, deferredLogBytes, snapshot) + 2 * segmentBytes + 2 * segmentBytes + segmentBytes;
    assert.ok(2 * snapshot + log < capacity, `capacity of ${capacity} bytes`);
  }
});

test("the segment size is a multiple of 8, as the storage requires, for any disk capacity", () => {
  for (let capacity = 0; capacity < 4 * 2 ** 30; capacity += 12_345_679)
    assert.equal(tuningForCapacity(capacity).segmentBytes % 8, 0);
});

test("a large disk, or one of unknown size, gets the default segment size", () => {
  const { segmentBytes, snapshotLogBytes } = defaultTuning;
  assert.deepEqual(tuningForCapacity(4 * 2 ** 30), { segmentBytes, snapshotLogBytes, deferredLogBytes: 2 ** 27 });
  assert.deepEqual(tuningForCapacity(Number.POSITIVE_INFINITY), {
    segmentBytes,
    snapshotLogBytes,
    deferredLogBytes: 2 ** 30,
  });
});

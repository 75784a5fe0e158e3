import assert from "node:assert/strict";
import { test } from "node:test";
import { createTestClock } from "../../simulator/virtual/testing/test-clock.ts";
import type { Timeline } from "../../simulator/virtual/timeline.ts";
import { emptyMembership, type Membership } from "../consensus/membership.ts";
import type { GroupStorage, SnapshotReader } from "../persistence/storage.ts";
import { AckState, decodeChunk } from "./snapshot-frames.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { MemoryDisk, MemoryStorage } from "./testing/memory-storage.ts";

const CHUNK_BYTES = 1 << 18;

interface Fixture {
  readonly sender: SnapshotSender;
  /** Settles the oldest pending `openSnapshot` call. */
  readonly finishOpen: (reader: SnapshotReader | Error | null) => void;
  readonly sent: { to: bigint; index: number; ok: boolean }[];
  readonly frames: { count: number };
  /** Offsets of the chunks in flight, oldest first. */
  readonly inFlight: number[];
  readonly timeline: Timeline;
}

function setup(): Fixture {
  const { clock, timeline } = createTestClock();
  const waiting: PromiseWithResolvers<SnapshotReader | null>[] = [];
  const storage: GroupStorage = Object.assign(new MemoryStorage(new MemoryDisk(), clock, () => {}), {
    openSnapshot: () => {
      const deferred = Promise.withResolvers<SnapshotReader | null>();
      waiting.push(deferred);
      return deferred.promise;
    },
  });
  const sent: Fixture["sent"] = [];
  const frames = { count: 0 };
  const inFlight: number[] = [];
  const sender = new SnapshotSender({
    storage,
    clock,
    logger: { debug() {}, info() {}, warn() {}, error() {} },
    chunkBytes: CHUNK_BYTES,
    resendMs: 2_000,
    send: (_to, pieces) => {
      frames.count++;
      inFlight.push(decodeChunk(Buffer.concat(pieces))?.offset ?? -1);
      return true;
    },
    isQueued: () => false,
    sent: (to, index, ok) => sent.push({ to, index, ok }),
    unreadable: () => {},
  });
  const finishOpen: Fixture["finishOpen"] = (reader) => {
    const next = waiting.shift();
    assert.ok(next !== undefined, "no openSnapshot call is pending");
    if (reader instanceof Error) next.reject(reader);
    else next.resolve(reader);
  };
  return { sender, finishOpen, sent, frames, inFlight, timeline };
}

function reader(index: number, size = 10): SnapshotReader & { closed: number } {
  const membership: Membership = emptyMembership;
  return {
    meta: { index, epoch: 1, membership },
    size,
    closed: 0,
    read: async (offset, length) => new Uint8Array(size).subarray(offset, offset + length),
    async close() {
      this.closed++;
    },
  };
}

const nextIteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("a snapshot that cannot be opened is reported as a failed transfer, and can be retried", async () => {
  const { sender, finishOpen, sent, frames } = setup();
  const started = sender.begin(2n, 5);
  finishOpen(new Error("input/output error"));
  assert.equal(await started, true);
  assert.deepEqual(sent, [{ to: 2n, index: 5, ok: false }]);
  assert.equal(sender.isSendingTo(2n), false);
  const again = sender.begin(2n, 5);
  finishOpen(reader(7));
  assert.equal(await again, true);
  await nextIteration();
  assert.equal(frames.count, 1);
});

test("calling stop() while the snapshot is being opened fails the transfer and closes the file", async () => {
  const { sender, finishOpen, sent, frames } = setup();
  const started = sender.begin(2n, 5);
  sender.stop();
  const late = reader(7);
  finishOpen(late);
  assert.equal(await started, true);
  await nextIteration();
  assert.deepEqual([late.closed, frames.count, sender.isSendingTo(2n)], [1, 0, false]);
  assert.deepEqual(
    sent,
    [{ to: 2n, index: 5, ok: false }],
    "the failure must be reported, or a re-elected leader would keep waiting for the transfer",
  );
});

test("a read that fails after its transfer has ended does not delay the next transfer", async () => {
  const { sender, finishOpen, sent } = setup();
  const started = sender.begin(2n, 5);
  const read = Promise.withResolvers<Uint8Array>();
  finishOpen({ ...reader(7), read: () => read.promise });
  await started;
  sender.stop();
  read.reject(new Error("the snapshot is closed"));
  await nextIteration();
  assert.deepEqual(sent, [{ to: 2n, index: 7, ok: false }]);
  assert.equal(sender.isSendingTo(2n), false);
});

test("a snapshot older than the requested index is closed and not sent", async () => {
  const { sender, finishOpen, sent } = setup();
  const started = sender.begin(2n, 5);
  const old = reader(4);
  finishOpen(old);
  assert.equal(await started, false);
  assert.deepEqual([old.closed, sent.length, sender.isSendingTo(2n)], [1, 0, false]);
  const none = sender.begin(2n, 5);
  finishOpen(null);
  assert.equal(await none, false);
});

test("a link that is slower than the acknowledgement timeout is not flooded with resent chunks", async () => {
  const { sender, finishOpen, sent, frames, inFlight, timeline } = setup();
  const started = sender.begin(2n, 5);
  const chunks = 40;
  finishOpen(reader(7, chunks * CHUNK_BYTES));
  await started;
  let expected = 0;
  for (let second = 1; sent.length === 0 && second < 1_000; second++) {
    await timeline.run(1_000, () => false);
    sender.tick();
    await nextIteration();
    // The link delivers one chunk every three seconds, in the order sent.
    if (second % 3 > 0) continue;
    if (inFlight.shift() === expected) expected += CHUNK_BYTES;
    const state = expected === chunks * CHUNK_BYTES ? AckState.done : AckState.more;
    sender.ack(2n, { index: 7, epoch: 1, offset: expected, state });
    await nextIteration();
  }
  assert.deepEqual(sent, [{ to: 2n, index: 7, ok: true }]);
  assert.ok(frames.count < 1.5 * chunks, `${frames.count} chunks were sent instead of ${chunks}`);
});

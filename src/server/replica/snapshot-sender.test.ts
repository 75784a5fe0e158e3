import assert from "node:assert/strict";
import { test } from "node:test";
import { benchClock } from "../../simulator/virtual/testing/test-clock.ts";
import type { Timeline } from "../../simulator/virtual/timeline.ts";
import { emptyMembership, type Membership } from "../consensus/membership.ts";
import type { GroupStorage, SnapshotReader } from "../persistence/storage.ts";
import { AckState, decodeChunk } from "./snapshot-frames.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { MemoryDisk, MemoryStorage } from "./testing/memory-storage.ts";

const CHUNK_BYTES = 1 << 18;

interface Stage {
  readonly sender: SnapshotSender;
  /** Answers the oldest `openSnapshot` that waits. */
  readonly opened: (reader: SnapshotReader | Error | null) => void;
  readonly sent: { to: bigint; index: number; ok: boolean }[];
  readonly frames: { count: number };
  /** Offsets of chunks that are on their way, the oldest first. */
  readonly onTheWay: number[];
  readonly timeline: Timeline;
}

function stage(): Stage {
  const { clock, timeline } = benchClock();
  const waiting: PromiseWithResolvers<SnapshotReader | null>[] = [];
  const storage: GroupStorage = Object.assign(new MemoryStorage(new MemoryDisk(), clock, () => {}), {
    openSnapshot: () => {
      const answer = Promise.withResolvers<SnapshotReader | null>();
      waiting.push(answer);
      return answer.promise;
    },
  });
  const sent: Stage["sent"] = [];
  const frames = { count: 0 };
  const onTheWay: number[] = [];
  const sender = new SnapshotSender({
    storage,
    clock,
    logger: { debug() {}, info() {}, warn() {}, error() {} },
    chunkBytes: CHUNK_BYTES,
    resendMs: 2_000,
    send: (_to, pieces) => {
      frames.count++;
      onTheWay.push(decodeChunk(Buffer.concat(pieces))?.offset ?? -1);
      return true;
    },
    isQueued: () => false,
    sent: (to, index, ok) => sent.push({ to, index, ok }),
    unreadable: () => {},
  });
  const opened: Stage["opened"] = (reader) => {
    const next = waiting.shift();
    assert.ok(next !== undefined, "nothing is being opened");
    if (reader instanceof Error) next.reject(reader);
    else next.resolve(reader);
  };
  return { sender, opened, sent, frames, onTheWay, timeline };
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

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("a snapshot that cannot be opened is a transfer that failed, and may be tried again", async () => {
  const { sender, opened, sent, frames } = stage();
  const begun = sender.begin(2n, 5);
  opened(new Error("input/output error"));
  assert.equal(await begun, true);
  assert.deepEqual(sent, [{ to: 2n, index: 5, ok: false }]);
  assert.equal(sender.isSendingTo(2n), false);
  const again = sender.begin(2n, 5);
  opened(reader(7));
  assert.equal(await again, true);
  await settled();
  assert.equal(frames.count, 1);
});

test("a stop while the snapshot is being opened ends the transfer and closes the file", async () => {
  const { sender, opened, sent, frames } = stage();
  const begun = sender.begin(2n, 5);
  sender.stop();
  const late = reader(7);
  opened(late);
  assert.equal(await begun, true);
  await settled();
  assert.deepEqual([late.closed, frames.count, sender.isSendingTo(2n)], [1, 0, false]);
  assert.deepEqual(sent, [{ to: 2n, index: 5, ok: false }], "who leads again by now must not wait for it");
});

test("a read that fails because its transfer is over keeps nobody from the next one", async () => {
  const { sender, opened, sent } = stage();
  const begun = sender.begin(2n, 5);
  const read = Promise.withResolvers<Uint8Array>();
  opened({ ...reader(7), read: () => read.promise });
  await begun;
  sender.stop();
  read.reject(new Error("the snapshot is closed"));
  await settled();
  assert.deepEqual(sent, [{ to: 2n, index: 7, ok: false }]);
  assert.equal(sender.isSendingTo(2n), false);
});

test("one that is too old is closed and not sent", async () => {
  const { sender, opened, sent } = stage();
  const begun = sender.begin(2n, 5);
  const old = reader(4);
  opened(old);
  assert.equal(await begun, false);
  assert.deepEqual([old.closed, sent.length, sender.isSendingTo(2n)], [1, 0, false]);
  const none = sender.begin(2n, 5);
  opened(null);
  assert.equal(await none, false);
});

test("a link that takes longer for a chunk than an acknowledgement is waited for is not filled with chunks sent again", async () => {
  const { sender, opened, sent, frames, onTheWay, timeline } = stage();
  const begun = sender.begin(2n, 5);
  const chunks = 40;
  opened(reader(7, chunks * CHUNK_BYTES));
  await begun;
  let expected = 0;
  for (let second = 1; sent.length === 0 && second < 1_000; second++) {
    await timeline.run(1_000, () => false);
    sender.tick();
    await settled();
    // It carries a chunk in three seconds, in the order in which they were sent.
    if (second % 3 > 0) continue;
    if (onTheWay.shift() === expected) expected += CHUNK_BYTES;
    const state = expected === chunks * CHUNK_BYTES ? AckState.done : AckState.more;
    sender.ack(2n, { index: 7, epoch: 1, offset: expected, state });
    await settled();
  }
  assert.deepEqual(sent, [{ to: 2n, index: 7, ok: true }]);
  assert.ok(frames.count < 1.5 * chunks, `${frames.count} chunks were sent in place of ${chunks}`);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import { createTestClock } from "../../simulator/virtual/testing/test-clock.ts";
import { type Entry, EntryKind, type SnapshotMeta } from "../consensus/engine.ts";
import { emptyMembership } from "../consensus/membership.ts";
import { encodeCommand } from "../state-machine/command.ts";
import { type CommandResult, Keyspace } from "../state-machine/keyspace.ts";
import { Applier } from "./applier.ts";
import { encodeBatch } from "./batch.ts";
import { MemoryDisk, MemoryStorage } from "./testing/memory-storage.ts";
import { put } from "./testing/replica-cluster.ts";

function metaAt(index: number): SnapshotMeta {
  return { index, epoch: 1, membership: emptyMembership };
}

/** Returns a no-op entry. Only its index matters in these tests. */
function noop(index: number): Entry {
  return { index, epoch: 1, kind: EntryKind.noop, data: new Uint8Array(0) };
}

/**
 * Creates an applier with an empty state. `publish` writes a snapshot to disk in which the value of key `k` is the
 * snapshot's index.
 */
function setup(isAwaited = false): {
  applier: Applier;
  publish: (index: number) => void;
  value: () => string | undefined;
  installed: number[];
  failures: unknown[];
  results: CommandResult["type"][];
} {
  const disk = new MemoryDisk();
  const { clock } = createTestClock();
  const installed: number[] = [];
  const failures: unknown[] = [];
  const results: CommandResult["type"][] = [];
  const applier = new Applier({
    clock,
    storage: new MemoryStorage(disk, clock, () => {}),
    keyspace: new Keyspace(),
    snapshot: null,
    events: {
      isAwaited: () => isAwaited,
      batchApplied: (_name, batchResults) => results.push(...batchResults.map(({ type }) => type)),
      entryApplied() {},
      membershipApplied() {},
      membersChanged() {},
      leaseGranted() {},
      leaseRevoked() {},
      compacting() {},
      compacted() {},
      installed: ({ index }) => installed.push(index),
      failed: (error) => failures.push(error),
      wake() {},
    },
  });
  const publish = (index: number): void => {
    const keyspace = new Keyspace();
    keyspace.apply(encodeCommand(put("k", `${index}`)));
    // Copy each chunk, because `chunks` reuses one buffer.
    const chunks = Array.from(keyspace.freeze().chunks(1 << 16), (chunk) => new Uint8Array(chunk));
    disk.snapshot = { meta: metaAt(index), content: Buffer.concat(chunks) };
  };
  const value = (): string | undefined => applier.keyspace.range(rangeRequest("k")).kvs[0]?.value;
  return { applier, publish, value, installed, failures, results };
}

const nextIteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("an installed snapshot replaces the state, and later entries are applied on top of it", async () => {
  const { applier, publish, value, installed, failures } = setup();
  publish(10);
  applier.install(metaAt(10));
  applier.committed([noop(11)]);
  applier.run();
  await nextIteration();
  applier.run();
  assert.deepEqual([applier.index, value(), installed, failures], [11, "10", [10], []]);
});

test("a newer snapshot that arrives during an installation is installed instead, once the engine knows its index", async () => {
  const { applier, publish, value, installed, failures } = setup();
  applier.install(metaAt(10));
  applier.committed([noop(11), noop(12)]);
  // The snapshot at index 20 is already on disk, but the engine does not know about it yet.
  publish(20);
  applier.run();
  await nextIteration();
  assert.equal(applier.run(), false);
  assert.deepEqual([applier.index, installed, failures], [0, [], []]);
  applier.install(metaAt(20));
  applier.committed([noop(21)]);
  applier.run();
  applier.run();
  assert.deepEqual([applier.index, value(), installed, failures], [21, "20", [20], []]);
});

test("a newer snapshot whose installation is already queued is installed only once", async () => {
  const { applier, publish, value, installed, failures } = setup();
  publish(20);
  applier.install(metaAt(10));
  applier.committed([noop(11)]);
  applier.install(metaAt(20));
  applier.committed([noop(21)]);
  applier.run();
  await nextIteration();
  while (applier.run()) await nextIteration();
  assert.deepEqual([applier.index, value(), installed, failures], [21, "20", [20], []]);
});

test("a snapshot that is newer than the requested one is installed once log entries up to its index are committed", async () => {
  const { applier, publish, value, installed, failures } = setup();
  publish(12);
  applier.install(metaAt(10));
  applier.run();
  await nextIteration();
  applier.committed([noop(11), noop(12), noop(13)]);
  while (applier.run()) await nextIteration();
  assert.deepEqual([applier.index, value(), installed, failures], [13, "12", [12], []]);
});

test("installation fails if the snapshot on disk is older than the requested one", async () => {
  const { applier, publish, failures } = setup();
  publish(9);
  applier.install(metaAt(10));
  applier.run();
  await nextIteration();
  assert.match(String(failures[0]), /newest snapshot is at index 9, expected at least 10/);
});

test("command results are kept only if a caller is waiting for the batch", () => {
  const name = { proposer: 1n, boot: 1, sequence: 1 };
  const data = encodeBatch(name, [encodeCommand(put("k", "1")), encodeCommand(put("k", "2"))]);
  for (const isAwaited of [true, false]) {
    const { applier, value, results } = setup(isAwaited);
    applier.committed([{ index: 1, epoch: 1, kind: EntryKind.command, data }]);
    applier.run();
    assert.deepEqual([value(), results], ["2", isAwaited ? ["put", "put"] : ["done", "done"]]);
  }
});

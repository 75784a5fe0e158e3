import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultReusePolicy } from "./recycled-segments.ts";
import { entry, Machine, membership, takeSnapshot, writeOf } from "./testing/machine.ts";

const OPTIONS = { segmentBytes: 4096, repairable: false };
const SNAPSHOT = { index: 60, epoch: 1, membership };
const BUSY_MS = defaultReusePolicy.busyMs;
const LARGE = 600;
const dataOf = (index: number, bytes = LARGE) => Buffer.alloc(bytes, index);
const recycled = (machine: Machine) => machine.disk.files.filter((path) => path.includes("recycled-"));

/** Creates a log of several segments that are covered by a snapshot. */
async function coveredLog(seed: number, { pauseMs = 0, bytes = LARGE } = {}) {
  const machine = new Machine(seed);
  const running = await machine.open(OPTIONS);
  const group = running.storage.group(0);
  let index = 0;
  const write = async (count: number) => {
    for (const end = index + count; index < end;) {
      index++;
      group.write(writeOf(index, { entries: [entry(index, 1, dataOf(index, bytes))] }));
      await (pauseMs > 0 ? machine.advance(pauseMs) : machine.settle());
    }
  };
  await write(SNAPSHOT.index);
  await takeSnapshot(group, SNAPSHOT, Buffer.from("state"));
  return { machine, group, write, ...running };
}

test("a busy log reuses released segments, and a clean stop leaves no old records or files", async () => {
  const { machine, group, write, storage } = await coveredLog(1);
  await group.release(SNAPSHOT.index);
  const [recycledCount, bytes] = [recycled(machine).length, storage.bytes];
  await write(10);
  assert.equal(recycled(machine).length, recycledCount - 2);
  assert.equal(storage.bytes, bytes);
  await storage.close();
  assert.deepEqual(recycled(machine), []);
  const { entries, findings } = (await machine.open(OPTIONS)).storage.group(0).recovered;
  assert.deepEqual([entries.length, findings], [10, []]);
});

test("a crash at any step of recycling a segment loses no durable entry and recovers none of the segment's old entries", async () => {
  for (let step = 1, crashed = true; crashed; step++) {
    const { machine, group, write, durable } = await coveredLog(step);
    const { onOperation } = machine.disk;
    let operations = 0;
    machine.disk.onOperation = (number, ...rest) => {
      if (++operations === step) machine.crashAt = number;
      onOperation(number, ...rest);
    };
    await machine.resultOrNull(group.release(SNAPSHOT.index));
    await write(15);
    crashed = operations >= step;
    machine.disk.onOperation = onOperation;
    machine.crash();
    const { entries } = (await machine.open(OPTIONS)).storage.group(0).recovered;
    assert.ok(SNAPSHOT.index + entries.length >= Number(durable.get(0)), `step ${step}`);
    for (const [at, { data }] of entries.entries())
      assert.deepEqual(Buffer.from(data), dataOf(SNAPSHOT.index + 1 + at));
    assert.deepEqual(recycled(machine), []);
  }
});

test("a slow log recycles no segments", async () => {
  const { machine, group } = await coveredLog(2, { pauseMs: BUSY_MS / 4 });
  await group.release(SNAPSHOT.index);
  assert.deepEqual(recycled(machine), []);
});

test("a busy log with small batches deletes released segments immediately instead of recycling them", async () => {
  const { machine, group, storage } = await coveredLog(6, { bytes: 200 });
  const before = storage.bytes;
  await group.release(SNAPSHOT.index);
  assert.deepEqual(recycled(machine), []);
  assert.ok(storage.bytes < before);
});

test("recycled segments are deleted when the log becomes idle", async () => {
  const { machine, group } = await coveredLog(3);
  await group.release(SNAPSHOT.index);
  assert.notDeepEqual(recycled(machine), []);
  await machine.advance(BUSY_MS);
  assert.deepEqual(recycled(machine), []);
});

test("recycled segments are deleted to free space for a snapshot on a full disk", async () => {
  const { machine, group, write } = await coveredLog(4);
  await group.release(SNAPSHOT.index);
  await write(1);
  machine.disk.capacity = machine.disk.used;
  const snapshot = () => takeSnapshot(group, { ...SNAPSHOT, index: 61 }, Buffer.alloc(5_000));
  await assert.rejects(snapshot(), { code: "DISK_FULL" });
  await machine.settle();
  await snapshot();
  assert.deepEqual(recycled(machine), []);
});

test("at most 16 segments are kept for reuse", async () => {
  const { machine, group, write } = await coveredLog(5);
  await write(340);
  await takeSnapshot(group, { ...SNAPSHOT, index: 400 }, Buffer.from("state"));
  await group.release(400);
  assert.equal(recycled(machine).length, 16);
});

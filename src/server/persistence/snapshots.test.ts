import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { QuorateError } from "../../errors.ts";
import { blockBytes } from "./snapshot-format.ts";
import type { GroupStorage } from "./storage.ts";
import { entry, Machine, membership, writeOf } from "./testing/machine.ts";

const meta = { index: 1, epoch: 1, membership };

async function groupOf(machine: Machine): Promise<GroupStorage> {
  const group = (await machine.open()).storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1), entry(2, 1)] }));
  await machine.settle();
  return group;
}

const pattern = Buffer.from(Array.from({ length: 3 * blockBytes + 77 }, (_, at) => (at * 31 + (at >> 8)) % 256));

test("any range of the content can be read back, regardless of the chunk size used to write it", async () => {
  await fc.assert(
    fc.property(
      fc.constantFrom(0, 1, blockBytes - 1, blockBytes, blockBytes + 1, 3 * blockBytes, pattern.length),
      fc.integer({ min: 1, max: 200_000 }),
      fc.array(fc.tuple(fc.nat(pattern.length + 10), fc.nat(pattern.length)), { maxLength: 10 }),
      async (size, step, reads) => {
        const content = pattern.subarray(0, size);
        const group = await groupOf(new Machine(size + step));
        const writer = await group.beginSnapshot(meta);
        for (let at = 0; at < size; at += step) {
          await writer.write(content.subarray(at, at + step));
          assert.equal(writer.offset, Math.min(size, at + step), "offset is the position at which a transfer resumes");
        }
        assert.equal(await group.openSnapshot(), null, "the snapshot is invisible until it is committed");
        await writer.commit();
        const reader = await group.openSnapshot();
        assert.ok(reader !== null);
        assert.deepEqual([reader.meta, reader.size], [meta, size]);
        for (const [offset, length] of [[0, size], ...reads] as const) {
          assert.ok(content.subarray(offset, offset + length).equals(await reader.read(offset, length)));
        }
        await reader.close();
      },
    ),
    { numRuns: 40 },
  );
});

test("a corrupt byte in a snapshot is detected when it is read and at the next startup", async () => {
  const machine = new Machine(1);
  const group = await groupOf(machine);
  const writer = await group.beginSnapshot(meta);
  await writer.write(pattern.subarray(0, blockBytes + 100));
  await writer.commit();
  const path = machine.disk.files.find((name) => name.endsWith(".snap")) ?? "";
  const whole = machine.contentOf(path);
  const headerAndMore = Array.from({ length: 200 }, (_, at) => at);
  const footerAndMore = Array.from({ length: 150 }, (_, at) => whole.length - 1 - at);
  // The header checksum also covers the padding between the membership and the first block.
  for (const at of [...headerAndMore, 30_000, 65_000, ...footerAndMore]) {
    machine.alter(path, (content) => content.writeUInt8((whole[at] ?? 0) ^ 0x40, at));
    const readAll = async (): Promise<void> => {
      const reader = await group.openSnapshot();
      await reader?.read(0, reader.size);
    };
    await assert.rejects(readAll, { code: "DATA_CORRUPT" }, `byte ${at}`);
    machine.alter(path, (content) => content.writeUInt8(whole[at] ?? 0, at));
  }
  machine.alter(path, (content) => content.writeUInt8((whole[60_000] ?? 0) ^ 1, 60_000));
  machine.crash();
  const { recovered } = (await machine.open()).storage.group(0);
  assert.equal(recovered.snapshot, null);
  assert.match(recovered.findings.join(), /skipped a snapshot: .*\.snap is damaged 0 bytes into its content/);
  assert.equal(recovered.untrusted, false, "the log is still complete from its first entry");
  assert.equal(recovered.entries.length, 2);
});

test("a lost snapshot counts as data loss if the entries that it covered were released", async () => {
  const machine = new Machine(2);
  const { storage } = await machine.open({ segmentBytes: 4096 });
  const group = storage.group(0);
  for (let index = 1; index <= 60; index++) {
    group.write(writeOf(index, { entries: [entry(index, 1, Buffer.alloc(200))], state: Buffer.from(`vote ${index}`) }));
    await machine.settle();
  }
  const writer = await group.beginSnapshot({ index: 50, epoch: 1, membership });
  await writer.commit();
  await group.release(50);
  await storage.close();
  const path = machine.disk.files.find((name) => name.endsWith(".snap")) ?? "";
  machine.disk.lose(path);
  await assert.rejects(machine.open({ repairable: false }), (error: QuorateError) => {
    assert.match(error.message, /entries between the newest good snapshot and the log are missing/);
    return error.code === "DATA_CORRUPT";
  });
  const { recovered } = (await machine.open()).storage.group(0);
  assert.deepEqual([recovered.untrusted, recovered.entries.length], [true, 0]);
  assert.equal(Buffer.from(recovered.state ?? "").toString(), "vote 60", "the vote is still known");
});

test("an aborted snapshot leaves no file, and the file of one that a crash interrupted is deleted at the next startup", async () => {
  const machine = new Machine(3);
  const group = await groupOf(machine);
  const aborted = await group.beginSnapshot(meta);
  await aborted.write(pattern);
  await aborted.abort();
  await aborted.abort();
  await assert.rejects(aborted.write(pattern), { name: "InvariantViolation" });
  assert.deepEqual(
    machine.disk.files.filter((name) => name.includes("snapshots/")),
    [],
  );
  const interrupted = await group.beginSnapshot(meta);
  await interrupted.write(pattern);
  machine.crash();
  const { storage } = await machine.open();
  assert.equal(storage.group(0).recovered.snapshot, null);
  assert.deepEqual(
    machine.disk.files.filter((name) => name.includes("snapshots/")),
    [],
  );
});

test("concurrent writes to one snapshot throw InvariantViolation", async () => {
  const group = await groupOf(new Machine(4));
  const writer = await group.beginSnapshot(meta);
  const first = writer.write(pattern);
  await assert.rejects(writer.write(pattern), { name: "InvariantViolation" });
  await first;
  await writer.abort();
});

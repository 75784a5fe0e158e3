/** Tests scripted disk faults. Numbered scenarios reproduce failures reported in other systems' bug trackers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuorateError } from "../../errors.ts";
import { entry, Machine, membership, snapshotContent, takeSnapshot, writeOf } from "./testing/machine.ts";

/** Returns the path of the newest segment and the offset at which its content ends. */
function lastSegment(machine: Machine): { path: string; end: number } {
  const path =
    machine.disk.files
      .filter((name) => name.endsWith(".log"))
      .sort()
      .at(-1) ?? "";
  const content = machine.contentOf(path);
  let end = content.length;
  while (end > 0 && content[end - 1] === 0) end--;
  return { path, end };
}

/** Writes and syncs `count` entries one at a time, without a tail hint. Returns the end offset of each batch. */
async function writeLog(machine: Machine, count: number): Promise<number[]> {
  const { storage } = await machine.open();
  const ends: number[] = [];
  for (let index = 1; index <= count; index++) {
    storage.group(0).write(writeOf(index, { entries: [entry(index, 1)] }));
    await machine.settle();
    ends.push(lastSegment(machine).end);
  }
  return ends;
}

function flipBit(machine: Machine, path: string, at: number): void {
  machine.alter(path, (content) => {
    content[at] = (content[at] ?? 0) ^ 0x10;
  });
}

test("scenario 44: a torn last batch is dropped and reported", async () => {
  const machine = new Machine(1);
  const [, second = 0] = await writeLog(machine, 3);
  const { path, end } = lastSegment(machine);
  machine.crash();
  // Zero the end of the third write. No later batch or tail hint shows that it was durable.
  machine.alter(path, (content) => content.fill(0, second + 40, end));
  const { storage } = await machine.open({ repairable: false });
  const { recovered } = storage.group(0);
  assert.deepEqual(
    recovered.entries.map(({ index }) => index),
    [1, 2],
  );
  assert.equal(recovered.untrusted, false);
  assert.match(recovered.findings.join(), /dropped a batch that was being written.*\.log at byte \d+/);
  // The dropped entry does not reappear, and its replacement is kept.
  storage.group(0).write(writeOf(1, { entries: [entry(3, 2, "another third")] }));
  await storage.close();
  const again = (await machine.open({ repairable: false })).storage.group(0).recovered;
  assert.deepEqual(again.findings, []);
  assert.equal(Buffer.from(again.entries[2]?.data ?? "").toString(), "another third");
});

test("scenario 44: a bad record followed by a valid batch is treated as damage, not as a torn tail", async () => {
  for (const damagedBatch of [0, 1, 2]) {
    const machine = new Machine(2);
    const ends = await writeLog(machine, 4);
    const { path } = lastSegment(machine);
    machine.crash();
    flipBit(machine, path, (ends[damagedBatch] ?? 0) - 70);
    await assert.rejects(machine.open({ repairable: false }), (error: QuorateError) => {
      assert.equal(error.code, "DATA_CORRUPT");
      assert.match(error.message, /data\/log.*no known peer.*\.log at byte \d+.*Nothing was changed.*backup/);
      return true;
    });
    const { recovered } = (await machine.open({ repairable: true })).storage.group(0);
    assert.equal(recovered.untrusted, true);
    assert.equal(recovered.entries.length, damagedBatch, "the entries before the damage are recovered");
  }
});

test("scenario 44: damage in a segment that is not the last is never a torn tail", async () => {
  const machine = new Machine(3);
  await writeLog(machine, 120);
  const logs = machine.disk.files.filter((name) => name.endsWith(".log")).sort();
  assert.ok(logs.length >= 2, "the log has several segments");
  machine.crash();
  const [first = ""] = logs;
  const content = machine.contentOf(first);
  let end = content.length;
  while (content[end - 1] === 0) end--;
  flipBit(machine, first, end - 30);
  await assert.rejects(machine.open({ repairable: false }), { code: "DATA_CORRUPT" });
  assert.equal((await machine.open()).storage.group(0).recovered.untrusted, true);
});

test("a corrupt last batch marks the log as untrusted if the tail hint covers it, and is otherwise treated as a torn write", async () => {
  for (const hinted of [false, true]) {
    const machine = new Machine(4);
    const ends = await writeLog(machine, 3);
    const { path } = lastSegment(machine);
    if (hinted) {
      await machine.advance(2000);
      await machine.settle();
    }
    machine.crash();
    flipBit(machine, path, (ends[2] ?? 0) - 70);
    const { recovered } = (await machine.open()).storage.group(0);
    assert.equal(recovered.untrusted, hinted);
    assert.equal(recovered.entries.length, 2);
  }
});

test("damaged batches that no tail hint covers are dropped like a torn tail, but the damaged segment file is left unchanged", async () => {
  const machine = new Machine(4);
  const ends = await writeLog(machine, 8);
  const { path, end } = lastSegment(machine);
  machine.crash();
  machine.alter(path, (content) => content.fill(0xaa, (ends[1] ?? 0) + 8, end));
  const damaged = machine.contentOf(path);
  const { storage } = await machine.open({ repairable: false });
  assert.equal(storage.group(0).recovered.entries.length, 2);
  storage.group(0).write(writeOf(1, { entries: [entry(3, 2)] }));
  await storage.close();
  assert.deepEqual(machine.contentOf(path), damaged);
});

test("the tail hint detects a lost last segment", async () => {
  const machine = new Machine(5);
  const { storage } = await machine.open();
  storage.group(0).write(writeOf(1, { state: Buffer.from("vote") }));
  await storage.close();
  machine.disk.lose(lastSegment(machine).path);
  await assert.rejects(machine.open({ repairable: false }), /ends before a batch that was known to be durable/);
  assert.equal((await machine.open()).storage.group(0).recovered.untrusted, true);
});

test("the engine state is recovered even if it follows a damaged record", async () => {
  const machine = new Machine(6);
  const ends = await writeLog(machine, 2);
  machine.crash();
  const { storage } = await machine.open();
  storage.group(0).write(writeOf(1, { state: Buffer.from("voted for 7") }));
  await machine.settle();
  machine.crash();
  const [first = ""] = machine.disk.files.filter((name) => name.endsWith(".log")).sort();
  flipBit(machine, first, (ends[0] ?? 0) - 70);
  const { recovered } = (await machine.open()).storage.group(0);
  assert.equal(recovered.untrusted, true);
  assert.equal(recovered.entries.length, 0);
  assert.equal(Buffer.from(recovered.state ?? "").toString(), "voted for 7");
});

test("scenario 45: a failed sync fails the storage permanently, even if later syncs would succeed", async () => {
  for (const target of [".log", "spare.new", "tail"]) {
    const machine = new Machine(7);
    const running = await machine.open({ segmentBytes: 65536 });
    const group = running.storage.group(0);
    group.write(writeOf(1, { entries: [entry(1, 1)] }));
    await machine.settle();
    let failed = false;
    machine.disk.fails = (operation, path) => {
      if (failed || operation !== "sync" || !path.endsWith(target)) return false;
      failed = true;
      return true;
    };
    if (target === "spare.new") {
      // The first spare segment was created at startup. Use it up, so that another is created.
      for (let index = 2; index <= 4; index++) {
        group.write(writeOf(index, { entries: [entry(index, 1, Buffer.alloc(30_000))] }));
        await machine.settle();
      }
    } else {
      group.write(writeOf(2, { entries: [entry(2, 1)] }));
    }
    await machine.advance(1500);
    await machine.settle();
    assert.ok(failed, `a sync of ${target} failed`);
    assert.equal(running.failures.length, 1, target);
    assert.equal((running.failures[0] as QuorateError).code, "STORAGE_FAILED");
    const lastDurable = running.durable.get(0);
    group.write(writeOf(target === "spare.new" ? 5 : 3, { state: Buffer.from("x") }));
    await machine.advance(10_000);
    await machine.settle();
    assert.equal(running.durable.get(0), lastDurable, "no further write becomes durable");
    await assert.rejects(takeSnapshot(group, { index: 1, epoch: 1, membership }, Buffer.from("s")), {
      code: "STORAGE_FAILED",
    });
    await running.storage.close();
    assert.equal(running.failures.length, 1, "the failure is reported once");
    const after = await machine.open();
    const last = after.storage.group(0).recovered.entries.at(-1)?.index ?? 0;
    assert.ok(last >= (lastDurable ?? 0), "writes reported as durable survive a restart");
  }
});

test("scenario 45: a snapshot whose sync failed is not published", async () => {
  const machine = new Machine(8);
  const running = await machine.open();
  const group = running.storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1)] }));
  await machine.settle();
  machine.disk.fails = (operation, path) => operation === "sync" && path.includes("snapshots/");
  await assert.rejects(takeSnapshot(group, { index: 1, epoch: 1, membership }, Buffer.from("s")), {
    code: "STORAGE_FAILED",
  });
  assert.equal(running.failures.length, 1);
  machine.crash();
  machine.disk.fails = () => false;
  const { recovered } = (await machine.open()).storage.group(0);
  assert.equal(recovered.snapshot, null);
  assert.equal(recovered.entries.length, 1);
});

test("scenario 47: a full disk is reported early, and blocked writes complete in order once space is freed", async () => {
  const machine = new Machine(9);
  const running = await machine.open({ segmentBytes: 4096 });
  const group = running.storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1)] }));
  await machine.settle();
  machine.disk.capacity = machine.disk.used;
  let number = 1;
  const writeEntries = (count: number): void => {
    for (let added = 0; added < count; added++) {
      number++;
      group.write(writeOf(number, { entries: [entry(number, 1, Buffer.alloc(300, number))] }));
    }
  };
  // The preallocated segment still accepts writes when no further segment can be created.
  for (let step = 0; step < 10 && running.full.length === 0; step++) {
    writeEntries(1);
    await machine.settle();
    await machine.advance(1);
  }
  writeEntries(1);
  await machine.settle();
  assert.deepEqual(running.full, [true]);
  assert.equal(running.durable.get(0), number, "the full disk is reported while writes still succeed");
  writeEntries(60);
  await machine.settle();
  const stuckAt = running.durable.get(0) ?? 0;
  assert.ok(stuckAt < number, "writes block once the preallocated space is used up");
  await machine.advance(5000);
  await machine.settle();
  assert.equal(running.durable.get(0), stuckAt);
  await assert.rejects(takeSnapshot(group, { index: 1, epoch: 1, membership }, Buffer.alloc(100_000)), {
    code: "DISK_FULL",
    retryable: true,
  });
  assert.deepEqual(running.full, [true]);
  assert.deepEqual(running.failures, []);
  // Once space is freed, all writes complete in order and `full(false)` is emitted.
  machine.disk.capacity = Number.POSITIVE_INFINITY;
  await machine.advance(1100);
  await machine.settle();
  assert.equal(running.durable.get(0), number);
  await machine.advance(1100);
  await machine.settle();
  assert.deepEqual(running.full, [true, false]);
  machine.crash();
  const { recovered } = (await machine.open()).storage.group(0);
  assert.deepEqual(
    recovered.entries.map(({ index }) => index),
    Array.from({ length: number }, (_, at) => at + 1),
  );
});

test("scenario 47: on a full disk, recovery reads all entries and close drops only unacknowledged writes", async () => {
  const machine = new Machine(10);
  await writeLog(machine, 20);
  machine.crash();
  machine.disk.lose("data/log/spare");
  machine.disk.capacity = machine.disk.used;
  const running = await machine.open();
  assert.equal(running.storage.group(0).recovered.entries.length, 20);
  running.storage.group(0).write(writeOf(1, { entries: [entry(21, 1)] }));
  await machine.settle();
  assert.deepEqual([running.full, running.durable.get(0)], [[true], undefined]);
  assert.equal(await machine.resultOrNull(running.storage.close().then(() => "closed")), "closed");
  machine.disk.capacity = Number.POSITIVE_INFINITY;
  const again = await machine.open({ repairable: false });
  assert.equal(again.storage.group(0).recovered.entries.length, 20);
  again.storage.group(0).write(writeOf(1, { entries: [entry(21, 2)] }));
  await machine.settle();
  assert.equal(again.durable.get(0), 1);
});

test("scenario 49: a misdirected write is detected, and only intact entries are recovered", async () => {
  for (const distance of [4096, -4096, 512, -512]) {
    const machine = new Machine(11);
    const running = await machine.open({ segmentBytes: 65536 });
    const group = running.storage.group(0);
    for (let index = 1; index <= 60; index++) {
      group.write(writeOf(index, { entries: [entry(index, 1, Buffer.alloc(100, index))] }));
      await machine.settle();
    }
    let logWrites = 0;
    machine.disk.misdirects = (path) =>
      (path.endsWith(".log") || path.endsWith("spare")) && logWrites++ === 0 ? distance : 0;
    for (let index = 61; index <= 64; index++) {
      group.write(writeOf(index, { entries: [entry(index, 1, Buffer.alloc(100, index))] }));
      await machine.settle();
    }
    assert.ok(logWrites > 1);
    machine.crash();
    await assert.rejects(machine.open({ repairable: false }), { code: "DATA_CORRUPT" });
    const { recovered } = (await machine.open()).storage.group(0);
    assert.equal(recovered.untrusted, true);
    for (const { index, data } of recovered.entries) assert.ok(Buffer.from(data).equals(Buffer.alloc(100, index)));
    assert.ok(recovered.entries.length <= 60);
  }
});

test("a hung sync blocks later writes, which complete when it returns", async () => {
  const machine = new Machine(12);
  const running = await machine.open();
  const group = running.storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1)] }));
  await machine.settle();
  machine.disk.hangs = (operation, path) => operation === "sync" && path.endsWith(".log");
  group.write(writeOf(2, { entries: [entry(2, 1)] }));
  await machine.settle();
  group.write(writeOf(3, { entries: [entry(3, 1)] }));
  await machine.advance(60_000);
  await machine.settle();
  assert.equal(running.durable.get(0), 1);
  machine.disk.hangs = () => false;
  machine.disk.unhang();
  await machine.settle();
  assert.equal(running.durable.get(0), 3);
});

test("write() starts the disk operation synchronously", async () => {
  const machine = new Machine(12);
  const running = await machine.open();
  const group = running.storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1)] }));
  await machine.settle();
  const { onOperation } = machine.disk;
  let started = 0;
  machine.disk.onOperation = (...operation) => {
    started++;
    onOperation(...operation);
  };
  group.write(writeOf(2, { entries: [entry(2, 1)] }));
  assert.ok(started > 0);
  await machine.settle();
  assert.equal(running.durable.get(0), 2);
});

test("scenario 40: an open snapshot stays readable when newer ones are published, and is deleted when its reader is closed", async () => {
  const machine = new Machine(13);
  const { storage } = await machine.open();
  const group = storage.group(0);
  group.write(writeOf(1, { entries: [1, 2, 3, 4].map((index) => entry(index, 1)) }));
  const contents = [1, 2, 3].map((index) => Buffer.alloc(200_000, index));
  await takeSnapshot(group, { index: 1, epoch: 1, membership }, contents[0] ?? Buffer.of());
  const reader = await group.openSnapshot();
  assert.ok(reader !== null);
  const firstBytes = Buffer.from(await reader.read(0, 1000));
  // Publish two snapshots in quick succession while the first is being read.
  await Promise.all([
    takeSnapshot(group, { index: 2, epoch: 1, membership }, contents[1] ?? Buffer.of()),
    takeSnapshot(group, { index: 3, epoch: 1, membership }, contents[2] ?? Buffer.of()),
  ]);
  await group.release(3);
  const rest = Buffer.from(await reader.read(1000, 1_000_000));
  assert.ok(Buffer.concat([firstBytes, rest]).equals(contents[0] ?? Buffer.of()));
  const snapshotFiles = (): string[] => machine.disk.files.filter((path) => path.includes("snapshots/")).sort();
  assert.deepEqual(
    snapshotFiles().map((path) => path.slice(-23)),
    ["000000000000001-1.snap", "000000000000003-1.snap"].map((name) => `0${name}`),
  );
  await reader.close();
  await machine.settle();
  assert.equal(snapshotFiles().length, 1);
  assert.ok((await snapshotContent(group))?.equals(contents[2] ?? Buffer.of()));
});

test("an older snapshot that is finished late does not replace a newer one", async () => {
  const machine = new Machine(14);
  const { storage } = await machine.open();
  const group = storage.group(0);
  group.write(writeOf(1, { entries: [1, 2, 3].map((index) => entry(index, 1)) }));
  const slow = await group.beginSnapshot({ index: 1, epoch: 1, membership });
  await slow.write(Buffer.from("slow"));
  await takeSnapshot(group, { index: 3, epoch: 1, membership }, Buffer.from("fast"));
  await slow.commit();
  assert.equal((await snapshotContent(group))?.toString(), "fast");
  assert.equal(machine.disk.files.filter((path) => path.includes("snapshots/")).length, 1);
  await storage.close();
  assert.equal((await machine.open()).storage.group(0).recovered.snapshot?.index, 3);
});

test("scenario 39: the engine state survives deletion of the segment it was written to", async () => {
  const machine = new Machine(15);
  const { storage } = await machine.open({ segmentBytes: 4096 });
  const group = storage.group(0);
  group.write(writeOf(1, { state: Buffer.from("voted once") }));
  for (let index = 1; index <= 100; index++) {
    group.write(writeOf(index + 1, { entries: [entry(index, 1, Buffer.alloc(200))] }));
    await machine.settle();
  }
  const before = machine.disk.files.filter((path) => path.endsWith(".log")).length;
  await takeSnapshot(group, { index: 100, epoch: 1, membership }, Buffer.from("all"));
  await group.release(100);
  const left = machine.disk.files.filter((path) => path.endsWith(".log")).length;
  assert.ok(
    before > 4 && left <= 2,
    `expected most segments to be deleted, but ${before} existed before the release and ${left} after it`,
  );
  machine.crash();
  const { recovered } = (await machine.open({ repairable: false })).storage.group(0);
  assert.equal(Buffer.from(recovered.state ?? "").toString(), "voted once");
  assert.deepEqual([recovered.snapshot?.index, recovered.entries.length], [100, 0]);
});

test("misuse such as index gaps, out-of-order write numbers or unpublished snapshots throws InvariantViolation", async () => {
  const machine = new Machine(20);
  const { storage } = await machine.open();
  const group = storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1)] }));
  const misuses = [
    () => group.write(writeOf(3, {})),
    () => storage.group(1).write(writeOf(1, { entries: [entry(2, 1)] })),
    () => storage.group(2).write(writeOf(1, { truncateFrom: 5 })),
    () => storage.group(3).write(writeOf(1, { snapshot: { index: 9, epoch: 1, membership } })),
    () => storage.group(4).write(writeOf(1, { state: new Uint8Array(64 * 1024 * 1024 + 1) })),
    () => storage.group(-1),
    () => group.recovered,
  ];
  for (const misuse of misuses) assert.throws(misuse, { name: "InvariantViolation" });
  await assert.rejects(group.release(1), { name: "InvariantViolation" });
});

test("a segment is not deleted while it is being truncated after a restart", async () => {
  const machine = new Machine(31);
  const first = await machine.open({ segmentBytes: 4096 });
  for (let index = 1; index <= 60; index++) {
    first.storage.group(0).write(writeOf(index, { entries: [entry(index, 1, Buffer.alloc(200))] }));
    await machine.settle();
  }
  await takeSnapshot(first.storage.group(0), { index: 60, epoch: 1, membership }, Buffer.from("all"));
  await first.storage.close();
  const old = machine.disk.files.filter((path) => path.endsWith(".log")).sort();
  const [oldest = "", last = ""] = [old[0], old.at(-1)];
  assert.ok(old.length >= 2, "the log has several segments");

  const { storage, failures } = await machine.open({ segmentBytes: 4096 });
  const group = storage.group(0);
  machine.disk.hangs = (operation, path) => operation === "remove" && path === oldest;
  const released = group.release(60);
  await machine.settle();
  // The first write after the restart creates a segment that records where the previous one ends, and then truncates
  // the previous one.
  machine.disk.hangs = (operation, path) => operation === "open" && path === last;
  group.write(writeOf(1, { entries: [entry(61, 1)] }));
  await machine.settle();
  machine.disk.unhang((operation) => operation === "remove");
  await machine.settle();
  assert.ok(machine.disk.files.includes(last), "the segment is kept during truncation");
  machine.disk.hangs = () => false;
  machine.disk.unhang();
  await released;
  await machine.settle();
  assert.ok(!old.some((path) => machine.disk.files.includes(path)), "the old segments are deleted after truncation");
  await storage.close();
  assert.deepEqual(failures, []);
  const again = (await machine.open({ repairable: false })).storage.group(0).recovered;
  assert.deepEqual([again.findings, again.entries.map(({ index }) => index)], [[], [61]]);
});

test("on a full disk, finish() rejects pending and later snapshot commits", async () => {
  const machine = new Machine(32);
  const { storage, full } = await machine.open();
  const group = storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1)] }));
  await machine.settle();
  const early = await group.beginSnapshot({ index: 1, epoch: 1, membership });
  await early.write(Buffer.from("early"));
  const late = await group.beginSnapshot({ index: 1, epoch: 1, membership });
  await late.write(Buffer.from("late"));
  // Leave only enough space to complete the snapshot files.
  machine.disk.capacity = machine.disk.used + 5_000;
  group.write(writeOf(2, { entries: [entry(2, 1, Buffer.alloc(100_000))] }));
  await machine.settle();
  assert.deepEqual(full, [true]);
  const waiting = early.commit();
  await machine.settle();
  const finished = storage.finish();
  await assert.rejects(waiting, /closed while the disk was full/);
  await finished;
  await assert.rejects(late.commit(), /closed while the disk was full/);
  await storage.close();
});

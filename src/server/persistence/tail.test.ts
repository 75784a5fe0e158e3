import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../consensus/random.ts";
import { decodeSlot, encodeSlot, readTail, TailFile, tailName } from "./tail.ts";
import { Machine } from "./testing/machine.ts";

const identity = { clusterId: 2n ** 64n - 1n, memberId: 1n, engine: "raft" };
const state = { version: 3, identity, hint: { segment: 9, batch: 2 ** 40, chain: 0xfffffffe } };

test("a tail hint slot round-trips through encoding, and is rejected if a byte is corrupt or it is decoded as the other slot", () => {
  const bytes = encodeSlot(state);
  assert.deepEqual(decodeSlot(bytes, 1), state);
  assert.equal(decodeSlot(bytes, 0), null);
  for (const [segmentBytes, stored] of [
    [0, 0],
    [8191, 4096],
    [2 ** 26, 2 ** 26],
    [2 ** 28, 2 ** 27 - 8192],
  ]) {
    const hint = { ...state.hint, segmentBytes, isClosed: segmentBytes > 0 };
    assert.deepEqual(decodeSlot(encodeSlot({ ...state, hint }), 1).hint, { ...hint, segmentBytes: stored });
  }
  for (let at = 0; at < bytes.length; at++) {
    const changed = Buffer.from(bytes);
    changed[at] = (changed[at] ?? 0) ^ 0x80;
    assert.equal(decodeSlot(changed, 1), null, `byte ${at}`);
  }
  assert.equal(decodeSlot(Buffer.alloc(50), 0), null);
  assert.throws(() => encodeSlot({ ...state, identity: { ...identity, engine: "e".repeat(33) } }), /longer than 32/);
});

test("after a crash while the tail hint is being written, either the previous or the new hint is read", async () => {
  for (let seed = 1; seed <= 50; seed++) {
    const random = new SeededRandom(seed);
    const machine = new Machine(seed);
    machine.disk.place(tailName, Buffer.alloc(0));
    const file = await TailFile.open(machine.boot().disk, ".", identity, null);
    let last = 0;
    const writes = 3 + random.below(5);
    for (; last < writes; last++) await file.write({ segment: 1, batch: last, chain: last });
    machine.crashAt = machine.disk.operations + 1 + random.below(2);
    void file.write({ segment: 1, batch: last, chain: last });
    await machine.settle();
    const read = await readTail(machine.boot().disk, ".");
    assert.ok(
      read?.hint.batch === last || read?.hint.batch === last - 1,
      `seed ${seed}: ${read?.hint.batch} of ${last}`,
    );
  }
});

test("if one slot is damaged the other is used, and a missing file yields null", async () => {
  const machine = new Machine(1);
  const { disk } = machine.boot();
  assert.equal(await readTail(disk, "."), null);
  machine.disk.place(tailName, Buffer.alloc(0));
  const file = await TailFile.open(disk, ".", identity, null);
  for (let batch = 1; batch <= 4; batch++) await file.write({ segment: 1, batch, chain: 0 });
  assert.equal((await readTail(disk, "."))?.hint.batch, 4);
  machine.alter(tailName, (content) => content.fill(0, 4096, 4116));
  const { hint, isOtherSlotDamaged } = await readTail(disk, ".");
  assert.deepEqual([hint.batch, isOtherSlotDamaged], [3, true]);
  machine.alter(tailName, (content) => content.fill(0));
  assert.equal(await readTail(disk, "."), null);
});

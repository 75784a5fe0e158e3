import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { type Entry, EntryKind } from "../engine.ts";
import { EntryLog } from "./entry-log.ts";

function entry(index: number, size: number): Entry {
  return { epoch: 1 + (index >> 4), index, kind: EntryKind.command, data: new Uint8Array(size).fill(index) };
}

test("a packed log returns the same entries as an unpacked log, even when arena blocks are reused", async () => {
  const steps = fc.array(fc.tuple(fc.nat(20), fc.nat(30), fc.nat(30)), { minLength: 200, maxLength: 250 });
  await fc.assert(
    fc.property(steps, (operations) => {
      const base = { epoch: 0, index: 0 };
      const results = [true, false].map((shouldPack) => {
        const log = new EntryLog(base, [], 64);
        const seen: unknown[] = [];
        for (const [size, action, back] of operations) {
          log.append(entry(log.lastIndex + 1, size));
          if (shouldPack) log.pack(log.lastIndex);
          const index = Math.max(log.firstIndex, log.lastIndex - back);
          seen.push(log.bytes, log.bytesFrom(index), log.epochAt(index));
          if (action < 3) log.compact(index);
          else if (action === 3) seen.push(log.at(index), log.sliceBytes(index, 60));
        }
        return [seen, log.slice(log.firstIndex, log.lastIndex)];
      });
      assert.deepEqual(results[0], results[1]);
    }),
  );
});

test("pack() copies entry data into an arena block, and reuses a block that compaction has freed", () => {
  const log = new EntryLog({ epoch: 0, index: 0 }, [], 64);
  for (let index = 1; index <= 5; index++) log.append(entry(index, 16));
  log.pack(4);
  log.compact(4);
  log.pack(5);
  const block = new Uint8Array((log.at(5) as Entry).data.buffer);
  // Each entry's data is filled with its index. Entry 5 overwrote entry 1, and the bytes of entries 2 to 4 remain.
  assert.deepEqual([block[0], block[16], block[63]], [5, 2, 4]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { entry, Machine, writeOf } from "../../../server/persistence/testing/machine.ts";
import { damageFile } from "./damage.ts";

const TRIALS = 200;
const LARGE_ENTRY_BYTES = 6_000;

/** A log whose last batch is long, left by a killed process. */
async function files(): Promise<Map<string, Uint8Array>> {
  const machine = new Machine(1);
  const { storage } = await machine.open({ segmentBytes: 65_536 });
  for (let number = 1; number <= 5; number++) {
    const data = Buffer.alloc(number === 5 ? LARGE_ENTRY_BYTES : 100, 97);
    storage.group(0).write(writeOf(number, { entries: [entry(number, 1, data)] }));
    await machine.settle();
  }
  machine.kill();
  return new Map(machine.disk.files.map((path) => [path, machine.contentOf(path)]));
}

test("damage is left out only where it looks like a write that was cut short, however long that was", async () => {
  const written = await files();
  const random = new SeededRandom(1);
  let damaged = 0;
  for (let seed = 0; seed < TRIALS; seed++) {
    const machine = new Machine(seed);
    for (const [path, content] of written) machine.disk.place(path, content);
    if (damageFile(machine.disk, random, 3, false) === null) continue;
    damaged++;
    const { storage } = await machine.open();
    const { entries, untrusted } = storage.group(0).recovered;
    assert.ok(untrusted || entries.length === 5, `seed ${seed}: ${entries.length} entries are trusted, 5 were durable`);
    await storage.close();
  }
  assert.equal(damaged, TRIALS);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { entry, Machine, writeOf } from "../../../server/persistence/testing/machine.ts";
import { damageFile } from "./damage.ts";

const TRIALS = 200;
const LARGE_ENTRY_BYTES = 6_000;

/** Returns the files of a killed process whose log ends with a large batch. */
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

test("injected damage is never mistaken for a torn write, even if the last batch is large", async () => {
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
    assert.ok(
      untrusted || entries.length === 5,
      `seed ${seed}: storage recovered ${entries.length} of 5 durable entries without marking the log as untrusted`,
    );
    await storage.close();
  }
  assert.equal(damaged, TRIALS);
});

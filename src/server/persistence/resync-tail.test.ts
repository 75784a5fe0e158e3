import assert from "node:assert/strict";
import { test } from "node:test";
import { entry, Machine, writeOf } from "./testing/machine.ts";

const SEEDS = 60;

/** Opens the storage and returns the index of the last recovered entry, which counts as acknowledged from then on. */
async function recoverLastIndex(machine: Machine): Promise<number> {
  const { storage } = await machine.open();
  const { recovered } = storage.group(0);
  assert.equal(recovered.untrusted, false);
  return recovered.entries.at(-1)?.index ?? 0;
}

/** Writes entry 1, injects a fault and writes entry 2. Kills the process before entry 2 is reported as durable. */
async function killDuringWrite(seed: number, injectFault: (machine: Machine) => void): Promise<Machine> {
  const machine = new Machine(seed);
  const { storage, durable } = await machine.open();
  const group = storage.group(0);
  group.write(writeOf(1, { entries: [entry(1, 1)] }));
  await machine.settle();
  assert.equal(durable.get(0), 1);
  injectFault(machine);
  group.write(writeOf(2, { entries: [entry(2, 1, Buffer.alloc(700, 2))] }));
  await machine.settle();
  assert.equal(durable.get(0), 1);
  machine.kill();
  machine.disk.hangs = () => false;
  machine.disk.fails = () => false;
  return machine;
}

// Regression test for scenario 51 (see faults.test.ts for numbered scenarios) and simulator seed 1043: the second
// startup reported entry 2 as durable, and the third had lost it.
for (const [description, injectFault] of [
  ["a sync that hung", (machine: Machine): void => void (machine.disk.hangs = (kind) => kind === "sync")],
  ["a sync that failed", (machine: Machine): void => void (machine.disk.fails = (kind) => kind === "sync")],
] as const) {
  test(`recovered entries survive a power failure, even if a killed process wrote them before ${description}`, async () => {
    let unsyncedRecovered = 0;
    for (let seed = 1; seed <= SEEDS; seed++) {
      const machine = await killDuringWrite(seed, injectFault);
      const first = await recoverLastIndex(machine);
      if (first === 2) unsyncedRecovered++;
      machine.crash();
      assert.equal(await recoverLastIndex(machine), first, `seed ${seed}`);
    }
    assert.ok(unsyncedRecovered > 0, "no seed recovered the unsynced entry");
  });
}

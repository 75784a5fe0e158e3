import assert from "node:assert/strict";
import { test } from "node:test";
import { readDirectory } from "./read-directory.ts";
import { entry, Machine, membership, takeSnapshot, writeOf } from "./testing/machine.ts";

/** Returns a machine whose member took a snapshot, wrote more entries and was killed. */
async function killedMember(): Promise<Machine> {
  const machine = new Machine(1);
  const { storage } = await machine.open();
  const group = storage.group(0);
  for (let index = 1; index <= 6; index++) {
    group.write(writeOf(index, { entries: [entry(index, 1)] }));
    await machine.settle();
    if (index === 2) await takeSnapshot(group, { index, epoch: 1, membership }, Buffer.from("two"));
  }
  machine.kill();
  return machine;
}

const content = (machine: Machine): unknown => machine.disk.files.map((path) => [path, machine.contentOf(path)]);

async function read(machine: Machine): Promise<{ indexes: number[]; snapshot: number | undefined; findings: number }> {
  const directory = await readDirectory(machine.boot(), "data", 0);
  const { entries, snapshot, findings } = directory.recovered;
  await directory.close();
  return { indexes: entries.map(({ index }) => index), snapshot: snapshot?.index, findings: findings.length };
}

test("reads the snapshot and entries of a killed member without modifying any file", async () => {
  const machine = await killedMember();
  const before = content(machine);
  assert.deepEqual(await read(machine), { indexes: [3, 4, 5, 6], snapshot: 2, findings: 0 });
  assert.deepEqual(content(machine), before);
});

test("reads a damaged log up to the damage, and reports the damage", async () => {
  const machine = await killedMember();
  const [log = ""] = machine.disk.files.filter((path) => path.endsWith(".log"));
  machine.alter(log, (bytes) => bytes.fill(0xff, bytes.indexOf("entry 5 of 1"), bytes.indexOf("entry 5 of 1") + 5));
  const before = content(machine);
  assert.deepEqual(await read(machine), { indexes: [3, 4], snapshot: 2, findings: 1 });
  assert.deepEqual(content(machine), before);
});

test("refuses a directory that is in use or has no member data", async () => {
  const machine = new Machine(1);
  await assert.rejects(readDirectory(machine.boot(), "data", 0), { code: "DATA_DIR", message: /no member data/ });
  await machine.open();
  await assert.rejects(readDirectory(machine.boot(), "data", 0), { code: "DATA_DIR", message: /in use/ });
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { Preallocator } from "./preallocator.ts";
import { Machine } from "./testing/machine.ts";

const MIB = 1024 * 1024;

async function setUp(usage: () => number = () => 1): Promise<{ spare: Preallocator; machine: Machine }> {
  const machine = new Machine(1);
  const { disk, clock } = machine.boot();
  await disk.makeDirectory("log");
  const failed = (error: unknown): void => assert.fail(String(error));
  return { machine, spare: new Preallocator(disk, clock, "log", usage, { full() {}, failed }) };
}

test("a large spare segment is preallocated in several steps, with pauses between them", async () => {
  const { spare: preallocator, machine } = await setUp();
  preallocator.prepare(MIB);
  await machine.settle();
  assert.equal(preallocator.isReady, false);
  for (let i = 0; i < 4; i++) {
    await machine.advance(16);
  }
  assert.equal(preallocator.isReady, true);
  assert.equal(preallocator.bytes, MIB);
  await preallocator.close();
});

test("preallocation is slow while the active segment is nearly empty, and speeds up as it fills", async () => {
  let used = 0.1;
  const { spare: preallocator, machine } = await setUp(() => used);
  preallocator.prepare(4 * MIB);
  await machine.settle();
  // A tenth of the active segment is used, so preallocation slows down once it has written a fifth of the spare
  // segment.
  for (let i = 0; i < 16; i++) await machine.advance(16);
  assert.equal(preallocator.isReady, false);
  used = 0.5;
  await machine.advance(256);
  for (let i = 0; i < 15; i++) await machine.advance(16);
  assert.equal(preallocator.isReady, true);
  await preallocator.close();
});

test("preallocation completes even if the log is idle, so that disk space is reserved", async () => {
  const { spare: preallocator, machine } = await setUp(() => 0);
  preallocator.prepare(MIB);
  await machine.settle();
  for (let i = 0; i < 3; i++) await machine.advance(256);
  assert.equal(preallocator.isReady, true);
  await preallocator.close();
});

test("close() does not wait for a current or upcoming pause", async () => {
  const during = await setUp();
  during.spare.prepare(MIB);
  await during.machine.settle();
  await during.spare.close();
  const before = await setUp();
  before.spare.prepare(MIB);
  await before.spare.close();
});

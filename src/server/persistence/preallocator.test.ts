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

test("a large spare is made in steps with pauses, so that the log's own syncs get through", async () => {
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

test("it is made slowly while the segment before it is hardly used, and quickly when that fills", async () => {
  let used = 0.1;
  const { spare: preallocator, machine } = await setUp(() => used);
  preallocator.prepare(4 * MIB);
  await machine.settle();
  // It keeps ahead: a fifth of it for a tenth of the other. Then it rests.
  for (let i = 0; i < 16; i++) await machine.advance(16);
  assert.equal(preallocator.isReady, false);
  used = 0.5;
  await machine.advance(256);
  for (let i = 0; i < 15; i++) await machine.advance(16);
  assert.equal(preallocator.isReady, true);
  await preallocator.close();
});

test("a spare is finished although nobody writes: it is the reserve of a disk that others fill", async () => {
  const { spare: preallocator, machine } = await setUp(() => 0);
  preallocator.prepare(MIB);
  await machine.settle();
  for (let i = 0; i < 3; i++) await machine.advance(256);
  assert.equal(preallocator.isReady, true);
  await preallocator.close();
});

test("closing waits for no pause, whether one is under way or would be next", async () => {
  const during = await setUp();
  during.spare.prepare(MIB);
  await during.machine.settle();
  await during.spare.close();
  const before = await setUp();
  before.spare.prepare(MIB);
  await before.spare.close();
});

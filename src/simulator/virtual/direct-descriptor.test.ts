import assert from "node:assert/strict";
import { test } from "node:test";
import type { DiskFile } from "../../environment.ts";
import type { DirectIo, DirectWriteEvent } from "./file-disk.ts";
import { MachineFixture } from "./testing/fixture.ts";

const BLOCK = 4096;
const filled = (bytes: number, value: number): Uint8Array => new Uint8Array(bytes).fill(value);

async function openLog(seed: number, options: Partial<DirectIo> = {}) {
  const sim = new MachineFixture(seed);
  const machine = sim.machine("a");
  const events: DirectWriteEvent[] = [];
  const defaults = { bufferBytes: 8 * BLOCK, alignmentBytes: BLOCK, shortWriteChance: 0 };
  machine.disk.directIo = { ...defaults, onEvent: (event) => events.push(event), ...options };
  machine.disk.place("log", new Uint8Array(0));
  const { disk, clock } = sim.boot(machine);
  const file = (await sim.until(disk.open("log", "write"))) as Required<DiskFile>;
  const append = (data: Uint8Array, offset: number): Promise<void> => sim.until(file.append([data], offset));
  const afterCrash = (): Uint8Array => {
    machine.crash();
    return machine.disk.contentOf("log");
  };
  return { sim, disk: machine.disk, clock, file, events, append, afterCrash };
}

test("a direct append is durable, keeps the earlier bytes of its first block and pads its last block", async () => {
  const { append, afterCrash, events } = await openLog(1);
  await append(filled(5_000, 1), 0);
  await append(filled(100, 2), 5_000);
  assert.deepEqual(events, ["direct write", "direct write"]);
  assert.deepEqual(
    afterCrash(),
    filled(2 * BLOCK, 0)
      .fill(1, 0, 5_000)
      .fill(2, 5_000, 5_100),
  );
});

test("a direct append does not sync other blocks of the file", async () => {
  let lost = 0;
  for (let seed = 1; seed <= 10; seed++) {
    const { sim, file, append, afterCrash } = await openLog(seed);
    await sim.until(file.write([filled(BLOCK, 1)], 0));
    await append(filled(BLOCK, 2), BLOCK);
    const content = afterCrash();
    assert.deepEqual(content.subarray(BLOCK), filled(BLOCK, 2));
    if (content.subarray(0, BLOCK).includes(0)) lost++;
  }
  assert.ok(lost > 0);
});

test("a power failure during a direct append tears it by sectors, and keeps the earlier bytes", async () => {
  let torn = 0;
  for (let seed = 1; seed <= 20; seed++) {
    const { sim, disk, file, append, afterCrash } = await openLog(seed);
    await append(filled(700, 1), 0);
    let isFlushing = false;
    disk.hangs = (operation) => (isFlushing = operation === "sync");
    void file.append([filled(3_000, 2)], 700);
    await sim.timeline.run(1_000, () => isFlushing);
    const content = afterCrash();
    assert.deepEqual(content.subarray(0, 700), filled(700, 1));
    const appended = content.subarray(700, 3_700);
    if (appended.includes(0) && appended.includes(2)) torn++;
  }
  assert.ok(torn > 0);
});

for (const [cause, options, expected] of [
  ["a short write", { shortWriteChance: 1 }, ["short direct write", "direct write"]],
  ["EINVAL", { alignmentBytes: 2 * BLOCK }, ["failed direct write"]],
] as const) {
  test(`after ${cause}, an append is repeated through the page cache`, async () => {
    const { append, afterCrash, events } = await openLog(1, options);
    await append(filled(9_000, 1), 0);
    await append(filled(100, 2), 9_000);
    assert.deepEqual(events, expected);
    assert.deepEqual(afterCrash().subarray(0, 9_100), filled(9_100, 1).fill(2, 9_000));
  });
}

test("on a full disk, an append rejects with ENOSPC, and a retry succeeds once there is space", async () => {
  const { disk, append, afterCrash, events } = await openLog(1);
  await append(filled(BLOCK, 1), 0);
  disk.capacity = disk.used + 50;
  await assert.rejects(append(filled(100, 2), BLOCK), { code: "ENOSPC" });
  disk.capacity = Number.POSITIVE_INFINITY;
  await append(filled(100, 2), BLOCK);
  assert.deepEqual(events, ["direct write", "failed direct write", "direct write"]);
  assert.deepEqual(afterCrash().subarray(0, BLOCK + 100), filled(BLOCK + 100, 1).fill(2, BLOCK));
});

test("timers fire during an append", async () => {
  const { sim, disk, clock, file, append } = await openLog(1);
  disk.latency = { readMs: [0, 0], writeMs: [0, 0], syncMs: [0.1, 0.1] };
  await append(filled(100, 1), 0);
  disk.latency = { ...disk.latency, syncMs: [50, 50] };
  const order: string[] = [];
  clock.after(10, () => order.push("timer"));
  void file.append([filled(100, 2)], 100).then(() => order.push("append"));
  await sim.timeline.run(100, () => order.length === 2);
  assert.deepEqual(order, ["timer", "append"]);
});

/** Tests which data survives on the simulated disk after a process kill and after a power failure. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { SeededRandom } from "../../server/consensus/random.ts";
import { Inode } from "./inode.ts";
import { bytes, MachineFixture, text } from "./testing/fixture.ts";

test("after a power failure, each unsynced sector and the file size are either old or new", async () => {
  const write = fc.record({ offset: fc.nat(6000), size: fc.integer({ min: 1, max: 3000 }) });
  const step = fc.oneof(write, fc.record({ truncate: fc.nat(8000) }), fc.constant("sync" as const));
  await fc.assert(
    fc.property(fc.integer(), fc.array(step, { maxLength: 15 }), (seed, steps) => {
      const inode = new Inode("file");
      const copy = (): Uint8Array => {
        const content = new Uint8Array(inode.size);
        inode.read(content, 0);
        return content;
      };
      let durable = copy();
      let isClean = true;
      for (const [index, operation] of steps.entries()) {
        if (operation === "sync") {
          inode.sync();
          durable = copy();
          isClean = true;
        } else if ("truncate" in operation) {
          isClean &&= operation.truncate === inode.size;
          inode.truncate(operation.truncate);
        } else {
          inode.write([new Uint8Array(operation.size).fill(index + 1)], 0, operation.size, operation.offset);
          isClean = false;
        }
      }
      const beforeCrash = copy();
      inode.crash(new SeededRandom(seed));
      const afterCrash = copy();
      if (isClean) return assert.deepEqual(afterCrash, durable);
      assert.ok(afterCrash.length === beforeCrash.length || afterCrash.length === durable.length);
      const matches = (part: Uint8Array, content: Uint8Array, at: number): boolean =>
        part.every((byte, index) => byte === (content[at + index] ?? 0));
      for (let at = 0; at < afterCrash.length; at += 512) {
        const sector = afterCrash.subarray(at, at + 512);
        assert.ok(
          matches(sector, beforeCrash, at) || matches(sector, durable, at),
          `sector at ${at} is neither old nor new`,
        );
      }
      // A second crash has no unsynced data to lose.
      inode.crash(new SeededRandom(seed + 1));
      assert.deepEqual(copy(), afterCrash);
    }),
    { numRuns: 500 },
  );
});

test("crashes produce every old/new combination of two unsynced sectors", () => {
  const seen = new Set<string>();
  for (let seed = 0; seed < 64; seed++) {
    const inode = new Inode("file");
    inode.place(new Uint8Array(1024).fill(1));
    inode.write([new Uint8Array(1024).fill(2)], 0, 1024, 0);
    inode.crash(new SeededRandom(seed));
    const content = new Uint8Array(1024);
    inode.read(content, 0);
    seen.add(`${content[0]}${content[512]}`);
  }
  assert.deepEqual(seen, new Set(["11", "12", "21", "22"]));
});

test("a power failure keeps any subset of unsynced directory changes, and a rename is atomic", async () => {
  const seen = new Set<string>();
  for (let seed = 0; seed < 100; seed++) {
    const sim = new MachineFixture(seed);
    const machine = sim.machine("a");
    const { disk } = sim.boot(machine);
    const createFiles = async (): Promise<void> => {
      await disk.makeDirectory("d");
      await disk.syncDirectory("/");
      for (const name of ["kept", "moved", "removed"]) {
        await (await disk.open(`d/${name}`, "create")).writeAndSync([bytes(name)], 0);
      }
      await disk.syncDirectory("d");
      await disk.rename("d/moved", "d/there");
      await disk.remove("d/removed");
      await (await disk.open("d/new", "create")).writeAndSync([bytes("new")], 0);
    };
    await sim.until(createFiles());
    assert.deepEqual(machine.disk.files.sort(), ["d/kept", "d/new", "d/there"]);
    machine.crash();
    const surviving = machine.disk.files.map((path) => path.slice(2)).sort();
    for (const name of surviving) {
      assert.equal(text(machine.disk.contentOf(`d/${name}`)), name === "there" ? "moved" : name);
    }
    assert.ok(surviving.includes("kept"));
    assert.notEqual(surviving.includes("moved"), surviving.includes("there"));
    seen.add(surviving.join());
  }
  assert.equal(seen.size, 8);
});

test("a power failure can lose an unsynced directory with all its contents", async () => {
  const outcomes = new Set<string>();
  for (let seed = 0; seed < 40; seed++) {
    const sim = new MachineFixture(seed);
    const machine = sim.machine("a");
    const { disk } = sim.boot(machine);
    const createFiles = async (): Promise<void> => {
      await disk.makeDirectory("d/e");
      await (await disk.open("d/e/file", "create")).writeAndSync([bytes("x")], 0);
      await disk.syncDirectory("d/e");
    };
    await sim.until(createFiles());
    machine.crash();
    const { disk: next } = sim.boot(machine);
    outcomes.add(
      await sim.until(
        next.list("d/e").then(
          (names) => names.join(),
          (error) => error.code,
        ),
      ),
    );
  }
  assert.deepEqual(outcomes, new Set(["ENOENT", "file"]));
});

test("killing a process keeps its completed writes, even unsynced ones, and may keep all, some or none of the pages of a write in flight", async () => {
  const sizes = new Set<number>();
  for (let seed = 0; seed < 60; seed++) {
    const sim = new MachineFixture(seed);
    const machine = sim.machine("a");
    const { disk } = sim.boot(machine);
    const file = await sim.until(disk.open("file", "create"));
    await sim.until(file.write([bytes("before")], 0));
    let settled = 0;
    const inFlight = file.write([new Uint8Array(10_000).fill(0x78)], 6);
    inFlight.then(
      () => settled++,
      () => settled++,
    );
    machine.kill();
    const size = machine.disk.contentOf("file").length;
    file.write([bytes("a dead process writes nothing")], 0).then(
      () => settled++,
      () => settled++,
    );
    const next = sim.boot(machine);
    await sim.timeline.run(1000);
    assert.equal(settled, 0);
    const content = text(machine.disk.contentOf("file"));
    assert.equal(content, "before".padEnd(size, "x"), "the file must not change after the kill");
    assert.deepEqual(await sim.until(next.disk.list("/")), ["file"]);
    sizes.add(size - 6);
  }
  assert.deepEqual(sizes, new Set([0, 10_000, 4096, 8192]));
});

test("a sync in flight during a power failure may or may not take effect", async () => {
  const outcomes = new Set<boolean>();
  for (let seed = 0; seed < 40; seed++) {
    const sim = new MachineFixture(seed);
    const machine = sim.machine("a");
    const { disk } = sim.boot(machine);
    const file = await sim.until(disk.open("file", "create"));
    await sim.until(disk.syncDirectory("/"));
    const size = 64 * 512;
    await sim.until(file.write([new Uint8Array(size).fill(7)], 0));
    void file.sync();
    machine.crash();
    const content = machine.disk.contentOf("file");
    outcomes.add(content.length === size && content.every((byte) => byte === 7));
  }
  assert.deepEqual(outcomes, new Set([false, true]));
});

test("a sync covers earlier writes, but not necessarily writes issued while it is in flight", async () => {
  const covered = new Set<boolean>();
  for (let seed = 0; seed < 60; seed++) {
    const sim = new MachineFixture(seed);
    const machine = sim.machine("a");
    const { disk } = sim.boot(machine);
    const file = await sim.until(disk.open("file", "create"));
    await sim.until(disk.syncDirectory("/"));
    await sim.until(file.write([new Uint8Array(512).fill(1)], 0));
    const sync = file.sync();
    machine.disk.latency = { readMs: [0, 0], writeMs: [0, 0], syncMs: [0, 0] };
    void file.write([new Uint8Array(32 * 512).fill(2)], 512);
    await sim.until(sync);
    machine.crash();
    const content = machine.disk.contentOf("file");
    assert.ok(content.subarray(0, 512).every((byte) => byte === 1) && content.length >= 512);
    covered.add(content.length === 33 * 512 && content.subarray(512).every((byte) => byte === 2));
  }
  assert.deepEqual(covered, new Set([false, true]));
});

test("the onOperation hook can crash the machine at a chosen operation", async () => {
  const sim = new MachineFixture(3);
  const machine = sim.machine("a");
  const { disk } = sim.boot(machine);
  let writes = 0;
  const work = async (): Promise<void> => {
    const file = await disk.open("file", "create");
    for (;;) {
      await file.writeAndSync([bytes("x")], writes);
      writes++;
    }
  };
  machine.disk.onOperation = (number) => {
    if (number === 20) machine.crash();
  };
  void work();
  await sim.timeline.run(1000);
  assert.equal(machine.process, null);
  assert.equal(machine.disk.operations, 20);
  assert.ok(writes >= 8 && writes <= 10, `${writes} writes`);
});

/** Tests the simulated disk's guarantees and fault injection. Crash behaviour is tested in disk-crash.test.ts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { Disk, DiskFile } from "../../environment.ts";
import type { VirtualDisk } from "./disk.ts";
import type { VirtualMachine } from "./machine.ts";
import { bytes, MachineFixture, text } from "./testing/fixture.ts";

interface DiskFixture {
  readonly sim: MachineFixture;
  readonly machine: VirtualMachine;
  readonly virtualDisk: VirtualDisk;
  readonly disk: Disk;
  readonly until: <T>(promise: Promise<T>) => Promise<T>;
}

function setUp(seed = 1): DiskFixture {
  const sim = new MachineFixture(seed);
  const machine = sim.machine("a");
  const { disk } = sim.boot(machine);
  return { sim, machine, virtualDisk: machine.disk, disk, until: (promise) => sim.until(promise) };
}

async function contentOf({ until }: DiskFixture, file: DiskFile): Promise<string> {
  const into = new Uint8Array(await until(file.size()));
  await until(file.read(into, 0));
  return text(into);
}

test("the read, write and create modes of open behave as on a real disk, and invalid calls are rejected", async () => {
  const fixture = setUp();
  const { disk, until } = fixture;
  await assert.rejects(until(disk.open("file", "read")), { code: "ENOENT" });
  const created = await until(disk.open("file", "create"));
  assert.equal(created.path, "file");
  await until(created.close());
  await assert.rejects(until(disk.open("file", "create")), { code: "EEXIST" });
  const file = await until(disk.open("/file", "write"));
  await until(file.write([bytes("abc")], 2));
  assert.equal(await contentOf(fixture, file), "\0\0abc");
  for (const bad of [-1, 0.5, Number.NaN]) {
    await assert.rejects(until(file.write([bytes("x")], bad)), { code: "EINVAL" });
    await assert.rejects(until(file.read(bytes("x"), bad)), { code: "EINVAL" });
    await assert.rejects(until(file.truncate(bad)), { code: "EINVAL" });
  }
  await until(file.close());
  await assert.rejects(until(file.write([bytes("x")], 0)), { code: "EBADF" });
  const reader = await until(disk.open("file", "read"));
  await assert.rejects(until(reader.write([bytes("x")], 0)), { code: "EBADF" });
  assert.equal(await until(reader.read(new Uint8Array(10), 5)), 0);
  const into = new Uint8Array(10);
  assert.equal(await until(reader.read(into, 3)), 2);
  assert.equal(text(into.subarray(0, 2)), "bc");
});

test("the buffers of a vectored write are stored consecutively, files grow and shrink, and holes read as zeros", async () => {
  const piece = fc.record({ offset: fc.nat(20_000), sizes: fc.array(fc.nat(9_000), { maxLength: 4 }) });
  const cut = fc.record({ truncate: fc.nat(30_000) });
  await fc.assert(
    fc.property(fc.integer(), fc.array(fc.oneof(piece, cut), { maxLength: 12 }), async (seed, steps) => {
      const fixture = setUp(seed);
      const file = await fixture.until(fixture.disk.open("file", "write"));
      let model = new Uint8Array(0);
      let fill = 0;
      for (const step of steps) {
        if ("truncate" in step) {
          const truncated = new Uint8Array(step.truncate);
          truncated.set(model.subarray(0, step.truncate));
          model = truncated;
          await fixture.until(file.truncate(step.truncate));
        } else {
          const pieces = step.sizes.map((size) => new Uint8Array(size).fill(++fill));
          const size = step.sizes.reduce((sum, length) => sum + length, 0);
          if (size > 0) {
            const grown = new Uint8Array(Math.max(model.length, step.offset + size));
            grown.set(model);
            let at = step.offset;
            for (const buffer of pieces) {
              grown.set(buffer, at);
              at += buffer.length;
            }
            model = grown;
          }
          const write = fill % 2 === 0 ? file.write(pieces, step.offset) : file.writeAndSync(pieces, step.offset);
          await fixture.until(write);
        }
      }
      assert.deepEqual(fixture.virtualDisk.contentOf("file"), model);
      assert.equal(await fixture.until(file.size()), model.length);
      assert.equal(fixture.virtualDisk.used, model.length);
    }),
    { numRuns: 100 },
  );
});

test("directories: list is sorted, rename replaces its target, and remove is recursive and ignores missing paths", async () => {
  const { disk, until, virtualDisk } = setUp();
  await until(disk.makeDirectory("/d/a/b"));
  for (const name of ["z", "m", "a/b/inner"]) {
    const file = await until(disk.open(`d/${name}`, "create"));
    await until(file.write([bytes(name)], 0));
  }
  assert.deepEqual(await until(disk.list("d")), ["a", "m", "z"]);
  assert.deepEqual(await until(disk.list("/")), ["d"]);
  await until(disk.rename("d/z", "d/m"));
  await until(disk.syncDirectory("d"));
  assert.deepEqual(virtualDisk.files, ["d/a/b/inner", "d/m"]);
  assert.equal(text(virtualDisk.contentOf("d/m")), "z");
  assert.equal(virtualDisk.used, 1 + "a/b/inner".length);
  await until(disk.remove("d/a"));
  await until(disk.remove("d/never"));
  await until(disk.remove("no/such/place"));
  assert.deepEqual(await until(disk.list("d")), ["m"]);
  assert.equal(virtualDisk.used, 1);
  await assert.rejects(until(disk.syncDirectory("d/a")), { code: "ENOENT" });
  await assert.rejects(until(disk.list("d/m")), { code: "ENOTDIR" });
  await assert.rejects(until(disk.open("d", "read")), { code: "EISDIR" });
  await assert.rejects(until(disk.rename("d/gone", "d/x")), { code: "ENOENT" });
  await assert.rejects(until(disk.rename("d/m", "m")), { code: "EXDEV" });
  await assert.rejects(until(disk.open("no/file", "write")), { code: "ENOENT" });
  await assert.rejects(until(disk.open("d/../file", "write")), { code: "EINVAL" });
});

test("a removed file stays usable while it is open, and does not count towards disk usage", async () => {
  const fixture = setUp();
  const { disk, until, virtualDisk } = fixture;
  const file = await until(disk.open("file", "create"));
  await until(file.write([bytes("abc")], 0));
  await until(disk.remove("file"));
  await until(file.write([bytes("def")], 3));
  assert.equal(await contentOf(fixture, file), "abcdef");
  assert.equal(virtualDisk.used, 0);
  assert.deepEqual(virtualDisk.files, []);
});

test("a directory lock is exclusive until its holder releases it or dies", async () => {
  const { sim, machine, disk, until } = setUp();
  await until(disk.makeDirectory("d"));
  const lock = await until(disk.lock("d"));
  await assert.rejects(until(disk.lock("/d/")), { code: "EBUSY" });
  await lock.release();
  await until(disk.lock("d"));
  machine.kill();
  const next = sim.boot(machine);
  await until(next.disk.lock("d"));
  await lock.release();
  await assert.rejects(until(next.disk.lock("d")), { code: "EBUSY" });
});

test("operations take the configured latency and can complete out of order", async () => {
  const { disk, until, virtualDisk, sim } = setUp();
  const file = await until(disk.open("file", "create"));
  virtualDisk.latency = { readMs: [1, 1], writeMs: [2, 3], syncMs: [10, 10] };
  const timed = async (work: () => Promise<unknown>): Promise<number> => {
    const start = sim.timeline.now;
    await until(work());
    return sim.timeline.now - start;
  };
  assert.equal(await timed(() => file.size()), 1);
  const write = await timed(() => file.write([bytes("x")], 0));
  assert.ok(write >= 2 && write < 3);
  assert.equal(await timed(() => file.sync()), 10);
  const both = await timed(() => file.writeAndSync([bytes("x")], 0));
  assert.ok(both >= 12 && both < 13);
  const orders = new Set<string>();
  for (let round = 0; round < 20; round++) {
    const order: number[] = [];
    const writes = [0, 1, 2].map((at) => file.write([bytes("y")], at).then(() => order.push(at)));
    await until(Promise.all(writes));
    orders.add(order.join());
  }
  assert.ok(orders.size > 1, [...orders].join(" "));
  virtualDisk.latency = { readMs: [0, 0], writeMs: [0, 0], syncMs: [0, 0] };
  assert.equal(await timed(() => file.writeAndSync([bytes("x")], 0)), 0);
});

test("while a write is in flight, a reader sees all, none or some pages of it", async () => {
  const seen = new Set<number>();
  for (let seed = 0; seed < 60; seed++) {
    const { disk, until, virtualDisk } = setUp(seed);
    const file = await until(disk.open("file", "create"));
    const write = file.write([new Uint8Array(10_000).fill(1)], 0);
    const written = virtualDisk.contentOf("file");
    assert.ok(written.every((byte) => byte === 1));
    seen.add(written.length);
    await until(write);
    assert.equal(virtualDisk.contentOf("file").length, 10_000);
  }
  assert.deepEqual(seen, new Set([0, 10_000, 4096, 8192]));
});

test("a write to a full disk fails with ENOSPC without exceeding the capacity, and succeeds once there is space", async () => {
  const { disk, until, virtualDisk } = setUp();
  const file = await until(disk.open("file", "create"));
  await until(file.writeAndSync([new Uint8Array(1000)], 0));
  virtualDisk.capacity = virtualDisk.used + 500;
  for (const write of ["write", "writeAndSync"] as const) {
    await assert.rejects(until(file[write]([new Uint8Array(1000)], 1000)), { code: "ENOSPC" });
    assert.ok(virtualDisk.used >= 1000 && virtualDisk.used <= virtualDisk.capacity);
    assert.equal(virtualDisk.used, virtualDisk.contentOf("file").length);
  }
  await until(file.write([new Uint8Array(1000)], 0));
  virtualDisk.capacity = Number.POSITIVE_INFINITY;
  await until(file.writeAndSync([new Uint8Array(1000)], 1000));
  assert.equal(virtualDisk.used, 2000);
  virtualDisk.capacity = 2000;
  await until(file.truncate(100));
  await until(file.write([new Uint8Array(1900)], 100));
  assert.equal(virtualDisk.used, 2000);
});

test("a failed operation rejects with EIO, and data from a failed sync is not durable even after another sync", async () => {
  const { disk, until, virtualDisk, machine } = setUp();
  const file = await until(disk.open("file", "create"));
  await until(disk.syncDirectory("/"));
  await until(file.writeAndSync([new Uint8Array(600).fill(1)], 0));
  const failed: string[] = [];
  virtualDisk.fails = (operation, path) => {
    failed.push(`${operation} ${path}`);
    return operation === "sync";
  };
  await assert.rejects(until(file.writeAndSync([new Uint8Array(600).fill(2)], 0)), { code: "EIO", message: /file/ });
  assert.deepEqual(failed, ["write file", "sync file"]);
  virtualDisk.fails = () => false;
  await until(file.sync());
  assert.equal(virtualDisk.contentOf("file")[0], 2, "the data is still in the page cache");
  machine.crash();
  assert.ok(
    virtualDisk.contentOf("file").every((byte) => byte === 1),
    "the sync after the failed one must not have written anything",
  );
});

test("a hung write has no effect until unhang() is called, and then completes", async () => {
  const { disk, until, virtualDisk, sim } = setUp();
  const file = await until(disk.open("file", "create"));
  virtualDisk.hangs = (operation) => operation === "write";
  let isDone = false;
  const write = file.write([bytes("abc")], 0).then(() => {
    isDone = true;
  });
  await sim.timeline.run(10_000);
  assert.equal(isDone, false);
  assert.equal(virtualDisk.contentOf("file").length, 0);
  virtualDisk.hangs = () => false;
  virtualDisk.unhang();
  await until(write);
  assert.equal(text(virtualDisk.contentOf("file")), "abc");
});

test("a misdirected write lands at the wrong offset and reports success", async () => {
  const { disk, until, virtualDisk } = setUp();
  const file = await until(disk.open("file", "create"));
  virtualDisk.misdirects = (path, offset) => (path === "file" && offset === 0 ? 1024 : 0);
  await until(file.writeAndSync([bytes("abc")], 0));
  assert.equal(text(virtualDisk.contentOf("file").subarray(1024)), "abc");
  assert.equal(virtualDisk.contentOf("file")[0], 0);
});

test("place(), alter() and lose() create, modify and delete durable files directly, without system calls", async () => {
  const { disk, until, virtualDisk, machine } = setUp();
  virtualDisk.place("d/e/file", bytes("abcdef"));
  const other = Buffer.from("xyz");
  virtualDisk.place("d/other", other);
  other.fill(0);
  assert.deepEqual(await until(disk.list("d")), ["e", "other"]);
  virtualDisk.alter("d/e/file", (content) => content.fill(0x2e, 1, 3));
  machine.crash();
  assert.equal(text(virtualDisk.contentOf("d/e/file")), "a..def");
  assert.equal(text(virtualDisk.contentOf("d/other")), "xyz");
  virtualDisk.lose("d/e");
  assert.deepEqual(virtualDisk.files, ["d/other"]);
  assert.equal(virtualDisk.used, 3);
  assert.throws(() => virtualDisk.contentOf("d/e/file"), /no file d\/e\/file/);
});

test("each step of an operation is counted and reported with the file's current path", async () => {
  const { disk, until, virtualDisk } = setUp();
  const seen: string[] = [];
  const file = await until(disk.open("old", "create"));
  await until(disk.rename("old", "new"));
  virtualDisk.onOperation = (number, operation, path) => seen.push(`${number} ${operation} ${path}`);
  const before = virtualDisk.operations;
  await until(file.writeAndSync([bytes("x")], 0));
  await until(disk.syncDirectory("/"));
  assert.deepEqual(seen, [`${before + 1} write new`, `${before + 2} sync new`, `${before + 3} sync `]);
});

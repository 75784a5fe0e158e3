import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { nodeDisk } from "./disk.ts";

function directoryFor(context: TestContext): string {
  const directory = fs.mkdtempSync(join(os.tmpdir(), "quorate-disk-"));
  context.after(() => fs.rmSync(directory, { recursive: true }));
  return directory;
}

test("opens files in read, create and write mode", async (context) => {
  const path = join(directoryFor(context), "file");
  await assert.rejects(nodeDisk.open(path, "read"), { code: "ENOENT" });
  const created = await nodeDisk.open(path, "create");
  await created.close();
  await assert.rejects(nodeDisk.open(path, "create"), { code: "EEXIST" });
  const file = await nodeDisk.open(path, "write");
  await file.write([Buffer.from("abc")], 2);
  assert.equal(await file.size(), 5);
  await file.close();
  const reader = await nodeDisk.open(path, "read");
  await assert.rejects(reader.write([Buffer.from("x")], 0), { code: "EBADF" });
  await reader.close();
});

test("write and writeAndSync store buffers contiguously, from one small buffer to thousands, and for megabyte sizes", async (context) => {
  const path = join(directoryFor(context), "file");
  const file = await nodeDisk.open(path, "create");
  const cases: { count: number; size: number }[] = [
    { count: 1, size: 10 },
    { count: 3000, size: 7 },
    { count: 3000, size: 100 },
    { count: 2, size: 1 << 20 },
  ];
  for (const { count, size } of cases) {
    const pieces = Array.from({ length: count }, (_, at) => Buffer.alloc(size, at % 251));
    const expected = Buffer.concat(pieces);
    for (const write of ["write", "writeAndSync"] as const) {
      await file.truncate(0);
      await file[write](pieces, 5);
      assert.equal(await file.size(), 5 + expected.length);
      const readBack = Buffer.alloc(expected.length + 10);
      assert.equal(await file.read(readBack, 5), expected.length);
      assert.ok(
        readBack.subarray(0, expected.length).equals(expected),
        `the file's contents differ after ${write} of ${count} buffers of ${size} bytes`,
      );
    }
  }
  assert.equal(await file.read(Buffer.alloc(1), 1 << 30), 0);
  await file.sync();
  await file.close();
});

test("directories: list is sorted, rename overwrites, and remove is recursive and ignores missing paths", async (context) => {
  const directory = directoryFor(context);
  await nodeDisk.makeDirectory(join(directory, "a", "b"));
  for (const name of ["z", "m"]) await (await nodeDisk.open(join(directory, name), "create")).close();
  assert.deepEqual(await nodeDisk.list(directory), ["a", "m", "z"]);
  await nodeDisk.rename(join(directory, "z"), join(directory, "m"));
  await nodeDisk.syncDirectory(directory);
  await nodeDisk.remove(join(directory, "a"));
  await nodeDisk.remove(join(directory, "never"));
  assert.deepEqual(await nodeDisk.list(directory), ["m"]);
  await assert.rejects(nodeDisk.syncDirectory(join(directory, "a")), { code: "ENOENT" });
});

test("disk operations that get EMFILE wait for a free file descriptor and then succeed", {
  skip: process.platform === "win32",
}, (context) => {
  // The program exhausts the file descriptors, and frees them while disk operations are waiting for one.
  const program = `
    import fs from "node:fs";
    import { nodeDisk } from ${JSON.stringify(new URL("./disk.ts", import.meta.url).href)};
    const taken = [];
    try { for (;;) taken.push(fs.openSync("/dev/null")); } catch (error) { console.log(error.code); }
    setTimeout(() => { for (const one of taken) fs.closeSync(one); }, 100);
    const [file] = await Promise.all([nodeDisk.open("new", "create"), nodeDisk.syncDirectory("."), nodeDisk.list(".")]);
    await file.close();
    console.log("went on");
  `;
  const { stdout, stderr } = spawnSync(
    "sh",
    ["-c", 'ulimit -n 100 && exec "$0" --input-type=module --eval "$1"', process.execPath, program],
    { cwd: directoryFor(context), encoding: "utf8" },
  );
  assert.equal(stdout, "EMFILE\nwent on\n", stderr);
});

test("a read error includes the file's path", async (context) => {
  const directory = directoryFor(context);
  const file = await nodeDisk.open(directory, "read");
  await assert.rejects(file.read(new Uint8Array(1), 0), {
    code: "EISDIR",
    message: new RegExp(`read '${directory}'$`),
  });
  await file.close();
});

test("a write to a full disk fails with ENOSPC", { skip: !fs.existsSync("/dev/full") }, async () => {
  const file = await nodeDisk.open("/dev/full", "write");
  await assert.rejects(file.write([Buffer.alloc(10)], 0), { code: "ENOSPC" });
  await assert.rejects(file.writeAndSync([Buffer.alloc(10)], 0), { code: "ENOSPC" });
  await file.close();
});

test("makeDirectory fails under /proc instead of looping forever", {
  skip: process.platform !== "linux",
}, async () => {
  await assert.rejects(nodeDisk.makeDirectory("/proc/quorate/n1"), /ENOENT|EACCES|EPERM/);
});

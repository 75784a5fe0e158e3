/**
 * Runs the Windows code paths on any system. On Unix, listening on the pipe's name creates a socket file in the working
 * directory.
 */
import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { nodeDisk } from "./disk.ts";

const root = fs.mkdtempSync(join(tmpdir(), "quorate-windows-"));
process.chdir(root);
Object.defineProperty(process, "platform", { value: "win32" });
after(() => fs.rmSync(root, { recursive: true }));

test("on Windows, syncDirectory does not call fsync", async (t) => {
  const fsync = t.mock.method(fs, "fsync");
  await nodeDisk.syncDirectory(root);
  assert.equal(fsync.mock.callCount(), 0);
});

test("on Windows, a named pipe locks a directory, whichever path refers to it, until the lock is released", async () => {
  for (const name of ["a", "b"]) fs.mkdirSync(name);
  fs.symlinkSync("a", "link");
  const lock = await nodeDisk.lock("a");
  assert.deepEqual(fs.readdirSync("a"), []);
  const pipes = fs.readdirSync(root).filter((name) => name.startsWith("\\\\?\\pipe\\quorate-"));
  assert.equal(pipes.length, 2);
  for (const path of ["a", "link", join(root, "a")]) {
    await assert.rejects(nodeDisk.lock(path), { code: "EBUSY", message: /is already open in this process/ });
  }
  // Without the pipe that is named after this process, the owner looks like another process.
  fs.rmSync(pipes.find((name) => name.endsWith(`-${process.pid}`)));
  await assert.rejects(nodeDisk.lock("a"), { code: "EBUSY", message: /is in use by another process/ });
  await (await nodeDisk.lock("b")).release();
  await lock.release();
  await (await nodeDisk.lock("link")).release();
});

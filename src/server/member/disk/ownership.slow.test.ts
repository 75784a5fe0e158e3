/** Displaces an owner at the worst moments: between its check of the lock and its next system call. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { nodeClock } from "../../../shared/node/clock.ts";
import { nodeDisk } from "../../../shared/node/disk.ts";
import { GuardedDisk } from "./guarded-disk.ts";

const root = fs.mkdtempSync(join(tmpdir(), "quorate-owner-"));
after(() => fs.rmSync(root, { recursive: true }));
const [FIRST, SECOND] = ["log/0000000000000001.log", "log/0000000000000002.log"];
const DISPLACED = /another process has taken over/;
const late = [Buffer.from("late")];
const locksIn = (directory: string) => fs.readdirSync(directory).filter((name) => name.startsWith("lock-"));

async function owned(t: TestContext) {
  const directory = fs.mkdtempSync(join(root, "d"));
  const at = (name: string) => join(directory, name);
  fs.mkdirSync(at("log"));
  for (const name of ["identity", "tail", FIRST, "log/spare"]) fs.writeFileSync(at(name), "kept");
  const disk = new GuardedDisk();
  const lock = await disk.lock(directory);
  const segment = await disk.open(at(FIRST), "write");
  t.after(() => segment.close().then(() => lock.release()));
  /** Does what a process does after a probe without a response. */
  const displace = async () => {
    const entries = locksIn(directory);
    fs.writeFileSync(at("lock-displaced"), "");
    for (const name of entries) fs.rmSync(at(name));
    const next = await new GuardedDisk().lock(directory);
    t.after(() => next.release());
  };
  return { directory, at, disk, lock, segment, displace, read: (name: string) => fs.readFileSync(at(name), "utf8") };
}

test("a displaced owner completes no change, and leaves its successor's lock", async (t) => {
  const { directory, at, disk, lock, segment, displace, read } = await owned(t);
  await displace();
  await assert.rejects(segment.append(late, 0), DISPLACED);
  await assert.rejects(segment.truncate(0), DISPLACED);
  await assert.rejects(disk.remove(at(FIRST)), DISPLACED);
  await assert.rejects(disk.rename(at(FIRST), at("log/recycled-1")), DISPLACED);
  await lock.release();
  assert.equal(read(FIRST), "kept");
  await assert.rejects(nodeDisk.lock(directory), { code: "EBUSY" });
});

test("a displaced owner's descriptors do not reach its successor's files", async (t) => {
  const { at, displace, read } = await owned(t);
  const descriptors = ["tail", FIRST, "log/spare"].map((name) => fs.openSync(at(name), "r+"));
  await displace();
  for (const descriptor of descriptors) {
    fs.writeSync(descriptor, "late");
    fs.closeSync(descriptor);
  }
  assert.deepEqual([read("tail"), read(FIRST), fs.existsSync(at("log/spare"))], ["kept", "kept", false]);
});

for (const step of [0, 1]) {
  test(`a delay of rename ${step + 1} of a new segment does not overwrite the successor's segment`, async (t) => {
    const { at, disk, displace, read } = await owned(t);
    t.mock.method(nodeDisk, "rename").mock.mockImplementationOnce(async (from, to) => {
      await displace();
      fs.writeFileSync(at(SECOND), "acknowledged");
      fs.writeFileSync(at("log/spare"), "zeros");
      fs.renameSync(from, to);
    }, step);
    await assert.rejects(disk.rename(at("log/spare"), at(SECOND)), DISPLACED);
    assert.equal(read(SECOND), "acknowledged");
  });
}

test("an owner notices a successor that has stopped again", async (t) => {
  const { directory, at, segment } = await owned(t);
  for (const name of locksIn(directory)) fs.rmSync(at(name));
  fs.writeFileSync(at(SECOND), "");
  await assert.rejects(segment.append(late, 4), DISPLACED);
});

test("a new member in an emptied directory is no successor, because it lacks the data", async (t) => {
  const { at, disk, displace } = await owned(t);
  const [missing, displaced] = [t.mock.fn(), t.mock.fn()];
  disk.guard(missing, displaced);
  fs.rmSync(at("identity"));
  await displace();
  await disk.check();
  assert.deepEqual([missing.mock.callCount(), displaced.mock.callCount()], [1, 0]);
});

test("ownership lapses while the machine sleeps, until it is confirmed", async (t) => {
  const { disk } = await owned(t);
  t.mock.method(nodeClock, "wallClock", () => Date.now() + 60_000);
  assert.equal(disk.ownership?.isCurrent, false);
  await new Promise<void>((resolve) => disk.ownership?.whenCurrent(resolve));
  assert.equal(disk.ownership?.isCurrent, true);
});

test("a copy of a running member's directory is locked without a probe", async (t) => {
  const { directory, segment } = await owned(t);
  execFileSync("cp", ["-a", directory, `${directory}-copy`]);
  await (await nodeDisk.lock(`${directory}-copy`)).release();
  assert.deepEqual(locksIn(`${directory}-copy`), []);
  await segment.append(late, 4);
});

test("without sockets on the file system, the lock excludes a process with any temporary directory", async (t) => {
  const original = tmpdir();
  t.after(() => Object.assign(process.env, { TMPDIR: original }));
  const listen = Reflect.get(net.Server.prototype, "listen");
  t.mock.method(net.Server.prototype, "listen", function (this: net.Server, options, done) {
    if (!options.path.startsWith(join(root, "d"))) return listen.call(this, options, done);
    return this.emit("error", Object.assign(new Error("listen EIO"), { code: "EIO" }));
  });
  process.env["TMPDIR"] = join(root, "t1");
  const { directory, segment, lock } = await owned(t);
  await assert.rejects(nodeDisk.lock(directory), { code: "EBUSY" });
  process.env["TMPDIR"] = join(root, "t2");
  await assert.rejects(nodeDisk.lock(directory), { code: "EBUSY" });
  // A cleaner of temporary files does not stop the owner.
  fs.rmSync(join(root, "t1"), { recursive: true });
  await segment.append(late, 4);
  await lock.release();
  assert.deepEqual(locksIn(directory), []);
});

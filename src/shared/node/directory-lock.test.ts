import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { lockDirectory } from "./directory-lock.ts";

function directoryFor(context: TestContext, name = ""): string {
  const root = fs.mkdtempSync(join(os.tmpdir(), "quorate-lock-"));
  context.after(() => fs.rmSync(root, { recursive: true }));
  const directory = join(root, name);
  fs.mkdirSync(directory, { recursive: true });
  return directory;
}

/** Spawns a process that tries to take the lock, prints "locked" or "busy", and holds the lock until it exits. */
async function spawnOwner(context: TestContext, directory: string): Promise<{ child: ChildProcess; output: string }> {
  const module = new URL("./directory-lock.ts", import.meta.url).href;
  const script = `
    import { lockDirectory } from ${JSON.stringify(module)};
    const hold = setInterval(() => undefined, 1000);
    try { await lockDirectory(process.argv[1]); process.stdout.write("locked"); }
    catch (error) { process.stdout.write(error.code === "EBUSY" ? "busy" : String(error)); clearInterval(hold); }
  `;
  const child = spawn(process.execPath, ["--input-type=module", "-e", script, directory], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  context.after(() => child.kill("SIGKILL"));
  const [output] = (await once(child.stdout, "data")) as [Buffer];
  return { child, output: output.toString() };
}

test("a locked directory cannot be locked again until it is released, and releasing leaves no files", async (context) => {
  const directory = directoryFor(context);
  const first = await lockDirectory(directory);
  await assert.rejects(lockDirectory(directory), (error: Error & { code: string }) => {
    assert.equal(error.code, "EBUSY");
    assert.match(error.message, new RegExp(`${directory} is already open in this process \\(${process.pid}\\)`));
    return true;
  });
  await first.release();
  await first.release();
  const second = await lockDirectory(directory);
  await second.release();
  assert.deepEqual(fs.readdirSync(directory), []);
});

test("the lock is refused while its owner is running or stopped, and is available after the owner is killed", async (context) => {
  const directory = directoryFor(context);
  const { child, output } = await spawnOwner(context, directory);
  assert.equal(output, "locked");
  const busy = { code: "EBUSY", message: new RegExp(`process ${child.pid};`) };
  await assert.rejects(lockDirectory(directory), busy);
  child.kill("SIGSTOP");
  await assert.rejects(lockDirectory(directory), busy);
  child.kill("SIGKILL");
  await once(child, "exit");
  assert.equal(fs.readdirSync(directory).length, 1, "a killed process leaves its socket behind");
  const lock = await lockDirectory(directory);
  assert.equal(fs.readdirSync(directory).length, 1, "the dead owner's socket was removed");
  await lock.release();
});

test("with keepStale, locking a directory does not remove the socket that a killed owner left behind", async (context) => {
  const directory = directoryFor(context);
  const { child } = await spawnOwner(context, directory);
  child.kill("SIGKILL");
  await once(child, "exit");
  const before = fs.readdirSync(directory);
  await (await lockDirectory(directory, { keepStale: true })).release();
  assert.deepEqual([fs.readdirSync(directory), before.length], [before, 1]);
});

test("at most one of many concurrent attempts gets the lock", async (context) => {
  const directory = directoryFor(context);
  for (let round = 0; round < 10; round++) {
    const results = await Promise.allSettled(Array.from({ length: 8 }, () => lockDirectory(directory)));
    const locks = results.filter((result) => result.status === "fulfilled");
    assert.ok(locks.length <= 1, `${locks.length} owners in round ${round}`);
    for (const lock of locks) await lock.value.release();
  }
  const lock = await lockDirectory(directory);
  await lock.release();
});

test("locks a directory whose path exceeds the socket path limit", async (context) => {
  const directory = directoryFor(context, "d".repeat(200));
  const lock = await lockDirectory(directory);
  await assert.rejects(lockDirectory(directory), { code: "EBUSY" });
  await lock.release();
  await (await lockDirectory(directory)).release();
});

test("locking a missing directory fails with the system's error code", async (context) => {
  const directory = join(directoryFor(context), "missing");
  await assert.rejects(lockDirectory(directory), (error: Error & { code: string }) =>
    ["ENOENT", "EACCES"].includes(error.code),
  );
});

test("the user's files, directories, links and sockets named lock-* are left alone", async (context) => {
  const directory = directoryFor(context);
  for (const name of ["lock-codes.csv", "lock-1-0123456789ab"]) fs.writeFileSync(join(directory, name), "mine");
  fs.mkdirSync(join(directory, "lock-2-0123456789ab"));
  fs.symlinkSync("missing", join(directory, "lock-3-0123456789ab"));
  await using server = net.createServer().listen(join(directory, "lock-app.sock"));
  await once(server, "listening");
  const before = fs.readdirSync(directory);
  await (await lockDirectory(directory)).release();
  assert.deepEqual(fs.readdirSync(directory), before);
});

test("the lock socket is named as in the first release, so a lock held by that release is respected", async (context) => {
  const directory = directoryFor(context);
  const lock = await lockDirectory(directory);
  assert.match(fs.readdirSync(directory).join(), /^lock-\d+-[0-9a-f]{12}$/);
  await lock.release();
  await using released = net.createServer((socket) => socket.destroy()).listen(join(directory, "lock-7-0123456789ab"));
  await once(released, "listening");
  await assert.rejects(lockDirectory(directory), { code: "EBUSY", message: /process 7;/ });
});

test("a claim that this user may not examine is kept, and the error names the permissions", async (context) => {
  const directory = directoryFor(context);
  const lock = await lockDirectory(directory);
  const entries = fs.readdirSync(directory);
  // Root may connect to every socket, so a mode would not do.
  context.mock.method(net, "connect", () => new net.Socket().destroy(Object.assign(new Error(), { code: "EACCES" })));
  await assert.rejects(lockDirectory(directory), { code: "EBUSY", message: /another user.*chown -R/ });
  assert.deepEqual(fs.readdirSync(directory), entries);
  await lock.release();
});

/** Runs on any system. On Unix, listening on a pipe's name creates a socket file in the working directory. */
import assert from "node:assert/strict";
import { once } from "node:events";
import fs from "node:fs";
import { connect, type Socket } from "node:net";
import os from "node:os";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import { after, type TestContext, test } from "node:test";
import { keyFileFor } from "./key-file.ts";
import { listenOnPipe, type PipeKey, readPipeKey, verifyPipe } from "./private-pipe.ts";

const root = fs.mkdtempSync(join(os.tmpdir(), "quorate-pipe-"));
const keyFile = join(root, "keys", "key");
process.chdir(root);
after(() => {
  process.chdir(os.tmpdir());
  fs.rmSync(root, { recursive: true });
});

async function listen(t: TestContext): Promise<{ key: PipeKey; close: () => Promise<void> }> {
  const close = await listenOnPipe(keyFile, (socket) => socket.end("data"));
  t.after(close);
  const key = await readPipeKey(keyFile);
  assert.ok(key);
  return { key, close };
}

async function open(t: TestContext, { path }: PipeKey): Promise<Socket> {
  const socket = connect(path);
  t.after(() => socket.destroy());
  await once(socket, "connect");
  return socket;
}

test("a client with the key receives the bytes that follow the token", async (t) => {
  const { key } = await listen(t);
  const socket = await open(t, key);
  await verifyPipe(socket, key);
  assert.equal(await text(socket), "data");
});

test("a client with an earlier listener's token, part of the token or none receives nothing", async (t) => {
  const earlier = await listen(t);
  await earlier.close();
  const { key, close } = await listen(t);
  assert.notEqual(key.path, earlier.key.path);
  const silent = await open(t, key);
  for (const token of [earlier.key.clientToken, key.clientToken.subarray(0, 31)]) {
    assert.equal((await buffer((await open(t, key)).end(token))).length, 0);
  }
  await assert.rejects(verifyPipe(await open(t, key), earlier.key), /host's token/);
  const received = buffer(silent);
  await close();
  assert.equal((await received).length, 0);
});

test("a client rejects a wrong server token, and explains a read-only connection", async (t) => {
  const { key } = await listen(t);
  await assert.rejects(verifyPipe(await open(t, key), { ...key, serverToken: key.clientToken }), /host's token/);
  await assert.rejects(verifyPipe((await open(t, key)).end(), key), /as administrator, or none/);
});

test("a closed listener leaves no key, and an incomplete key is ignored and replaced", async (t) => {
  await (await listen(t)).close();
  assert.equal(await readPipeKey(keyFile), null);
  fs.writeFileSync(keyFile, Buffer.alloc(32));
  assert.equal(await readPipeKey(keyFile), null);
  await listen(t);
});

test("a folder's key is in the profile of its first user, and a copy has its own key and user", async (t) => {
  let homedir = join(root, "ann");
  t.mock.method(os, "userInfo", () => ({ homedir }));
  fs.mkdirSync("folder");
  fs.symlinkSync(join(root, "folder"), "link", "junction");
  const file = await keyFileFor("folder");
  assert.ok(file.startsWith(homedir));
  assert.equal(await keyFileFor("link"), file);
  for (const copy of ["own", "other"]) fs.cpSync("folder", copy, { recursive: true });
  assert.notEqual(await keyFileFor("own"), file);
  homedir = join(root, "bob");
  await assert.rejects(keyFileFor("folder"), { code: "DATA_DIR", message: /belongs to the user of .*ann: run/ });
  assert.ok((await keyFileFor("other")).startsWith(homedir));
});

test("an account without a profile and a network drive are refused", async (t) => {
  t.mock.method(os, "userInfo", () => assert.fail("no profile"));
  await assert.rejects(keyFileFor(root), { code: "DATA_DIR", message: /needs a user profile/ });
  t.mock.method(fs.promises, "realpath", async () => "\\\\server\\data");
  await assert.rejects(keyFileFor(root), { code: "DATA_DIR", message: /network drive/ });
});

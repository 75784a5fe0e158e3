import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, openSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { journalOutput, openLogOutputs } from "./log-outputs.ts";
import { parseRotation, RotatingFile, type Rotation } from "./log-rotation.ts";
import { flushLogs, LogWriter } from "./log-writer.ts";

function directory(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), "quorate-log-"));
  t.after(() => rmSync(path, { recursive: true }));
  return path;
}

test("a file that is listed under several names receives each line once", (t) => {
  const [a, b] = [join(directory(t), "a"), join(directory(t), "b")];
  writeFileSync(a, "old\n");
  openLogOutputs({ logOutputs: [a, b, `file://${a}`, ""] })("new\n", "info");
  flushLogs();
  assert.deepEqual([readFileSync(a, "utf8"), readFileSync(b, "utf8")], ["old\nnew\n", "new\n"]);
});

test("an unusable file or invalid rotation settings cause an error that names the flag", (t) => {
  assert.throws(() => openLogOutputs({ logOutputs: [directory(t)] }), /--log-outputs: cannot open ".*quorate-log-/);
  for (const logRotationConfigJson of ["{", "[]", "1", '{"maxsize":"1"}', '{"maxage":0.5}', '{"compress":1}']) {
    assert.throws(
      () => openLogOutputs({ enableLogRotation: true, logRotationConfigJson }),
      /--log-rotation-config-json.*: use/,
    );
  }
  assert.deepEqual(parseRotation('{"maxsize":0,"filename":"x"}'), parseRotation());
});

test("rotation keeps the newest files, compressed", async (t) => {
  const dir = directory(t);
  const rotation = parseRotation('{"MaxSize":1,"maxbackups":2,"compress":true}') as Rotation;
  const file = new RotatingFile(join(dir, "etcd.log"), rotation, assert.ifError);
  const lines = ["a", "b", "c", "d"].map((letter) => letter.repeat(600_000));
  const writer = new LogWriter(file, assert.ifError);
  for (const line of lines) writer.write(line);
  await writer.drained;
  await file.cleaned;
  const names = readdirSync(dir).sort();
  assert.match(names.join(), /^(etcd-[-\d]{10}T[-\d]{8}\.\d{3}\.log\.gz,){2}etcd\.log$/);
  const contents = names.map((name) => readFileSync(join(dir, name)));
  assert.deepEqual(
    contents.map((bytes, at) => String(at < 2 ? gunzipSync(bytes) : bytes)),
    lines.slice(1),
  );
});

test("lines that exceed the buffer are counted in the log, and the others keep their order", async (t) => {
  const path = join(directory(t), "log");
  const writer = new LogWriter({ descriptor: openSync(path, "a") }, assert.ifError);
  const lines = Array.from({ length: 4_100 }, (_, n) => String(n).padEnd(1_023));
  for (const line of lines) writer.write(`${line}\n`);
  await writer.drained;
  const written = readFileSync(path, "utf8").split("\n").slice(0, -1);
  assert.match(JSON.parse(written.pop() ?? "").msg, /^dropped 4 log lines/);
  assert.deepEqual(written, lines.slice(0, 4_096));
});

test("the maxage setting removes rotated logs that are older than the limit, and keeps all other files", async (t) => {
  const dir = directory(t);
  const kept = ["etcd-2999-01-01T00-00-00.000.log", "etcd-notes.log", "etcd.log", "mail-2001-01-01T00-00-00.000.log"];
  for (const name of [...kept, "etcd-2001-01-01T00-00-00.000.log.gz"]) writeFileSync(join(dir, name), "x");
  await new RotatingFile(join(dir, "etcd.log"), parseRotation('{"maxage":7}') as Rotation, assert.ifError).cleaned;
  assert.deepEqual(readdirSync(dir).sort(), kept);
});

test("lines are sent to the journal with their priority, or to standard error if journald is unavailable", async (t) => {
  const path = join(directory(t), "journal");
  assert.equal(await new Promise((resolve) => journalOutput(path, resolve)("kept\n", "warn")), "kept\n");

  const journald = createServer({ allowHalfOpen: true }).listen(path);
  t.after(() => journald.close());
  await once(journald, "listening");
  journalOutput(path, (line) => assert.fail(line))("slow disk\n", "warn");
  const [socket] = (await once(journald, "connection")) as [Socket];
  let text = "";
  for await (const chunk of socket.end()) {
    text += String(chunk);
    if (text.endsWith("disk\n")) break;
  }
  assert.equal(text, "quorate\n\n6\n1\n0\n0\n0\n<4>slow disk\n");
});

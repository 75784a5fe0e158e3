import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, beforeEach, test } from "node:test";
import { start } from "../../../src/api/start.ts";
import { storageOf } from "../../../src/cli/files/storages.ts";
import { run } from "../../../src/cli/program.ts";
import type { Terminal } from "../../../src/cli/terminal.ts";
import type { FileInfo } from "../../../src/client/files/types.ts";
import { quorate } from "../../cli/command.ts";
import { freeUrl } from "../../support/ports.ts";
import { assertBytes, bytesOf, CLIENT, chunked, MIB } from "./context.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-files-cli-"));
const url = await freeUrl();
const q = await start({ ...CLIENT, dataDir: join(root, "data"), listenClientUrls: [url] });
const env = { QUORATE_ENDPOINTS: url, QUORATE_COMMAND_TIMEOUT: "2m", QUORATE_DIAL_TIMEOUT: "2m" };
const bytes = randomBytes(3 * MIB);

beforeEach(() => process.chdir(mkdtempSync(join(root, "cwd-"))));
after(async () => {
  await q.close();
  process.chdir(tmpdir());
  rmSync(root, { recursive: true });
});

/** Runs `quorate files` in this process, with `bytes` on standard input, and checks the exit code. */
async function cli(
  code: number,
  line: string,
  terminal: Partial<Terminal> = {},
): Promise<{ out: string; err: string }> {
  const written = { out: "", err: "" };
  const record = (stream: "out" | "err") => (text: string | Uint8Array) => {
    written[stream] += Buffer.from(text).toString();
  };
  const streams = { stdin: chunked(bytes), out: record("out"), err: record("err") };
  assert.equal(
    await run(["files", ...line.split(" ")], { env, isTTY: false, ...streams, ...terminal }),
    code,
    written.err,
  );
  return written;
}

async function json<T = FileInfo>(line: string): Promise<T> {
  return JSON.parse((await cli(0, `${line} -w json`)).out) as T;
}

test("put and get transfer binary contents through pipes, and the library reads the same file from its default storage", async () => {
  const words = ["pipes", "a", "--storage", join(root, "data/files")];
  assert.equal((await quorate(["files", "put", ...words], { env, input: bytes })).stderr, "");
  assertBytes(await bytesOf(q.files("pipes"), "a"), bytes);
  assertBytes(Buffer.from((await quorate(["files", "get", ...words], { env })).stdout, "latin1"), bytes);
});

test("put and get transfer local files, and show a progress bar only if stderr is a terminal", async () => {
  writeFileSync("in", bytes);
  writeFileSync("out", "old", { mode: 0o600 });
  for (const line of ["put local a in --storage s", "get local a out --storage s"]) {
    assert.match((await cli(0, line, { isErrTTY: true })).err, /█{20} 100 % {2}3\.0 MiB of 3\.0 MiB/);
    assert.equal((await cli(0, line)).err, "");
  }
  assertBytes(readFileSync("out"), bytes);
  assert.equal(statSync("out").mode & 0o777, 0o600);
});

test("a failed get leaves the destination file unchanged, and verify --repair restores a damaged copy", async () => {
  const both = "--storage s1 --storage s2";
  const { object } = await json(`put damage a ${both}`);
  truncateSync(join("s1", object), 2 * MIB);
  writeFileSync("out", "old");
  await cli(65, "get damage a out --storage s1");
  await cli(66, "get damage absent out --storage s1");
  assert.equal(readFileSync("out", "utf8"), "old");
  assert.deepEqual(readdirSync(".").sort(), ["out", "s1", "s2"]);
  assert.match((await cli(65, `verify damage ${both}`)).out, /^a\t.*s1\tdamaged\t/);
  assert.match((await cli(0, `verify damage --repair ${both}`)).out, /bad copies: 1, repaired: 1/);
  assert.deepEqual(await json(`verify damage ${both}`), { files: 1, bytes: bytes.length, problems: [] });
});

test("ls paginates with --limit and --after, and escapes control characters in file names", async () => {
  const first = await json("put names a\u001b[2J\n\t\u009b --storage s");
  const second = await json("put names b/ü --storage s");
  assert.deepEqual(await json("ls names --limit 1"), { files: [first] });
  assert.deepEqual(await json(`ls names --after ${first.path}`), { files: [second] });
  assert.match((await cli(0, "ls names b/")).out, /^b\/ü\t3145728\t[\d-]+T.*Z\t\d+\n$/);
  assert.equal((await cli(0, "ls names")).out.replace(/\P{Cc}/gu, ""), "\t\t\t\n".repeat(2));
  for (const format of ["table", "json"])
    assert.doesNotMatch((await cli(0, `ls names -w ${format}`)).out, /[^\P{Cc}\n]/u);
});

test("put and rm honour --if-revision, and gc honours the grace period and --dry-run", async () => {
  const { revision } = await json("put old a --if-revision 0 --storage s");
  await cli(73, "put old a --if-revision 0 --storage other");
  await cli(73, `rm old a --if-revision ${revision + 1}`);
  await cli(0, `rm old a --if-revision ${revision}`);
  await cli(66, "rm old a");
  assert.deepEqual(await json("gc old --storage s"), { deleted: 0, bytes: 0, kept: 1, dryRun: false });
  assert.match((await cli(0, "gc old --grace 0 --dry-run --storage s")).out, /^would delete: 1 \(3\.0 MiB\)/);
  assert.match((await cli(0, "gc old --grace 0 --storage s")).out, /^deleted: 1 /);
});

test("Ctrl-C ends an upload from an open pipe and stores nothing", { timeout: 240_000 }, async (t) => {
  const args = [join(import.meta.dirname, "../../../bin/quorate"), "files", "put", "cancel", "a", "--storage", "s"];
  const child = spawn(process.execPath, args, { env });
  t.after(() => child.kill("SIGKILL"));
  const exited = once(child, "exit");
  await new Promise((resolve) => child.stdin.write(bytes, resolve));
  child.kill("SIGINT");
  assert.deepEqual(await exited, [130, null]);
  assert.equal(await q.files("cancel").stat("a"), null);
});

test("commands exit with code 69 if the cluster is unreachable or the storage volume is not mounted", async () => {
  await cli(69, `ls offline --endpoints ${await freeUrl()} --dial-timeout 200ms --command-timeout 200ms`);
  await json("put offline a --storage s");
  for (const line of ["put offline a", "get offline a", "verify offline", "gc offline"]) {
    await cli(69, `${line} --storage glusterfs://${process.cwd()}/volume`);
  }
  assert.deepEqual(readdirSync("."), ["s"]);
});

test("invalid arguments exit with 2 and create nothing", async () => {
  const cases = {
    "put bad a": /--storage/,
    "put bad ../a --storage s": /\.\.\/a/,
    "put bad a absent --storage s": /absent: does not exist/,
    "put bad a . --storage s": /is a directory/,
    "get bad a folder/ --storage s": /no file name/,
    "put bad a --storage s3:/bucket": /write s3:\/\//,
  };
  for (const [line, message] of Object.entries(cases)) assert.match((await cli(2, line)).err, message);
  assert.deepEqual(readdirSync("."), []);
});

test("storage URLs are parsed, and errors hide their secrets", () => {
  assert.equal(storageOf("file:///a%20b").name, "/a b");
  assert.match(storageOf("webhdfs://127.0.0.1:1,127.0.0.1:2/x").name, /:1,127\.0\.0\.1:2\/x$/);
  assert.equal(storageOf(`s3://bucket/a/b?endpoint=${url}&region=eu-west-1`).name, `${url}/bucket/a/b`);
  for (const bad of ["s3://id:s3cret@bucket", "s3://bucket?key=s3cret", "ftp://a:s3cret@host", "glusterfs://host/v"]) {
    assert.throws(() => storageOf(bad), { code: "USAGE", message: /^(?!.*s3cret)--storage/ });
  }
});

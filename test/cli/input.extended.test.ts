/** Tests the CLI's input and output through real pipes, files and pseudo-terminals. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { connect } from "../../src/api/connect.ts";
import type { Quorate } from "../../src/api/quorate.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { missing } from "../support/programs.ts";
import { quorate } from "./command.ts";

const BIN = fileURLToPath(new URL("../../bin/quorate", import.meta.url));
const linuxOnly = { skip: process.platform !== "linux" && "needs /proc" };
const needsPty = { skip: missing({ name: "script", package: "bsdutils", probe: ["script", "--version"] }) };
const withBom = (text: string): Buffer => Buffer.from(`\ufeff${text}`);

let cluster: ClusterUnderTest;
let env: Record<string, string>;
let q: Quorate;
let cwd: string;

before(async () => {
  cwd = mkdtempSync(join(tmpdir(), "quorate-input-"));
  cluster = await ClusterUnderTest.start({ size: 1, target: "quorate", flags: ["--max-request-bytes=3000000"] });
  env = { QUORATE_ENDPOINTS: cluster.endpoints.join(), QUORATE_COMMAND_TIMEOUT: "1m", QUORATE_DIAL_TIMEOUT: "1m" };
  q = await connect(cluster.endpoints, { timeoutMs: 60_000 });
  q.tasks.define("echo", (input: unknown) => input).start();
});

after(async () => {
  await q.close();
  await cluster.stop();
  rmSync(cwd, { recursive: true });
});

/** Runs a command that must succeed, and returns its standard output with one character per byte. */
async function succeeds(line: string, input: string | Buffer = ""): Promise<string> {
  const { code, stdout, stderr } = await quorate(line.split(" "), { env, input });
  assert.equal(code, 0, stderr);
  return stdout;
}

/**
 * Runs a shell script with its standard input left open, and returns both output streams. `keys` are typed at a
 * password prompt.
 */
async function shell(script: string, { pty = false, keys = "" } = {}): Promise<string> {
  const line = `quorate() { "$NODE" "$BIN" "$@"; }; exec 2>&1; ${script}`;
  const options = { cwd, env: { ...process.env, ...env, NODE: process.execPath, BIN, SHELL: "/bin/sh" } };
  const child = pty ? spawn("script", ["-qc", line, "/dev/null"], options) : spawn("sh", ["-c", line], options);
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
    if (/Password of \w+: $/.test(output)) child.stdin.write(keys);
  });
  await once(child, "close");
  return output;
}

describe("task input", () => {
  test("is read from a redirected file, or from a pipe when the argument is -", async () => {
    assert.equal(await shell(`echo '{"a":1}' | quorate task submit echo - --wait`), '{"a":1}\n');
    assert.equal(await shell("echo 7 > in; quorate task submit echo --wait < in"), "7\n");
    assert.equal(await succeeds("task submit echo - --wait", withBom("[1]\r\n\r\n")), "[1]\n");
    await succeeds("schedule add s --every 1h --task echo --input -", "\ufeff[2]");
    assert.deepEqual((await q.schedules.list())[0]?.input, [2]);
  });

  test("is null for the null device, an empty file and a terminal", needsPty, async () => {
    const submit = "quorate task submit echo --wait";
    assert.equal(await shell(`: > empty; ${submit} < /dev/null; ${submit} < empty`), "null\nnull\n");
    assert.match(await shell(submit, { pty: true }), /null\r\n/);
  });

  test("is refused, and nothing is submitted, for a pipe, a socket, or a file that is partly read or not JSON", async () => {
    const submit = "quorate task submit refused";
    for (const [script, message] of [
      [`echo 7 | ${submit}`, /is a pipe.*pass - to read it, or pass null/],
      [submit, /is a socket.*pass - to read it, or pass null/],
      [
        "echo 7 | quorate task send refused 1 name",
        /is a pipe.*pass - to read it, or pass the value, or add < \/dev\/null/,
      ],
      [`seq 2 > ids; while read id; do ${submit}; done < ids`, /partly read/],
      [`printf '// note\\n7' > commented; ${submit} < commented`, /must be JSON/],
      [`true | ${submit} -`, /must be JSON/],
    ] as const)
      assert.match(await shell(`${script}; echo "code $?"`), new RegExp(`${message.source}.*\ncode 2\n$`, "s"));
    assert.equal(await q.kv.count({ prefix: "task/refused/" }), 0);
  });

  test("is stored or refused by schedule add without --input", async () => {
    const add = "quorate schedule add fed --every 1h --task echo > /dev/null";
    const stored = async () => (await q.schedules.list()).find(({ name }) => name === "fed")?.input;
    assert.match(
      await shell(`echo 7 | ${add}; echo $?`),
      /is a pipe.*--input - to read it, or pass --input null\n2\n$/,
    );
    assert.equal(await stored(), undefined);
    assert.equal(await shell(`echo '{"a":1}' > input.json; ${add} < input.json`), "");
    assert.deepEqual(await stored(), { a: 1 });
    assert.equal(await shell(`${add} --input null; ${add} < /dev/null`), "");
    assert.equal(await stored(), null);
    assert.match(await shell(`${add} && echo ok`), /is a socket, and is not read.*--input null\nok\n$/);
    await q.schedules.delete("fed");
  });

  test("is left to an enclosing loop when the argument is null", async () => {
    assert.equal(await shell("seq 2 | while read id; do quorate task submit echo null --wait; done"), "null\nnull\n");
  });
});

test("text input with a BOM or CRLF is decoded, and CR line endings and invalid UTF-8 are rejected", async () => {
  await succeeds("queue send mail --lines", withBom("a\r\nb\r\n\r\n"));
  assert.match(await shell("printf 'a\\rb\\r' | quorate queue send mail --lines"), /CR line endings/);
  assert.equal((await q.queue("mail").length()).ready, 2);
  assert.deepEqual((await succeeds("queue receive mail --max 2")).split("\n").sort(), ["", "a", "b"]);
  const { stderr } = await quorate(["txn"], { env, input: Buffer.from('\nput city "Köln"\n', "latin1") });
  assert.match(stderr, /not valid UTF-8; save it as UTF-8/);
  assert.equal(await q.kv.get("city"), null);
});

test("--lines sends nothing if a line is not UTF-8", async () => {
  assert.match(await shell("printf 'a\\nK\\366ln\\n' | quorate queue send latin --lines"), /save it as UTF-8/);
  assert.equal((await q.queue("latin").length()).ready, 0);
});

test("--lines sends every line of an input that takes several batches", async () => {
  await succeeds("queue send many --lines", "x\n".repeat(2_001));
  assert.equal((await q.queue("many").length()).ready, 2_001);
});

test("a binary value is preserved byte for byte, even above the default size limit if the server allows it", async () => {
  const value = "\xff\xfe\x1b\0\r\n\r\n".repeat(300_000);
  await succeeds("put binary", Buffer.from(value, "latin1"));
  assert.ok((await succeeds("get binary --print-value-only")) === `${value}\n`);
});

test("a command refuses endless standard input with a size limit error", async () => {
  assert.match(await shell("yes | quorate put k"), /too large: more than.*1\.5 MiB.*--max-request-bytes/);
  assert.match(await shell("yes | quorate txn"), /too large/);
  for (const line of ["queue send q", "queue send q --lines", "task submit echo -", "user add ann"])
    assert.match(await shell(`yes | quorate ${line}`), /over the limit of/, line);
});

test("an argument that is not UTF-8 is rejected", linuxOnly, async () => {
  assert.match(await shell(`quorate put latin "$(printf 'K\\366ln')"`), /argument 3 is not valid UTF-8/);
  assert.equal(await q.kv.get("latin"), null);
});

test("an ignored option or a repeated header name causes a warning, but distinct --header options do not", async () => {
  assert.match(
    await shell("quorate task submit echo 1 --id a --id b --timeout 1s"),
    /--id is repeated.*\n.*--timeout has no effect without --wait\nb\n/,
  );
  assert.match(await shell("quorate queue send q v --header a=1 --header a=2"), /--header is repeated/);
  assert.doesNotMatch(await shell("quorate queue send q v --header a=1 --header b=2"), /warning/);
});

test("control characters in names, results and errors are escaped even in a pipe", async () => {
  await succeeds("user add e\x1b[2J\nroot --no-password");
  assert.equal(await succeeds("user list"), "e\\u001b[2J\\nroot\n");
  assert.equal(await succeeds("task submit echo - --wait", '"\x9b2J"'), '"\\u009b2J"\n');
  const fail = (): never => {
    throw new Error("\x1b[2J");
  };
  q.tasks.define("fail", fail, { attempts: 1 }).start();
  assert.match(await shell("quorate task submit fail null --wait"), /\\u001b\[2J/);
});

test("control characters in values are escaped on a terminal, even with NO_COLOR", needsPty, async () => {
  await succeeds("put k", Buffer.concat([Buffer.from("Köln\x1b[2J\rx"), Buffer.of(0x9b)]));
  assert.equal(await shell("export NO_COLOR=1; quorate get k", { pty: true }), "k\r\nKöln\\u001b[2J\\rx\\x9b\r\n");
});

test("passwords from standard input and from the prompt work, and the prompt does not echo", needsPty, async () => {
  const typed = await shell("quorate user add root", { pty: true, keys: "wrong\x15secrö\x7fet\r" });
  assert.equal(typed, "Password of root: \r\nUser root created\r\n");
  const interrupted = await shell("quorate user passwd root; echo $?; stty -a", { pty: true, keys: "x\x03" });
  assert.match(interrupted, /\n130\r\n.*\secho\s/s);
  await succeeds("user add ann", withBom("horse\r\n\r\n"));
  await succeeds("role add root");
  await succeeds("user grant-role root root");
  await succeeds("auth enable");
  await succeeds("user get ann --user ann:horse");
  await succeeds("user add bot --no-password --user root --password secret");
  await succeeds("auth disable --user root:secret");
});

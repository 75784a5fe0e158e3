// Tests bin/quorate in minimal copies of both layouts: a checkout (with src/) and a package (with dist/).
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const temporaryFolders = [];
after(() => {
  for (const folder of temporaryFolders) rmSync(folder, { recursive: true });
});

/** Creates a temporary folder with bin/ and the given files. */
function createLayout(files) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-command-"));
  temporaryFolders.push(folder);
  cpSync(join(root, "bin"), join(folder, "bin"), { recursive: true });
  for (const [path, text] of Object.entries({ "package.json": '{"type":"module"}', ...files })) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

/** Runs bin/quorate in `folder`. `nodeVersion` overrides the version that Node reports. */
function quorate(folder, args, nodeVersion) {
  const preload = join(folder, "version.cjs");
  writeFileSync(
    preload,
    nodeVersion === undefined ? "" : `Object.defineProperty(process.versions, "node", { value: "${nodeVersion}" });`,
  );
  const command = ["--require", preload, join(folder, "bin", "quorate"), ...args];
  const { status, stdout, stderr } = spawnSync(process.execPath, command, { encoding: "utf8" });
  return { status, stdout, stderr };
}

const main = "const args: readonly string[] = process.argv.slice(2); console.log(args.join()); process.exitCode = 5;";
const compiled = main.replace(": readonly string[]", "");

test("in a checkout, bin/quorate runs the sources, passes them its arguments and exits with their exit code", () => {
  const result = quorate(createLayout({ "src/cli/main.ts": main }), ["put", "a b"]);
  assert.deepEqual(result, { status: 5, stdout: "put,a b\n", stderr: "" });
});

test("in an installed package, bin/quorate runs the compiled files", () => {
  const result = quorate(createLayout({ "dist/cli/main.js": compiled }), ["get", "k"], "26.0.0");
  assert.deepEqual(result, { status: 5, stdout: "get,k\n", stderr: "" });
});

test("a package on an unsupported Node prints one error line and exits with code 2", () => {
  for (const version of ["25.9.0", "22.12.0", "20.19.0", "12.0.0"]) {
    const { status, stdout, stderr } = quorate(createLayout({ "dist/cli/main.js": compiled }), [], version);
    assert.deepEqual({ status, stdout }, { status: 2, stdout: "" });
    assert.equal(stderr, `quorate: Node ${version} is too old: install Node 26 or newer\n`);
  }
});

test("a checkout on an unsupported Node prints the same error", () => {
  const { status, stderr } = quorate(createLayout({ "src/cli/main.ts": main }), [], "25.9.0");
  assert.deepEqual([status, stderr], [2, "quorate: Node 25.9.0 is too old: install Node 26 or newer\n"]);
});

test("a package without its compiled files tells the user to reinstall it", () => {
  const { status, stderr } = quorate(createLayout({}), []);
  assert.equal(status, 2);
  assert.match(stderr, /^quorate: the package is incomplete, .*main\.js is missing: reinstall it\n$/);
});

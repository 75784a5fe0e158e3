import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";

const root = dirname(import.meta.dirname);
const SETUP = `
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(9));
  setTimeout(() => {}, 60_000);
  console.log(JSON.stringify([process.ppid, process.argv.at(-1)]));`;

for (const [name, signal] of [
  ["start", "SIGINT"],
  ["start", "SIGTERM"],
  ["test", "SIGTERM"],
  ["docs", "SIGTERM"],
  ["example", "SIGINT"],
]) {
  test(`npm run ${name} passes on its arguments and ${signal}, and waits for the script`, async (t) => {
    if (process.platform === "win32") return t.skip("needs signals");
    const cwd = mkdtempSync(join(tmpdir(), "quorate-npm-"));
    t.after(() => rmSync(cwd, { recursive: true }));
    for (const file of ["package.json", ".npmrc"]) cpSync(join(root, file), join(cwd, file));
    mkdirSync(join(cwd, "scripts"));
    writeFileSync(join(cwd, "scripts", "setup.mjs"), SETUP);
    const npm = spawn("npm", ["run", "--silent", name, "--", "a & b"], { cwd, stdio: ["ignore", "pipe", "inherit"] });
    const [line] = await once(npm.stdout, "data");
    npm.kill(signal);
    assert.deepEqual(JSON.parse(line), [npm.pid, "a & b"]);
    assert.deepEqual(await once(npm, "exit"), [9, null]);
  });
}

test("core.autocrlf changes no file of a checkout", (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-crlf-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const git = (args, options) =>
    execFileSync("git", args, { cwd: root, encoding: "utf8", ...options })
      .trim()
      .split("\n");
  git(["-c", "core.autocrlf=true", "checkout-index", "--all", `--prefix=${cwd}/`]);
  const files = git(["ls-files", "--stage"]).map((line) => ({ hash: line.split(" ")[1], path: line.split("\t")[1] }));
  const input = files.map(({ path }) => join(cwd, path)).join("\n");
  const hashes = git(["hash-object", "--no-filters", "--stdin-paths"], { input });
  assert.deepEqual(
    files.filter(({ hash }, at) => hash !== hashes[at]),
    [],
  );
});

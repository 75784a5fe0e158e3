// Packs a small project that has this package's hooks and `files`. The package check tests the real manual.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { deadLinks, filesIn } from "./check-manual.mjs";
import { withPlainPaths } from "./manual.mjs";
import { packedBy } from "./packed-files.mjs";
import { manifest, requireTool, root } from "./project.mjs";

const TARBALL = "quorate-1.2.3.tgz";
const FILES = {
  "README.md": "# Quorate\n\nSee [the guide](docs/guide/a.md#use) and [the design](docs/internals/b.md). More.\n",
  "docs/guide/a.md": "# The `a` guide\n\n## Use\n\n![Parts](../images/c.svg)\n\n## Limits\n",
  "docs/images/c.svg": "<svg/>",
  "docs/internals/b.md": "# Design\n",
  "docs/api/index.html": "",
  // The real one installs the dependencies first.
  "scripts/setup.mjs": "await import(new URL(`../${process.argv[3]}`, import.meta.url));",
  "scripts/build.mjs": "",
};
const COPIED = [
  "prepare",
  ...["finish", "manual", "packed-files", "project", "refuse-publish"].map((name) => `package/${name}`),
];

function project(t) {
  const outside = mkdtempSync(join(tmpdir(), "quorate-manual-"));
  t.after(() => rmSync(outside, { recursive: true }));
  const checkout = join(outside, "a checkout");
  const write = (path, text) => {
    mkdirSync(dirname(join(checkout, path)), { recursive: true });
    writeFileSync(join(checkout, path), text);
  };
  const env = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name))),
    PATH: dirname(process.execPath) + delimiter + process.env.PATH,
    npm_config_cache: join(outside, "cache"),
    npm_config_offline: "true",
    npm_config_update_notifier: "false",
  };
  const spawn = (cwd, command, ...args) => spawnSync(command, args, { cwd, env, encoding: "utf8" });
  const run = (...args) => {
    const { status, stdout, stderr } = spawn(...args);
    assert.equal(status, 0, stdout + stderr);
    return stdout;
  };
  const identity = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"];
  const git = (...args) => run(checkout, "git", ...identity.flatMap((it) => ["-c", it]), ...args);

  const { name, description, files, scripts } = manifest;
  write("package.json", JSON.stringify({ name, version: "1.2.3", description, files, scripts, exports: {} }));
  for (const [path, text] of Object.entries(FILES)) write(path, text);
  for (const name of COPIED) cpSync(join(root, `scripts/${name}.mjs`), join(checkout, `scripts/${name}.mjs`));
  symlinkSync(join(root, "tools"), join(checkout, "tools"));
  git("init");
  git("add", ".");
  git("commit", "-m", "first");
  return { outside, checkout, write, spawn, run, git };
}

function assertRewritten(directory) {
  requireTool("tar").extractSync({ file: join(directory, TARBALL), cwd: directory });
  const unpacked = join(directory, "package");
  const read = (path) => readFileSync(join(unpacked, path), "utf8");
  assert.deepEqual(filesIn(unpacked), [
    "README.md",
    "docs/guide/a.md",
    "docs/images/c.svg",
    "llms.txt",
    "package.json",
  ]);
  assert.deepEqual(deadLinks(unpacked), []);
  assert.deepEqual(read("llms.txt").match(/^- .*/gm), [
    "- [Quorate](README.md): See the guide and the design (`docs/internals/b.md`).",
    "- [The `a` guide](docs/guide/a.md): Use; Limits",
  ]);
  // npm warns about each of these when it installs the tarball.
  const scripts = Object.keys(JSON.parse(read("package.json")).scripts);
  assert.deepEqual(
    scripts.filter((name) => /^(prepare|(pre|post)?install)$/.test(name)),
    [],
  );
  return read;
}

test("npm pack rewrites the tarball, with uncommitted edits, and leaves the checkout as it was", (t) => {
  const { outside, checkout, write, run, git } = project(t);
  write("README.md", `${FILES["README.md"]}\nAn edit.\n`);
  const before = git("diff") + git("status", "--porcelain");
  run(checkout, "npm", "pack", "--dry-run");
  // The destination is relative to the directory of the command, not to that of the package.
  run(join(checkout, "docs"), "npm", "pack", "..", "--pack-destination", "../..");
  assert.match(assertRewritten(outside)("README.md"), /An edit/);
  assert.equal(git("diff") + git("status", "--porcelain"), before);
});

test("npm pack rewrites the manual of a git URL", (t) => {
  const { outside, checkout, run, git } = project(t);
  const url = join(outside, "repository");
  git("clone", "--bare", checkout, url);
  run(outside, "npm", "pack", "--allow-git=all", `git+${pathToFileURL(url).href}`);
  assertRewritten(outside);
});

test("an installation from a directory does not rewrite that directory", (t) => {
  const { outside, checkout, run, git } = project(t);
  writeFileSync(join(outside, "package.json"), "{}");
  run(outside, "npm", "install", "--no-audit", "--install-links", checkout);
  assert.equal(git("status", "--porcelain"), "");
});

test("a failed pack leaves no tarball, and changes no page", (t) => {
  const { checkout, write, spawn, git } = project(t);
  write("docs/untitled.md", "Text.\n");
  const { status, stderr } = spawn(checkout, "npm", "pack");
  assert.notEqual(status, 0);
  assert.match(stderr, /docs\/untitled\.md has no title/);
  assert.equal(git("status", "--porcelain"), "?? docs/untitled.md\n");
});

test("npm publish refuses the checkout, and names the tarball to publish", (t) => {
  const { checkout, spawn } = project(t);
  const { status, stderr } = spawn(checkout, "npm", "publish", "--dry-run");
  assert.notEqual(status, 0);
  assert.ok(stderr.includes(`npm publish ./${TARBALL}`), stderr);
  assert.ok(!existsSync(join(checkout, TARBALL)));
});

test("the check of links reports a missing file, anchor and image", (t) => {
  const { checkout, write } = project(t);
  write("docs/d.md", '# D\n\n[a](guide/a.md#use) [b](guide/a.md#no) [c][ref] <img src="no.png">\n\n[ref]: no.md\n');
  rmSync(join(checkout, "tools"));
  assert.deepEqual(deadLinks(checkout), ["docs/d.md: guide/a.md#no", "docs/d.md: no.md", "docs/d.md: no.png"]);
});

test("only links to files outside the package become paths", () => {
  const rewrite = (text) => withPlainPaths(text, "docs/a.md", packedBy(["docs", "!docs/internals", "examples/kept/"]));
  for (const [text, expected] of [
    ["😀 [the **design**](internals/b.md#c).", "😀 the **design** (`docs/internals/b.md#c`)."],
    ["[`examples/a.ts`](../examples/a.ts) [examples/](../examples/)", "`examples/a.ts` `examples`"],
    ['| [a](<../a b.ts> "title") | [b](../b%20c.ts) |', "| a (`a b.ts`) | b (`b c.ts`) |"],
    ["> - [two\n>   lines](../a.ts)", "> - two\n>   lines (`a.ts`)"],
    ["[![a](../a.png)](b.md) [![b](b.png)](../a.ts)", "[a (`a.png`)](b.md) ![b](b.png) (`a.ts`)"],
  ])
    assert.equal(rewrite(text), expected);
  for (const text of [
    "[a](b.md#c) [d](#e) [f](https://example.com/g) [h](../README.md) [i](../examples/kept/) [j](../examples/kept/k.sh)",
    "`[a](../a.ts)` \\[a](../a.ts) <!-- [a](../a.ts) -->",
    "````md\n```\n[a](../a.ts)\n````\n\n    calls[0](../a.ts)\n",
  ])
    assert.equal(rewrite(text), text);
});

test("the container image's build context has everything that is packed", () => {
  const included = readFileSync(join(root, ".dockerignore"), "utf8").split("\n");
  const sources = [...manifest.files, "README.md"].filter((entry) => !/^!|^(dist|llms\.txt)$/.test(entry));
  assert.deepEqual(
    sources.filter((entry) => !included.includes(`!${entry.replace(/\/$/, "")}`)),
    [],
  );
});

/** Installs the last commit from a git URL, which npm 12 allows only with `--allow-git`. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { Application } from "../../../scripts/package/application.mjs";
import { manifest, root } from "../../../scripts/package/project.mjs";

test("installing from a git URL provides the library and the CLI", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-from-git-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const app = new Application(directory);
  const commit = app.run("git", ["rev-parse", "HEAD"], { cwd: root });
  app.install(["--allow-git=all", `git+${pathToFileURL(root).href}#${commit}`]);
  assert.equal(app.run(process.execPath, ["main.mjs"]), "done");
  assert.equal(app.run(process.execPath, ["node_modules/.bin/quorate", "--version"]), manifest.version);
});

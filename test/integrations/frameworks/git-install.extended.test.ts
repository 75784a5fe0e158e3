/** Installs the last commit as the tutorial describes: from a git URL, with npm on a Node version too old to run it. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { Application } from "../../../scripts/package/application.mjs";
import { manifest, root } from "../../../scripts/package/project.mjs";
import { installed, missingFor } from "./application.ts";

/** The package check installs it beside the package. */
const NODE_20 = join(installed, "..", "node-ancient", "bin", "node");
const skip = missingFor({ name: "Node 20", advice: "run npm run package:check", probe: [NODE_20, "--version"] });

test("installing from a git URL with npm on Node 20 provides the library and the CLI", { skip }, (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-from-git-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const app = new Application(directory);
  const commit = app.run("git", ["rev-parse", "HEAD"], { cwd: root });
  app.install([`git+${pathToFileURL(root).href}#${commit}`], NODE_20);
  assert.equal(app.run(process.execPath, ["main.mjs"]), "done");
  assert.equal(app.run(process.execPath, ["node_modules/.bin/quorate", "--version"]), manifest.version);
});

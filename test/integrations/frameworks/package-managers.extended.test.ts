/** Runs the README's installation lines on the last commit, with each package manager. */
import assert from "node:assert/strict";
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Application } from "../../../scripts/package/application.mjs";
import { manifest, root } from "../../../scripts/package/project.mjs";
import { read } from "../../manual/page.ts";
import { fromNpm } from "../../support/install.ts";
import { missing } from "../../support/programs.ts";
import { BUN_PACKAGE, RUNTIMES } from "./packages.ts";

const PNPM = `@pnpm/exe.${process.platform}-${process.arch}`;
const MANAGERS = fromNpm("pnpm and Yarn", [`${PNPM}@12.31.0`, "yarn@1.22.22", "@yarnpkg/cli-dist@4.19.0"]);
const programIn = ({ directory }, path) => join(directory, "node_modules", path);
const COMMANDS = {
  npm: ["npm"],
  pnpm: [programIn(MANAGERS, `${PNPM}/pnpm`)],
  "Yarn 1": [process.execPath, programIn(MANAGERS, "yarn/bin/yarn.js")],
  "Yarn 4": [process.execPath, programIn(MANAGERS, "@yarnpkg/cli-dist/bin/yarn.js")],
  Bun: [programIn(RUNTIMES, `${BUN_PACKAGE}/bin/bun`)],
};

function newApplication(t) {
  const directory = mkdtempSync(join(tmpdir(), "quorate-install-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  return new Application(directory);
}

test("the README's installation provides the library and the CLI", {
  skip: missing(MANAGERS) || missing(RUNTIMES),
}, async (t) => {
  const [, tarball] = /^npm pack \/path\/to\/quorate\nnpm add (\S+)/m.exec(read("README.md"));
  const packer = newApplication(t);
  packer.run("git", ["clone", "--quiet", root, "clone"]);
  packer.run("npm", ["pack", "--prefer-offline", packer.path("clone")]);
  const registry = packer.run("npm", ["config", "get", "registry"]);
  for (const [name, [program, ...command]] of Object.entries(COMMANDS)) {
    await t.test(name, (t) => {
      const app = newApplication(t);
      copyFileSync(packer.path(tarball), app.path(tarball));
      app.write(
        "package.json",
        JSON.stringify({ name: "application", scripts: { main: "node main.mjs", cli: "quorate --version" } }),
      );
      app.write(".npmrc", `registry=${registry}\nupdate-notifier=false\naudit=false\n`);
      app.write(".yarnrc", `registry "${registry}"\ndisable-self-update-check true\ncache-folder .cache\n`);
      app.write(".yarnrc.yml", `npmRegistryServer: "${registry}"\nenableTelemetry: false\nenableGlobalCache: false\n`);
      app.run(program, [...command, "add", tarball]);
      const linesOf = (script) => app.run(program, [...command, "run", script]).split("\n");
      assert.ok(linesOf("main").includes("done"));
      assert.ok(linesOf("cli").includes(manifest.version));
    });
  }
});

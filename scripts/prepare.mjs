// npm's `prepare` hook: builds dist/ when another project installs this one from git or from a directory.
//
// npm also runs the hook for commands in the checkout itself. Those need no build (`npm pack` builds in `prepack`), and
// skipping them keeps the `npm ci` in setup.mjs from recursing.
import { execSync } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const project = process.env.npm_config_local_prefix ?? "";
if (!existsSync(project) || realpathSync(project) !== root) {
  const run = (command) => execSync(command, { cwd: root, stdio: "inherit" });
  run("npm run build");
  // For a git URL, npm packs a temporary clone in its cache, and does not run `postpack`. Any other directory can hold a
  // contributor's edits, so it must not be rewritten.
  if (/[\\/]_cacache[\\/]tmp[\\/]git-clone[^\\/]*$/.test(root)) run("npm run postpack -- --in-place");
}

// The entry point of the npm scripts. It installs the locked dependencies if necessary, and then runs the script.
//
//   node scripts/setup.mjs [--with-tools | --with-site] [script [arguments]]
//
// --with-tools also installs tools/, which only the build and the static checks need.
// --with-site installs tools/ and tools/site/, which only the documentation site needs.
//
// Long-running scripts in package.json start with `exec`, because npm passes a signal only to its shell.
import { spawnSync } from "node:child_process";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { runInForeground } from "./foreground.mjs";
import { installationProblem } from "./installed.mjs";

if (Number.parseInt(process.versions.node, 10) < 26)
  fail(`Node ${process.versions.node} is too old: install Node 26 or newer`);

const root = dirname(dirname(fileURLToPath(import.meta.url)));

const args = process.argv.slice(2);
const withSite = args[0] === "--with-site";
const withTools = withSite || args[0] === "--with-tools";
if (withTools) args.shift();

install(root, "packages");
if (withTools) install(join(root, "tools"), "build and checking tools");
if (withSite) install(join(root, "tools", "site"), "site generator");

const [script, ...rest] = args;
if (script !== undefined) {
  const target = resolve(root, script);
  // On a terminal, this process gets Ctrl-C twice: from the terminal and from npm. A child process gets it only once.
  if (process.stdin.isTTY) {
    runInForeground(process.execPath, [target, ...rest]);
  } else {
    process.argv.splice(1, process.argv.length - 1, target, ...rest);
    await import(pathToFileURL(target).href);
  }
}

/** Runs `npm ci` in `folder` unless its installation is up to date. Exits the process on failure. */
function install(folder, description) {
  const problem = installationProblem(folder);
  if (problem === undefined) return;
  const isWindows = process.platform === "win32";
  process.stderr.write(`quorate: installing the pinned ${description} in ${folder} (${problem})\n`);
  // Override the flags that a parent npm passes through the environment: `npm pack --dry-run`, `--omit`, `-g`.
  const overrides = ["--include=dev", "--include=optional", "--dry-run=false", "--global=false"];
  const npmArgs = ["ci", ...overrides, "--loglevel=error", "--no-audit", "--no-fund"];
  // On Windows, npm is a batch file, which needs a shell. Node warns if a shell is given separate arguments.
  const npm = spawnSync(isWindows ? `npm ${npmArgs.join(" ")}` : "npm", isWindows ? [] : npmArgs, {
    cwd: folder,
    shell: isWindows,
    // Keep npm's output out of the script's stdout.
    stdio: ["ignore", 2, 2],
  });
  if (npm.error !== undefined) fail(`cannot run npm: ${npm.error.message}`);
  if (npm.signal !== null) process.kill(process.pid, npm.signal);
  if (npm.status !== 0) fail(`npm ci failed in ${folder} (exit code ${npm.status}): see its output above`);
  const remaining = installationProblem(folder);
  if (remaining !== undefined) fail(`npm ci succeeded in ${folder}, but ${remaining}`);
}

function fail(line) {
  process.stderr.write(`quorate: ${line}\n`);
  process.exit(1);
}

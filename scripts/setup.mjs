// The entry point of the npm scripts. It runs on Node 18 or newer, installs the locked dependencies if necessary, and
// then runs the script on the project's pinned Node.
//
//   node scripts/setup.mjs [--with-tools | --with-site] [script [arguments]]
//
// --with-tools also installs tools/, which only the build and the static checks need.
// --with-site installs tools/ and tools/site/, which only the documentation site needs.
//
// Long-running scripts in package.json start with `set _=; exec env _=\& node`. npm passes a signal only to its shell, so
// a Unix shell must replace itself with Node, but cmd.exe has no `exec`. Each shell sets an unused variable:
//
//   sh        `;` separates, and `\&` is text:    set _=                  then   exec env '_=&' node ...
//   cmd.exe   `&` separates, and `;` is text:     set _=; exec env _=\    then   node ...
import { spawnSync } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { delimiter, dirname, join, resolve, sep } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { runInForeground } from "./foreground.mjs";
import { installationProblem, projectNode } from "./installed.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));

const args = process.argv.slice(2);
const withSite = args[0] === "--with-site";
const withTools = withSite || args[0] === "--with-tools";
if (withTools) args.shift();

install(root, "packages and Node");
if (withTools) install(join(root, "tools"), "build and checking tools");
if (withSite) install(join(root, "tools", "site"), "site generator");

const [script, ...rest] = args;
if (script !== undefined) {
  const node = projectNode(root);
  const target = resolve(root, script);
  // On a terminal, this process gets Ctrl-C twice: from the terminal and from npm. A child process gets it only once.
  // The script therefore runs in this process only if there is no terminal and this is already the pinned Node.
  if (isProjectNode() && !process.stdin.isTTY) {
    process.argv.splice(1, process.argv.length - 1, target, ...rest);
    await import(pathToFileURL(target).href);
  } else {
    runInForeground(node, [target, ...rest]);
  }
}

/** Runs `npm ci` in `folder` unless its installation is up to date. Exits the process on failure. */
function install(folder, description) {
  const problem = problemIn(folder);
  if (problem === undefined) return;
  const isWindows = process.platform === "win32";
  if (isWindows && folder === root && isProjectNode())
    fail(`${problem}, and Windows cannot replace the Node that runs this script: run npm ci, and try again`);
  process.stderr.write(`quorate: installing the pinned ${description} in ${folder} (${problem})\n`);
  // Override the flags that a parent npm passes through the environment: `npm pack --dry-run`, `--omit`, `-g`.
  const overrides = ["--include=dev", "--include=optional", "--dry-run=false", "--global=false"];
  // Install the tools with the pinned Node, because npm skips their native binaries if its Node is too old for them.
  const PATH = folder === root ? pathWithoutProject() : dirname(projectNode(root)) + delimiter + process.env.PATH;
  const npmArgs = ["ci", ...overrides, "--loglevel=error", "--no-audit", "--no-fund"];
  // On Windows, npm is a batch file, which needs a shell. Node warns if a shell is given separate arguments.
  const npm = spawnSync(isWindows ? `npm ${npmArgs.join(" ")}` : "npm", isWindows ? [] : npmArgs, {
    cwd: folder,
    env: { ...process.env, PATH },
    shell: isWindows,
    // Keep npm's output out of the script's stdout.
    stdio: ["ignore", 2, 2],
  });
  if (npm.error !== undefined) fail(`cannot run npm: ${npm.error.message}`);
  if (npm.signal !== null) process.kill(process.pid, npm.signal);
  if (npm.status !== 0) fail(`npm ci failed in ${folder} (exit code ${npm.status}): see its output above`);
  const remaining = problemIn(folder);
  if (remaining !== undefined) fail(`npm ci succeeded in ${folder}, but ${remaining}`);
}

function isProjectNode() {
  return existsSync(projectNode(root)) && realpathSync(process.execPath) === realpathSync(projectNode(root));
}

function problemIn(folder) {
  const problem = installationProblem(folder);
  if (problem !== undefined || folder !== root || existsSync(projectNode(root))) return problem;
  return "the project's own Node is missing: were install scripts switched off?";
}

/** Returns PATH without the project's binaries, so that npm does not run on the Node that it is about to replace. */
function pathWithoutProject() {
  const projectBin = join("node_modules", ".bin");
  return (process.env.PATH ?? "")
    .split(delimiter)
    .filter((part) => !(part.endsWith(sep + projectBin) && resolve(part).startsWith(root)))
    .join(delimiter);
}

function fail(line) {
  process.stderr.write(`quorate: ${line}\n`);
  process.exit(1);
}

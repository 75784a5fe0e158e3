// The steps of CI that are not test files: static checks, the documentation site, and the package.
import { spawn } from "node:child_process";
import { once } from "node:events";

/** Maps the name of each section to its shell command. */
const CHECKS = {
  "lock files": `! grep -l '"resolved"' package-lock.json tools/package-lock.json tools/site/package-lock.json ||
    { echo "that lock file contains registry URLs: regenerate it with this project's .npmrc"; exit 1; }`,
  format: "npm run -s format:check -- --colors=off",
  lint: "npm run -s lint",
  types: "npm run -s types",
  layers: "npm run -s check:layers && node --test --test-reporter=dot tools/*.test.mjs",
  documentation: "npm run -s docs && node --test --test-reporter=dot tools/site/*.test.mjs",
};
/** The gate leaves these checks to test/frameworks/node-versions.test.ts. */
export const FEATURES_ON_OTHER_NODES = `^Node (?!${process.versions.node})[0-9.]+: (?!the library works|the CLI)`;
const packageCheck = (flags) =>
  `npm run -s build && node ${flags} scripts/package-check.mjs --keep "$QUORATE_TEST_APPLICATION"`;
const COMMANDS = {
  ...CHECKS,
  package: packageCheck(`--test-skip-pattern='${FEATURES_ON_OTHER_NODES}'`),
  installation: packageCheck("--test-name-pattern='^the tarball'"),
};

/**
 * With `checks`, runs the checks one after another, beside those of the package, and skips those that the log shows as
 * passed. Resolves when the static checks have ended, so that tests can start.
 * @param {import("../tests/test-run.mjs").TestRun} run
 * @param {import("../tests/results.mjs").ResultLog} log
 * @param {{ root: string, application: string, checks: boolean, deadline?: AbortSignal }} options
 * @returns {Promise<{ install: () => Promise<boolean>, ended: Promise<unknown> | undefined }>} `install` installs the
 *   package in `application` once, and returns whether that succeeded
 */
export async function runSections(run, log, { root, application, checks, deadline = run.signal }) {
  const signal = AbortSignal.any([run.signal, deadline]);
  const isDue = (name) => checks && !log.hasPassed(`section: ${name}`) && !signal.aborted;
  const options = { cwd: root, env: { QUORATE_TEST_APPLICATION: application }, signal };
  const runSection = (name) => run.measure(`section: ${name}`, () => shell(run, COMMANDS[name], options));
  let installed = isDue("package") ? runSection("package") : undefined;
  for (const name of Object.keys(CHECKS)) if (isDue(name)) await runSection(name);
  return { install: () => (installed ??= runSection("installation")), ended: installed };
}

async function shell(run, command, { cwd, env, signal }) {
  // A process group of its own, so that a signal also ends the programs that the shell has started.
  const child = spawn("sh", ["-c", `exec 2>&1; ${command}`], {
    cwd,
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "inherit"],
    detached: true,
  });
  const stop = () => process.kill(-Number(child.pid));
  signal.addEventListener("abort", stop);
  const [output, [code, killedBy]] = await Promise.all([
    child.stdout.setEncoding("utf8").toArray(),
    once(child, "close"),
  ]);
  signal.removeEventListener("abort", stop);
  if (signal.aborted) return undefined;
  return () => {
    run.print(output.join(""));
    return [{ reasons: code === 0 ? [] : [`${command.split("\n")[0]}: exited with ${code ?? killedBy}`] }];
  };
}

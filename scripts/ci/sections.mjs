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
const PACKAGE = 'npm run -s build && node scripts/package-check.mjs --keep "$QUORATE_TEST_APPLICATION"';

/**
 * Runs the checks one after another, beside the package's section. A section that the log shows as passed is skipped,
 * unless tests need the installation that it makes. Resolves when the checks have ended, so that tests can start.
 * @param {import("../tests/test-run.mjs").TestRun} run
 * @param {import("../tests/results.mjs").ResultLog} log
 * @param {{ root: string, application: string, checks: boolean, installation: boolean }} options
 * @returns {Promise<{ isInstalled: Promise<boolean> | false }>} whether the package was installed in `application`
 */
export async function runSections(run, log, { root, application, checks, installation }) {
  const isDue = (name) => checks && !log.hasPassed(`section: ${name}`) && !run.signal.aborted;
  const runSection = (name, command) =>
    run.measure(`section: ${name}`, () => shell(run, command, root, { QUORATE_TEST_APPLICATION: application }));
  const isInstalled = (installation || isDue("package")) && runSection("package", PACKAGE);
  for (const [name, command] of Object.entries(CHECKS)) if (isDue(name)) await runSection(name, command);
  return { isInstalled };
}

async function shell(run, command, cwd, env) {
  // A process group of its own, so that a signal also ends the programs that the shell has started.
  const child = spawn("sh", ["-c", `exec 2>&1; ${command}`], {
    cwd,
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "inherit"],
    detached: true,
  });
  const stop = () => process.kill(-Number(child.pid));
  run.signal.addEventListener("abort", stop);
  const [output, [code, signal]] = await Promise.all([
    child.stdout.setEncoding("utf8").toArray(),
    once(child, "close"),
  ]);
  run.signal.removeEventListener("abort", stop);
  return () => {
    run.print(output.join(""));
    return { passed: code === 0, reasons: [`${command.split("\n")[0]}: exited with ${code ?? signal}`] };
  };
}

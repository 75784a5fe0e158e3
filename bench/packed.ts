/** Installs Quorate from its npm tarball, so that benchmarks measure what users run. */
import { execFile } from "node:child_process";
import { cpSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { promisify } from "node:util";

const run = promisify(execFile);
const bench = import.meta.dirname;

/**
 * Installs the package and the libraries that it is compared with into `project`.
 * @param project an empty directory
 * @param tarball the package to install; by default, this checkout is packed
 * @param extras more packages to install, as `name@version`
 * @returns the package's directory
 */
export async function installPacked(
  project: string,
  tarball?: string,
  extras: readonly string[] = [],
): Promise<string> {
  const file = tarball === undefined ? await pack(project) : resolve(tarball);
  // The lock file of bench/ pins the libraries that Quorate is compared with, and their dependencies.
  for (const name of ["package.json", "package-lock.json"]) cpSync(join(bench, name), join(project, name));
  await run("npm", ["install", "--prefer-offline", "--no-audit", "--ignore-scripts", file, ...extras], {
    cwd: project,
  });
  return join(project, "node_modules", "quorate");
}

async function pack(project: string): Promise<string> {
  const { stdout } = await run("npm", ["pack", "--pack-destination", project], { cwd: dirname(bench) });
  return join(project, stdout.trim().split("\n").at(-1) ?? "");
}

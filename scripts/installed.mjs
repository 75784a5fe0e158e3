// Checks that a folder's node_modules matches its package-lock.json.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

/**
 * Compares the lock file with the record that npm writes after a complete installation. Optional packages, such as
 * those for other platforms, may be absent.
 *
 * @param {string} folder the folder that contains package-lock.json
 * @returns {string | undefined} a description of the first difference, or undefined if there is none
 */
export function installationProblem(folder) {
  const locked = packagesIn(join(folder, "package-lock.json"));
  const recordPath = join(folder, "node_modules", ".package-lock.json");
  if (!existsSync(recordPath)) return "nothing is installed";
  let installed;
  try {
    installed = packagesIn(recordPath);
  } catch (error) {
    return `${recordPath} is unreadable: ${error.message}`;
  }
  for (const [path, entry] of Object.entries(locked)) {
    if (path === "" || entry.optional || entry.devOptional || entry.link) continue;
    const found = installed[path];
    if (found === undefined) return `${path} is missing`;
    if (found.version !== entry.version) return `${path} is ${found.version}, not ${entry.version}`;
    if (found.integrity !== entry.integrity) return `${path} has another content hash`;
    if (!existsSync(join(folder, path))) return `${path} was removed`;
  }
  return undefined;
}

function packagesIn(lockPath) {
  const { packages } = JSON.parse(readFileSync(lockPath, "utf8"));
  if (typeof packages !== "object" || packages === null) throw new Error("it has no packages field");
  return packages;
}

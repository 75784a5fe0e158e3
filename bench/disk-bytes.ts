import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

/** Returns the total size of all files under `folder`. Files that are deleted during the scan count as 0. */
export function diskBytes(folder: string): number {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce(
      (sum, entry) => sum + (statSync(join(entry.parentPath, entry.name), { throwIfNoEntry: false })?.size ?? 0),
      0,
    );
}

import { readFileSync } from "node:fs";

/** Returns a `.sql` file below this folder. The build embeds them all here, so the package reads no file. */
export function readSql(path: string): string {
  return readFileSync(new URL(path, import.meta.url), "utf8");
}

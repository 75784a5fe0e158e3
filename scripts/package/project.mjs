// The checkout's location, its package.json, and the packages installed in tools/.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";

export const root = resolve(import.meta.dirname, "../..");
export const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
export const requireTool = createRequire(join(root, "tools", "package.json"));

/** The entry point of each import specifier, as a path below src/ and dist/ without an extension. */
export const entriesOf = ({ exports }) =>
  new Map(
    Object.entries(exports)
      .filter(([, target]) => typeof target !== "string")
      .map(([subpath, target]) => [`quorate${subpath.slice(1)}`, target.default.replace(/^\.\/dist\/(.*)\.js$/, "$1")]),
  );
export const entryBySpecifier = entriesOf(manifest);
export const libraryEntries = [...entryBySpecifier.values()];

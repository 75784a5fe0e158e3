// Which files of the checkout are in the package. `npm test` imports this, so it must need nothing of tools/.
import { posix } from "node:path";

/** npm packs these whether or not `files` lists them. */
const ALWAYS_PACKED = ["LICENSE", "README.md", "package.json"];

/**
 * Returns a function that tells whether a path is in the package.
 * @param {readonly string[]} files the entries of `files` in package.json. The last one that matches decides.
 */
export function packedBy(files) {
  return (path) => {
    const entry = [...files, ...ALWAYS_PACKED].findLast((entry) => {
      const glob = entry.replace(/^!|\/$/g, "");
      return posix.matchesGlob(path, glob) || posix.matchesGlob(path, `${glob}/**`);
    });
    return entry !== undefined && !entry.startsWith("!");
  };
}

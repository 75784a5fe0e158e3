// Reads the modules of a release or of the working tree. Paths are relative to its root, with forward slashes.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, posix, relative, sep } from "node:path";
import { entryPoints } from "../../test/release/releases.ts";
import { parseModule } from "./syntax.mjs";

/** Whether a file is a test, a helper, a test double or test data. */
export function isTestCode(path) {
  return /^test\/|\/testing\/|\.test\./.test(path);
}

export class Checkout {
  #modules = new Map();
  #texts = new Map();
  #byName;

  constructor(root) {
    this.root = root;
    const files = ["src", "test"]
      .filter((top) => existsSync(join(root, top)))
      .flatMap((top) => readdirSync(join(root, top), { recursive: true, withFileTypes: true }))
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => relative(root, join(parentPath, name)).replaceAll(sep, "/"));
    this.paths = new Set(files.sort((a, b) => a.localeCompare(b)));
    this.#byName = Map.groupBy(files, (path) => posix.basename(path));
  }

  text(path) {
    if (!this.#texts.has(path)) this.#texts.set(path, readFileSync(join(this.root, path), "utf8"));
    return this.#texts.get(path);
  }

  /** @returns {import("./syntax.mjs").Module} */
  module(path) {
    if (!this.#modules.has(path)) this.#modules.set(path, parseModule(this.text(path), path));
    return this.#modules.get(path);
  }

  /** Returns the path of an imported file, or undefined if it is outside `src/` and `test/`. */
  resolve(importer, specifier) {
    const path = posix.join(importer, "..", specifier);
    return specifier.startsWith(".") && this.paths.has(path) ? path : undefined;
  }

  /** Returns the test programs and data that a string in a file may name, by its last part. */
  filesNamed(path, string) {
    const named = this.#byName.get(string.slice(string.lastIndexOf("/") + 1)) ?? [];
    const candidates = named.filter(isTestCode);
    const isNear = (file) => file.startsWith(`${posix.dirname(path)}/`) || file === posix.join(path, "..", string);
    if (candidates.some(isNear)) return candidates.filter(isNear);
    if (candidates.length === named.length) return candidates;
    // The product has a file of this name too, such as "index.ts", so the folder must match.
    return candidates.filter((file) => string.endsWith(file.split("/").slice(-2).join("/")));
  }

  /**
   * Follows an export to its declaration.
   * @returns {{ path: string, name: string } | undefined}
   */
  declarationOf(path, exported) {
    if (path === undefined) return undefined;
    const { exports, imports, stars } = this.module(path);
    const own = exports.get(exported);
    if (own === undefined)
      return stars.map((from) => this.declarationOf(this.resolve(path, from), exported)).find(Boolean);
    const source = own.from === undefined ? imports.get(own.name) : own;
    return source ? this.declarationOf(this.resolve(path, source.from), source.name) : { path, name: own.name };
  }

  /** Returns the values that the package exports, each with its entry point's subpath and source file. */
  publicExports() {
    const namesOf = (path) => {
      const { exports, stars } = this.module(path);
      return [...exports.keys(), ...stars.flatMap((from) => namesOf(this.resolve(path, from)))];
    };
    return Object.entries(entryPoints(this.root)).flatMap(([subpath, file]) => {
      const entry = posix.normalize(file);
      return namesOf(entry).map((name) => ({ subpath, entry, name }));
    });
  }

  /** Returns the product's modules that declare and export a name. */
  modulesDeclaring(name, folder) {
    const pattern = new RegExp(`^export (class|const|function|async function) ${name}\\b`, "m");
    return [...this.paths].filter((path) => folder.test(path) && !isTestCode(path) && pattern.test(this.text(path)));
  }
}

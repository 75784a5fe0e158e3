// Reads the modules of a release or of the working tree. Paths are relative to its root, with forward slashes.
import { hash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, posix, relative, sep } from "node:path";
import { entryPoints } from "../../test/release/releases.ts";
import { parseModule } from "./syntax.mjs";

/** Whether a file is a test, a helper, a test double or test data. */
export function isTestCode(path) {
  return /^test\/|\/testing\/|\.test\./.test(path);
}

/** These only shorten Node's search for the module type. A test that names a package.json means another one. */
const MODULE_MARKERS = ["src/package.json", "test/package.json"];
const USUAL_NAME = /^[\w.-]+\.\w+$/;
/** Any string in a test may name a file. Those that do not look like a name are recorded as this one read. */
const UNUSUAL_NAMES = "*";

export class Checkout {
  #modules = new Map();
  #texts = new Map();
  #digests = new Map();
  #byName;
  #reads;

  constructor(root) {
    this.root = root;
    const files = ["src", "test"]
      .filter((top) => existsSync(join(root, top)))
      .flatMap((top) => readdirSync(join(root, top), { recursive: true, withFileTypes: true }))
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => relative(root, join(parentPath, name)).replaceAll(sep, "/"))
      .filter((path) => !MODULE_MARKERS.includes(path));
    this.paths = new Set(files.sort((a, b) => a.localeCompare(b)));
    this.#byName = Map.groupBy(files, (path) => posix.basename(path));
  }

  /** Returns the result of `compute`, and the files and file names that it has looked up. */
  recordReads(compute) {
    const reads = new Set();
    this.#reads = reads;
    try {
      return { result: compute(), reads: [...reads] };
    } finally {
      this.#reads = undefined;
    }
  }

  /** Returns a hash that is the same for two checkouts if recorded reads have the same results in both. */
  digestOf(reads) {
    for (const read of reads) if (!this.#digests.has(read)) this.#digests.set(read, hash("sha1", this.#resultOf(read)));
    return hash("sha1", reads.map((read) => this.#digests.get(read)).join());
  }

  /** @param {string} read a path for a file's text, a name for the files that have it, or `UNUSUAL_NAMES` */
  #resultOf(read) {
    if (read === UNUSUAL_NAMES) return [...this.paths].filter((path) => !USUAL_NAME.test(posix.basename(path))).join();
    if (!read.includes("/")) return this.#byName.get(read)?.join() ?? "";
    return this.paths.has(read) ? `text ${this.text(read)}` : "";
  }

  #named(path) {
    const name = path.slice(path.lastIndexOf("/") + 1);
    this.#reads?.add(USUAL_NAME.test(name) ? name : UNUSUAL_NAMES);
    return this.#byName.get(name) ?? [];
  }

  has(path) {
    return this.#named(path).includes(path);
  }

  text(path) {
    this.#reads?.add(path);
    if (!this.#texts.has(path)) this.#texts.set(path, readFileSync(join(this.root, path), "utf8"));
    return this.#texts.get(path);
  }

  /** @returns {import("./syntax.mjs").Module} */
  module(path) {
    this.#reads?.add(path);
    if (!this.#modules.has(path)) this.#modules.set(path, parseModule(this.text(path), path));
    return this.#modules.get(path);
  }

  /** Returns the path of an imported file, or undefined if it is outside `src/` and `test/`. */
  resolve(importer, specifier) {
    const path = posix.join(importer, "..", specifier);
    return specifier.startsWith(".") && this.has(path) ? path : undefined;
  }

  /** Returns the test programs and data that a string in a file may name, by its last part. */
  filesNamed(path, string) {
    const named = this.#named(string);
    if (named.length === 0) return named;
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

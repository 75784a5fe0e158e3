// Reuses the fingerprints of a test file, in any checkout, for as long as everything that they were computed from is the same.
import { hash } from "node:crypto";
import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { testsOf } from "./fingerprints.mjs";
import { canBePublic } from "./scope.mjs";

/** Maps the path of a test file to an entry for each version of it and its helpers. */
const entries = new Map();
const used = new Set();

/** Like `testsOf`, but a node has only its position, and `uses` only what `isPublic` looks for. */
export function cachedTestsOf(checkout, path) {
  const known = entries.get(path)?.find(({ reads, digest }) => checkout.digestOf(reads) === digest);
  const entry = known ?? add(compute(checkout, path));
  used.add(entry);
  return entry.tests.map((test) => ({ ...test, uses: new Set(test.uses) }));
}

/** Calls `select` with the fingerprints in a file, and replaces them with those that it has used. */
export function withFingerprintFile(file, select) {
  const version = versionOfTools();
  const stored = read(file);
  if (stored?.version === version) for (const entry of stored.entries) add(entry);
  const result = select();
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(`${file}.${process.pid}`, JSON.stringify({ version, entries: [...used] }));
  renameSync(`${file}.${process.pid}`, file);
  return result;
}

function read(file) {
  try {
    return JSON.parse(readFileSync(file, "utf8"));
  } catch {
    return undefined;
  }
}

function add(entry) {
  entries.set(entry.path, [...(entries.get(entry.path) ?? []), entry]);
  return entry;
}

function compute(checkout, path) {
  const { result, reads } = checkout.recordReads(() => testsOf(checkout, path));
  const tests = result.map(({ node: { start, end }, own, whole, uses }) => ({
    node: { start, end },
    own,
    whole,
    uses: [...uses].filter(canBePublic),
  }));
  return { path, reads, digest: checkout.digestOf(reads), tests };
}

/** Fingerprints also depend on the scripts that compute them, on the parser and on Node's globals. */
function versionOfTools() {
  const scripts = ["checkout", "fingerprint-cache", "fingerprints", "scope", "syntax"].map((name) => `${name}.mjs`);
  const texts = [...scripts, "../../tools/package.json"].map((file) => readFileSync(join(import.meta.dirname, file)));
  return hash("sha1", [process.version, ...texts].join());
}

/**
 * Lists and checks out the releases. Each has a directory in fixtures/, named after its commit.
 */
import { execFileSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { missing } from "../support/programs.ts";
import { cached } from "./cache.ts";

/** The root of the current checkout. */
export const CURRENT: string = join(import.meta.dirname, "..", "..");
export const FIXTURES: string = join(import.meta.dirname, "fixtures");
export const ENGINES = ["raft", "paxos", "zab"] as const;

const scratch = mkdtempSync(join(tmpdir(), "quorate-release-"));
process.once("exit", () => rmSync(scratch, { recursive: true, force: true, maxRetries: 3 }));

export const V0_1 = ["e0cf9c7", "597440a"] as const;
export const V0_2 = ["ec2a199"] as const;
export const V0_3 = ["c2809dd"] as const;
export const V0_4 = ["1eaccc7"] as const;
export const V0_5 = ["1bd7da4"] as const;
export const V0_6 = ["8c514f1"] as const;
export const V0_7 = ["80ea05e"] as const;
export const V0_8 = ["b6b928b"] as const;
export const V0_9 = ["b14e5d9"] as const;
export const V0_10 = ["fabe68fa"] as const;
export const V0_11 = ["f562a48c5"] as const;
export const V0_12 = ["d0f04a6f8"] as const;
export const V0_13 = ["772669b3a"] as const;
export const V0_14 = ["a5e93b43d"] as const;
const RELEASES: readonly string[] = [
  V0_1,
  V0_2,
  V0_3,
  V0_4,
  V0_5,
  V0_6,
  V0_7,
  V0_8,
  V0_9,
  V0_10,
  V0_11,
  V0_12,
  V0_13,
  V0_14,
].flat();
/** The release whose documented programs must run, and whose processes must run beside current ones. */
export const LATEST: string = RELEASES.at(-1) as string;

/** Returns the releases, oldest first. */
export function releases(): string[] {
  const unlisted = readdirSync(FIXTURES).find((name) => !name.startsWith(".") && !RELEASES.includes(name));
  if (unlisted !== undefined)
    throw new Error(`${unlisted} has fixtures: add it to RELEASES in ${import.meta.filename}`);
  return [...RELEASES];
}

/** Returns a release and all later ones. */
export function releasesSince(first: string): string[] {
  if (!RELEASES.includes(first)) throw new Error(`${first} is not a release: use one of ${RELEASES.join(", ")}`);
  return releases().slice(RELEASES.indexOf(first));
}

/** Returns the releases that have a fixture, such as "postgres". */
export function releasesWith(fixture: string): string[] {
  return releases().filter((release) => existsSync(join(FIXTURES, release, `${fixture}.tar.gz`)));
}

/** Creates a directory that is removed when the process exits. */
export function temporaryDirectory(): string {
  return mkdtempSync(join(scratch, "d"));
}

export function readJson<T>(...path: readonly string[]): T {
  return JSON.parse(readFileSync(join(...path), "utf8")) as T;
}

/**
 * Returns the reason to skip tests that need the release's source, or false if the git history contains the release.
 */
export function missingHistory(release: string): string | false {
  return missing({
    name: `commit ${release}`,
    advice: "use a full git clone (git fetch --unshallow)",
    probe: ["git", "-C", CURRENT, "cat-file", "-e", `${release}^{commit}`],
    optional: true,
  });
}

/**
 * Returns a checkout of a commit, with the current node_modules. All tests share it, so they must not write to it.
 * @param entries the files and folders in its root that the caller needs. Default: all.
 */
export function checkOut(release: string, entries?: readonly string[]): string {
  const commit = git("rev-parse", "--verify", `${release}^{commit}`).slice(0, 12);
  const checkout = cached(commit, (directory) => copyRelease(commit, ["package.json"], directory));
  for (const entry of entries ?? git("ls-tree", "--name-only", commit).split("\n")) {
    cached(join(commit, entry), (path) => renameSync(join(copyRelease(commit, [entry], `${path}.root`), entry), path));
  }
  return checkout;
}

/** Like `checkOut`, but returns a private copy of `paths` (default: everything), which the caller may change. */
export function copyRelease(
  release: string,
  paths: readonly string[] = [],
  directory: string = temporaryDirectory(),
): string {
  const archive = join(temporaryDirectory(), "source.tar");
  git("archive", "--output", archive, release, ...paths);
  mkdirSync(directory, { recursive: true });
  unpack(archive, directory);
  rmSync(archive);
  symlinkSync(join(CURRENT, "node_modules"), join(directory, "node_modules"));
  // For each import, Node decodes the nearest package.json again, and the one in the root is long.
  for (const folder of ["src", "test"].map((name) => join(directory, name))) {
    const manifest = join(folder, "package.json");
    if (existsSync(folder) && !existsSync(manifest)) writeFileSync(manifest, '{ "type": "module" }\n');
  }
  return directory;
}

export function git(...args: readonly string[]): string {
  return execFileSync("git", ["-C", CURRENT, ...args], { encoding: "utf8" }).trim();
}

export function unpack(archive: string, directory: string = temporaryDirectory()): string {
  execFileSync("tar", ["-xf", archive, "-C", directory]);
  return directory;
}

/** Maps each subpath that a checkout's package.json exports to its source file: "./core" to "./src/core.ts". */
export function entryPoints(checkout: string): Record<string, string> {
  const { exports } = readJson<{ exports: Record<string, string | { default: string }> }>(checkout, "package.json");
  return Object.fromEntries(
    Object.entries(exports).flatMap(([subpath, target]) =>
      typeof target === "string" ? [] : [[subpath, target.default.replace(/^\.\/dist\/(.*)\.js$/, "./src/$1.ts")]],
    ),
  );
}

/** Imports an entry point of the latest release, such as "./core". */
export function importLatest<T>(subpath: string): Promise<T> {
  return importEntryPoint(checkOut(LATEST, ["src", "package.json"]), subpath);
}

export async function importEntryPoint<T>(checkout: string, subpath: string): Promise<T> {
  return (await import(entryUrl(checkout, subpath))) as T;
}

/** Returns the URL of an entry point in a checkout or in an installed package. Their folders differ between releases. */
export function entryUrl(directory: string, subpath: string): string {
  const source = entryPoints(directory)[subpath];
  if (source === undefined) throw new Error(`${directory}/package.json does not export "${subpath}"`);
  const file = existsSync(join(directory, "src")) ? source : source.replace(/^\.\/src\/(.*)\.ts$/, "dist/$1.js");
  return pathToFileURL(join(directory, file)).href;
}

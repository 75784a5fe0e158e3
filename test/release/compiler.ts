/** Emits the declarations of the releases and of the working tree, and type-checks programs against them. */
import { execFileSync } from "node:child_process";
import { cpSync, globSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "../support/programs.ts";
import { cached } from "./cache.ts";
import { CURRENT, entryPoints, readJson, temporaryDirectory } from "./releases.ts";

const TSC = join(CURRENT, "node_modules/.bin/tsc");
const LIMIT = { timeoutMs: 300_000 };

/** Emits a checkout's published declarations, and returns `outDir`. */
function emitDeclarations(checkout: string, outDir: string): string {
  const args = ["-p", join(checkout, "tsconfig.build.json"), "--outDir", outDir, "--emitDeclarationOnly", "--noCheck"];
  execFileSync(TSC, args, { stdio: ["ignore", 2, 2], timeout: LIMIT.timeoutMs });
  return outDir;
}

/** Adds a release's declarations to a copy of it. They are emitted once for each version of the compiler. */
export function releasedDeclarations(release: string, project: string): Record<string, string> {
  const { version } = readJson<{ version: string }>(CURRENT, "node_modules/typescript/package.json");
  const declarations = cached(`declarations-${release}-${version}`, (outDir) => emitDeclarations(project, outDir));
  cpSync(declarations, join(project, "released"), { recursive: true });
  return publicDeclarations(project, join(project, "released"));
}

/** Removes the private members from emitted declarations, and returns the file for each import specifier. */
function publicDeclarations(checkout: string, outDir: string): Record<string, string> {
  // Private members would make the two versions of a class incompatible whatever their public members are.
  for (const file of globSync(join(outDir, "**/*.d.ts"))) {
    writeFileSync(file, readFileSync(file, "utf8").replace(/^ +(#private;|protected (?!constructor).*;)$/gm, ""));
  }
  return Object.fromEntries(
    Object.entries(entryPoints(checkout)).map(([subpath, source]) => [
      join("quorate", subpath),
      join(outDir, source.replace(/^\.\/src\/(.*)\.ts$/, "$1.d.ts")),
    ]),
  );
}

/** Type-checks the files in `include` against the declarations in `entries`. */
export function typeCheck(project: string, entries: Record<string, string>, include: string[]): ReturnType<typeof run> {
  const paths = Object.fromEntries(Object.entries(entries).map(([specifier, file]) => [specifier, [file]]));
  const compilerOptions = { paths, noUnusedLocals: false, isolatedDeclarations: false };
  writeFileSync(join(project, "checks.json"), JSON.stringify({ extends: "./tsconfig.json", compilerOptions, include }));
  // Parallel checkers would each resolve the same declarations, and so short a process needs little garbage collection.
  return run(TSC, ["-p", join(project, "checks.json"), "--singleThreaded"], { ...LIMIT, env: { GOGC: "400" } });
}

/** Returns a directory with the settings and dependencies of the current checkout. */
export function emptyProject(): string {
  const project = temporaryDirectory();
  cpSync(join(CURRENT, "tsconfig.json"), join(project, "tsconfig.json"));
  writeFileSync(join(project, "package.json"), '{ "type": "module" }');
  symlinkSync(join(CURRENT, "node_modules"), join(project, "node_modules"));
  return project;
}

let emitted: Record<string, string> | undefined;

export function currentDeclarations(): Record<string, string> {
  emitted ??= publicDeclarations(CURRENT, emitDeclarations(CURRENT, join(emptyProject(), "current")));
  return emitted;
}

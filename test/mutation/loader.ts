/**
 * Patches the sources while Node loads them, so that the program itself holds no switches:
 *
 *     QUORATE_ZOO_DEFECT=figure-8 node --import ./test/mutation/loader.ts some-program.ts
 *
 * Without the variable, or with an empty one, nothing is changed. Worker threads inherit both the variable and the
 * `--import`, so they run the same patched sources.
 */
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { fileURLToPath } from "node:url";
import { mutants } from "./catalogue.ts";
import type { Mutant } from "./mutant.ts";
import { applyPatches, filesOf } from "./patch.ts";

export const mutantVariable = "QUORATE_MUTANT";

const project = new URL("../..", import.meta.url).href;
/** Node's word for a module whose types are to be stripped. */
const TYPESCRIPT_FORMAT = "module-typescript";
const unpatched = new Set<string>();

/** Files of the defect that were not loaded yet, in this thread: while there are some, nothing has been measured. */
export function unpatchedFiles(): string[] {
  return [...unpatched];
}

/** The defect this process runs with; null: none. */
export const activeMutant: Mutant | null = findMutant(process.env[mutantVariable] ?? "");

function findMutant(name: string): Mutant | null {
  if (name === "") return null;
  const mutant = mutants.find((candidate) => candidate.name === name);
  if (mutant === undefined) {
    throw new Error(
      `${mutantVariable} is ${name}, which is not a known mutant: see test/mutation/catalogue.ts for the names`,
    );
  }
  return mutant;
}

/**
 * Imports of the project's own sources. Node would look for each file, and for the package that it is in, before it reads
 * it: for some hundred modules that is nearly half of the time in which a process starts.
 */
function install(mutant: Mutant | null): void {
  for (const file of mutant === null ? [] : filesOf(mutant)) unpatched.add(file);
  registerHooks({
    resolve(specifier, context, nextResolve) {
      const { parentURL = "" } = context;
      const isOwn = specifier.startsWith(".") && specifier.endsWith(".ts") && parentURL.startsWith(project);
      if (!isOwn) return nextResolve(specifier, context);
      return { url: new URL(specifier, parentURL).href, format: TYPESCRIPT_FORMAT, shortCircuit: true };
    },
    load(url, context, nextLoad) {
      const [bare = ""] = url.split(/[?#]/, 1);
      if (!bare.startsWith(project) || !bare.endsWith(".ts")) return nextLoad(url, context);
      const source = readFileSync(fileURLToPath(bare), "utf8");
      const file = decodeURIComponent(bare.slice(project.length));
      if (mutant === null || !mutant.patches.some((patch) => patch.file === file)) {
        return { format: TYPESCRIPT_FORMAT, source, shortCircuit: true };
      }
      unpatched.delete(file);
      return { format: TYPESCRIPT_FORMAT, source: applyPatches(mutant, file, source), shortCircuit: true };
    },
  });
}

install(activeMutant);

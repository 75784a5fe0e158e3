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
import { defects } from "./catalogue.ts";
import type { Defect } from "./mutant.ts";
import { applyPatches, filesOf } from "./patch.ts";

export const defectVariable = "QUORATE_ZOO_DEFECT";

const project = new URL("../..", import.meta.url).href;
/** Node's word for a module whose types are to be stripped. */
const TYPED = "module-typescript";
const waiting = new Set<string>();

/** Files of the defect that were not loaded yet, in this thread: while there are some, nothing has been measured. */
export function unpatchedFiles(): string[] {
  return [...waiting];
}

/** The defect this process runs with; null: none. */
export const activeDefect: Defect | null = choose(process.env[defectVariable] ?? "");

function choose(name: string): Defect | null {
  if (name === "") return null;
  const defect = defects.find((one) => one.name === name);
  if (defect === undefined) {
    throw new Error(
      `${defectVariable} is ${name}, which is no defect of the zoo: see test/mutation/catalogue.ts for their names`,
    );
  }
  return defect;
}

/**
 * Imports of the project's own sources. Node would look for each file, and for the package that it is in, before it reads
 * it: for some hundred modules that is nearly half of the time in which a process starts.
 */
function install(defect: Defect | null): void {
  for (const file of defect === null ? [] : filesOf(defect)) waiting.add(file);
  registerHooks({
    resolve(specifier, context, nextResolve) {
      const { parentURL = "" } = context;
      const isOwn = specifier.startsWith(".") && specifier.endsWith(".ts") && parentURL.startsWith(project);
      if (!isOwn) return nextResolve(specifier, context);
      return { url: new URL(specifier, parentURL).href, format: TYPED, shortCircuit: true };
    },
    load(url, context, nextLoad) {
      const [bare = ""] = url.split(/[?#]/, 1);
      if (!bare.startsWith(project) || !bare.endsWith(".ts")) return nextLoad(url, context);
      const source = readFileSync(fileURLToPath(bare), "utf8");
      const file = decodeURIComponent(bare.slice(project.length));
      if (defect === null || !defect.patches.some((patch) => patch.file === file)) {
        return { format: TYPED, source, shortCircuit: true };
      }
      waiting.delete(file);
      return { format: TYPED, source: applyPatches(defect, file, source), shortCircuit: true };
    },
  });
}

install(activeDefect);

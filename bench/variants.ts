/**
 * The patched variants of the library that benchmarks measure. `test/mutation/patches.test.ts` checks that each still
 * applies, and that no benchmark patches the sources in another way.
 */
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import type { Mutant } from "../test/mutation/mutant.ts";
import { applyPatches, filesOf } from "../test/mutation/patch.ts";
import { OPTIMIZATIONS, patchesOf } from "./queue-optimizations/catalogue.ts";

export const VARIANTS: readonly Pick<Mutant, "name" | "patches">[] = OPTIMIZATIONS.flatMap((each) => [
  { name: `${each.name} on`, patches: patchesOf(each, true) },
  { name: `${each.name} off`, patches: patchesOf(each, false) },
]);

/**
 * Returns the sources that a variant changes, by URL.
 * @throws Error if a patch no longer matches
 */
export function patchedSources(name: string): Map<string, string> {
  const variant = VARIANTS.find((each) => each.name === name);
  if (variant === undefined) throw new Error(`there is no variant "${name}": add it to bench/variants.ts`);
  return new Map(
    filesOf(variant).map((file) => {
      const url = new URL(`../${file}`, import.meta.url);
      return [url.href, applyPatches(variant, file, readFileSync(url, "utf8"))];
    }),
  );
}

/** Patches the sources that this thread loads from now on. Call `assertLoaded` before reporting a measurement. */
export function installVariant(name: string): { assertLoaded(): void } {
  const pending = patchedSources(name);
  registerHooks({
    load(url, context, nextLoad) {
      const source = pending.get(url);
      if (source === undefined) return nextLoad(url, context);
      pending.delete(url);
      return { format: "module-typescript", source, shortCircuit: true };
    },
  });
  return {
    assertLoaded() {
      if (pending.size > 0)
        throw new Error(`"${name}" patches files that were not loaded: ${[...pending.keys()].join(", ")}`);
    },
  };
}

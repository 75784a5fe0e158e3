/**
 * Loads a patched copy of `src/integrations/merging` beside the original, so the product needs no test switches. The copy shares all
 * other modules, which makes it much cheaper than a process for each variant.
 */
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import type { Mutant } from "../../../simulation/mutation/mutant.ts";
import { applyPatches, filesOf } from "../../../simulation/mutation/patch.ts";
import type { Build } from "./world.ts";

const PROJECT = new URL("../../../../", import.meta.url).href;
const MODULE = `${PROJECT}src/integrations/merging/`;

/** @throws Error if a patch no longer matches its file, or if that file is not loaded */
export async function loadVariant(variant: Pick<Mutant, "name" | "patches">): Promise<Build> {
  const query = `?${variant.name}`;
  const unpatched = new Set(filesOf(variant));
  const hooks = registerHooks({
    resolve(specifier, context, nextResolve) {
      const resolved = nextResolve(specifier, context);
      const isCopied = context.parentURL?.endsWith(query) && resolved.url.startsWith(MODULE);
      return isCopied ? { ...resolved, url: resolved.url + query } : resolved;
    },
    load(url, context, nextLoad) {
      const file = url.slice(PROJECT.length, -query.length);
      if (!url.endsWith(query) || !unpatched.delete(file)) return nextLoad(url, context);
      const source = applyPatches(variant, file, readFileSync(new URL(file, PROJECT), "utf8"));
      return { format: "module-typescript", source, shortCircuit: true };
    },
  });
  try {
    const build: Build = await import(`${MODULE}index.ts${query}`);
    if (unpatched.size > 0)
      throw new Error(`${variant.name} patches ${[...unpatched].join()}, which was not loaded: update it`);
    return build;
  } finally {
    hooks.deregister();
  }
}

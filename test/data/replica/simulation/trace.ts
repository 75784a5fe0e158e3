/** Prints the trace of one seed: `node test/data/replica/simulation/trace.ts SEED [VARIANT]`. */
import { replica } from "../../../../src/integrations/merging/index.ts";
import { loadVariant } from "./load.ts";
import { runSeed } from "./run-seed.ts";
import {
  CLONED_MEMORY,
  FREQUENT_ROLLBACKS,
  MISTAKES,
  POOR_NETWORKS,
  REJECTED_DESIGNS,
  SMALL_LIMITS,
} from "./variants.ts";

const [seed = "1", name] = process.argv.slice(2);
const variant = [...REJECTED_DESIGNS, ...MISTAKES, FREQUENT_ROLLBACKS, SMALL_LIMITS, CLONED_MEMORY, POOR_NETWORKS].find(
  (candidate) => candidate.name === name,
);
if (name !== undefined && variant === undefined)
  throw new Error(`unknown variant "${name}": see variants.ts for the names`);
const build = variant === undefined ? { replica } : await loadVariant(variant);
const { violations } = await runSeed(build, Number(seed), { plan: variant?.plan, print: console.log });
process.exitCode = violations.length === 0 ? 0 : 1;

/** The command that checks combinations. `test/workflows/generated/README.md` describes it. */
import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import { loadMemoryLibrary } from "../library.ts";
import { DIMENSIONS, describeCoverage, dimensionsIn, planOf } from "./dimensions.ts";
import { runPlan } from "./run.ts";
import type { Trial } from "./trial.ts";

const { values: flags } = parseArgs({
  options: {
    seed: { type: "string", default: "0" },
    seeds: { type: "string", default: "1" },
    only: { type: "string" },
    on: { type: "string" },
    shrink: { type: "boolean" },
    trace: { type: "boolean" },
  },
});
for (const name of ["seed", "seeds"] as const)
  assert.match(flags[name], /^\d+$/, `--${name} is ${flags[name]}: use a whole number`);
const [start, count, only] = [Number(flags.seed), Number(flags.seeds), flags.only?.split(",")];
for (const name of only ?? []) assert.ok(DIMENSIONS.includes(name), `--only has ${name}: use ${DIMENSIONS.join(",")}`);

// The trace has the warnings.
process.removeAllListeners("warning");
const library = await loadMemoryLibrary(flags.on);
const available = dimensionsIn(library.checkout);

/** Drops ever smaller groups of dimensions while the first finding stays. */
async function shrunk(trial: Trial): Promise<Trial> {
  for (let size = 32; size >= 1; size /= 2) {
    for (let end = trial.plan.dimensions.length; end > 0; end -= size) {
      const dimensions = trial.plan.dimensions.filter((_, index) => index >= end || index < end - size);
      const smaller = await runPlan(library, { ...trial.plan, dimensions });
      if (smaller.findings[0]?.kind === trial.findings[0]?.kind) trial = smaller;
    }
  }
  return trial;
}

const reached: Set<string>[] = [];
for (let seed = start; seed < start + count; seed++) {
  const plan = only ? { seed, dimensions: only } : planOf(seed, available);
  let trial = await runPlan(library, plan);
  reached.push(trial.reached);
  if (flags.shrink && trial.findings.length > 0) {
    trial = await shrunk(trial);
    console.log(`--seed ${seed} --only "${trial.plan.dimensions.join(",")}"`);
  }
  if (flags.trace) console.log([JSON.stringify(trial.settings), ...trial.trace].join("\n"));
  for (const { kind, detail } of trial.findings) console.log(`seed ${seed}: ${kind}: ${detail}`);
  if (trial.findings.length > 0) process.exitCode = 1;
}
if (count > 1 && !only) console.log(describeCoverage(reached));

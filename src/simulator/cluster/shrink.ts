/**
 * Shrinks a failing run by removing faults for as long as the same property is still violated (delta debugging, Zeller
 * and Hildebrandt 2002).
 */
import { drawPlan, faultCount } from "./plan/draw.ts";
import { runSeed, type SeedOptions, type SeedResult } from "./run-seed.ts";

export interface ShrinkResult {
  /** Options that reproduce the failure: the seed and the faults that are still needed. */
  readonly options: SeedOptions;
  readonly result: SeedResult;
  /** The number of faults before shrinking. */
  readonly faults: number;
  readonly runs: number;
}

/**
 * Returns the smallest set of faults found that still violates the same property as `failed`.
 * @param shouldStop called before each run; if it returns true, shrinking ends with the smallest failure found so far
 */
export async function shrink(
  failed: SeedResult,
  options: SeedOptions,
  shouldStop: () => boolean,
): Promise<ShrinkResult> {
  const property = failed.failure?.property;
  const { keep, ...planOptions } = options;
  let keptIndexes = [
    ...(keep ?? Array.from({ length: faultCount(drawPlan(options.seed, planOptions)) }, (_, at) => at)),
  ];
  const before = keptIndexes.length;
  let best = failed;
  let runs = 0;
  const fails = async (keep: readonly number[]): Promise<boolean> => {
    runs++;
    const result = await runSeed({ ...options, keep });
    if (result.failure?.property !== property) return false;
    best = result;
    return true;
  };
  for (let parts = 2; keptIndexes.length > 0 && !shouldStop();) {
    const size = Math.ceil(keptIndexes.length / parts);
    let smaller = false;
    for (let from = 0; from < keptIndexes.length && !shouldStop(); from += size) {
      const without = keptIndexes.toSpliced(from, size);
      if (!(await fails(without))) continue;
      keptIndexes = without;
      smaller = true;
      break;
    }
    if (smaller) parts = Math.max(2, parts - 1);
    else if (size === 1) break;
    else parts = Math.min(keptIndexes.length, 2 * parts);
  }
  return { options: { ...options, keep: keptIndexes }, result: best, faults: before, runs };
}

/** Compares what two versions make of the values of real libraries. */
import { missing } from "../../../support/programs.ts";
import { TREE, versionOf } from "../../deployments/version.ts";
import { missingHistory } from "../../releases.ts";
import type { Difference } from "../differences.ts";
import { ARRIVAL, ARRIVES, type Observations, ORIGINAL, observe, passagesOf, UNCHANGED } from "./observe.ts";
import { LIBRARIES, loadSamples } from "./samples.ts";

export interface Comparison {
  readonly differences: readonly Difference[];
  /** The scenarios in which the newer version has changed the value that it was given. */
  readonly changedOriginals: readonly string[];
  /** How many uses were compared. */
  readonly count: number;
}

// The clients warn about the parts that they cannot store.
process.removeAllListeners("warning");

export function skipReason(versions: readonly string[]): string | false {
  return (
    versions
      .filter((name) => name !== TREE)
      .map(missingHistory)
      .find(Boolean) ?? missing(LIBRARIES)
  );
}

/** @param older a commit, or `TREE` */
export async function compare(older: string, newer: string): Promise<Comparison> {
  await using resources = new AsyncDisposableStack();
  const passages = await passagesOf(await loadSamples(resources));
  const [before, after] = [await observe(versionOf(older), passages), await observe(versionOf(newer), passages)];
  const pairs = pairsOf(before, after);
  return {
    differences: pairs.filter((pair) => pair.older !== pair.newer),
    changedOriginals: [...after].filter(([, facts]) => facts.get(ORIGINAL) !== UNCHANGED).map(([scenario]) => scenario),
    count: pairs.length,
  };
}

/** A value that does not arrive on one version has no uses to compare. */
function pairsOf(before: Observations, after: Observations): Difference[] {
  return [...before].flatMap(([scenario, older]) => {
    const newer = after.get(scenario) ?? new Map();
    const arrives = older.get(ARRIVAL) === ARRIVES && newer.get(ARRIVAL) === ARRIVES;
    const facts = arrives ? [...older.keys()] : [ARRIVAL, ORIGINAL];
    return facts.map((fact) => ({ scenario, fact, older: older.get(fact), newer: newer.get(fact) }));
  });
}

export function describe({ scenario, fact, older, newer }: Difference): string {
  return `${scenario}, ${fact}: ${older} -> ${newer}`;
}

/** Finds the facts, durations and counts in which two versions differ on a scenario, whatever its timing. */
import { shrink } from "../../../workflows/generated/shrink.ts";
import { type Difference, INTENDED, type Intended, reconcile } from "../differences.ts";
import { changedFacts } from "../workflows/compare.ts";
import type { Version } from "../workflows/version.ts";
import { observe } from "./application.ts";
import type { Journal } from "./journal.ts";
import type { Scenario } from "./scenario.ts";

export interface Pair {
  readonly older: Version;
  readonly newer: Version;
}

/** `scenario` is the plan as JSON. */
export interface Finding extends Difference {
  /** Of the activity that has observed it. */
  readonly label?: number;
}

const TIMINGS = 6;
const MAX_RATIO = 1.5;

/** Tries further timings for as long as a difference remains. */
export async function findingsOf(pair: Pair, scenario: Scenario): Promise<Finding[]> {
  const older: Journal[] = [];
  const newer: Journal[] = [];
  let changes: { name: string; older: string; newer: string }[] = [];
  for (let timing = 0; timing < TIMINGS; timing++) {
    older.push(await observe(pair.older, scenario, timing));
    newer.push(await observe(pair.newer, scenario, timing));
    changes = [...changedFacts(older, newer), ...risenMeasures(older, newer)];
    if (changes.length === 0) break;
  }
  return changes.map(({ name, ...values }) => {
    const [, kind, label, what] = /^(\w+) (\d+): (.*)/.exec(name) ?? [];
    const subject = kind === undefined ? { fact: name } : { fact: `${kind}: ${what}`, label: Number(label) };
    return { scenario: JSON.stringify(scenario), ...subject, ...values };
  });
}

/** Compares the newer version's lowest value with the older one's highest. A call that is not made is a changed fact. */
function risenMeasures(older: readonly Journal[], newer: readonly Journal[]) {
  return [...newer[0].measures].flatMap(([name, { slack }]) => {
    const before = Math.max(...older.map(({ measures }) => measures.get(name)?.value ?? Infinity));
    const after = Math.min(...newer.map(({ measures }) => measures.get(name)?.value ?? 0));
    return after > MAX_RATIO * before + slack ? [{ name, older: `${before}`, newer: `${after}` }] : [];
  });
}

/** If an activity's first difference is intended, so is what follows from it. The rest is compared again without it. */
export async function findUnlisted(
  pair: Pair,
  scenario: Scenario,
  intended: readonly Intended[] = INTENDED,
): Promise<Finding[]> {
  const findings = await findingsOf(pair, scenario);
  const { unlisted } = reconcile("coordination", findings, intended);
  const isFirst = (finding: Finding): boolean => findings.find(({ label }) => label === finding.label) === finding;
  const listed = findings.find((each) => each.label !== undefined && isFirst(each) && !unlisted.includes(each));
  if (listed === undefined) return unlisted;
  const script = scenario.script.filter(({ label }) => label !== listed.label);
  return await findUnlisted(pair, { ...scenario, script }, intended);
}

/** Returns the findings of a scenario that still differs in `fact`, and from which no single part can be removed. */
export async function shrunk(pair: Pair, { scenario, fact }: Finding): Promise<Finding[]> {
  const fails = async (plan: Scenario) => (await findUnlisted(pair, plan)).some((each) => each.fact === fact);
  return await findUnlisted(pair, await shrink(JSON.parse(scenario), fails));
}

export function report({ older, newer }: Pair, findings: readonly Finding[]): string {
  const lines = findings.map((each) => {
    const activity = each.label === undefined ? "" : ` (label ${each.label})`;
    return `${each.fact}${activity}\n  On ${older.name}: ${each.older}\n  On ${newer.name}: ${each.newer}`;
  });
  return findings.length === 0 ? "no difference" : [...lines, `plan: ${findings[0].scenario}`].join("\n");
}

/** Finds the facts and costs in which two versions differ on a scenario, whatever its timing. */
import { observe, TIMINGS } from "./application.ts";
import type { Cost, Observation } from "./journal.ts";
import type { Scenario } from "./scenario.ts";
import type { Version } from "./version.ts";

export interface Pair {
  readonly older: Version;
  readonly newer: Version;
  /** Which intended differences apply. Costs count only between releases. */
  readonly part: "workflows" | "short waits";
}

export interface Change {
  /** Of a fact or a cost. */
  readonly name: string;
  readonly older: string;
  readonly newer: string;
  readonly isCost?: boolean;
}

const MAX_RATIO = 1.5;
/** Added to the limit, because small counts vary by more than the ratio. */
const SLACK: Record<Cost, number> = {
  commits: 6,
  replays: 3,
  "peak of live runs": 2,
  "reads of workers": 20,
  "reads of the operator": 10,
};
const ABSENT = "(none)";
/** How many timings may hide that the newer version has opened a race. */
const MAX_AGREEING = TIMINGS.length / 2;
const FURTHER_TIMINGS = 4 * TIMINGS.length;
/** The share by which further timings move the operator's calls. No drawn delay crosses the end of a short wait. */
const MAX_SHIFT = 0.2;
/** One call is also moved alone, by each of these that is within that share. */
const SHIFTS_MS = [10, 20, 40, 80, 160].flatMap((ms) => [ms, -ms]);

/** The tree takes part in two pairs, and the search for a cause repeats scenarios. */
const observed = new Map<string, Observation>();
const MAX_OBSERVED = 500;

export async function observeOnce(version: Version, scenario: Scenario, timing: number): Promise<Observation> {
  const key = JSON.stringify([version.name, timing, scenario]);
  if (observed.size > MAX_OBSERVED) observed.clear();
  return observed.get(key) ?? observed.getOrInsert(key, await observe(version, scenario, timing));
}

/** Tries further timings for as long as a change remains. */
export async function compare(pair: Pair, scenario: Scenario, timings: number = TIMINGS.length): Promise<Change[]> {
  const older: Observation[] = [];
  const newer: Observation[] = [];
  let changes: Change[] = [];
  for (let timing = 0; timing < timings; timing++) {
    older.push(await observeOnce(pair.older, scenario, timing));
    newer.push(await observeOnce(pair.newer, scenario, timing));
    changes = [...changedFacts(older, newer), ...(pair.part === "workflows" ? risenCosts(older, newer) : [])];
    // Many workflows take as long as dozens of other scenarios, and their costs hardly depend on the timing.
    const isCrowded = scenario.concurrency !== undefined && changes.every(({ isCost }) => isCost);
    if (changes.length === 0 || (isCrowded && timing === 1)) break;
  }
  return changes;
}

/**
 * Whether the older version can give the newer one's outcome, with other latencies and slightly earlier or later calls.
 * A call then comes at a tie, which a version that is a little faster decides differently.
 * @param label of the call that makes the versions differ
 */
export async function isOpenRace(pair: Pair, scenario: Scenario, label: number): Promise<boolean> {
  const older: Observation[] = [];
  for (const timing of TIMINGS.keys()) older.push(await observeOnce(pair.older, scenario, timing));
  const newer = await observeOnce(pair.newer, scenario, 0);
  for (let index = 0; index < FURTHER_TIMINGS; index++) {
    const factor = 1 + (-1) ** index * MAX_SHIFT * (index / FURTHER_TIMINGS);
    const calls = scenario.calls?.map((call) => ({ ...call, delayMs: Math.round(call.delayMs * factor) }));
    const further = await observeOnce(pair.older, { ...scenario, calls }, TIMINGS.length + index);
    if (reproduces(further, newer, older)) return true;
  }
  // A common factor keeps the distance between two calls with the same delay.
  const delayMs = scenario.calls?.find((call) => call.label === label)?.delayMs ?? 0;
  for (const ms of SHIFTS_MS.filter((each) => Math.abs(each) <= MAX_SHIFT * delayMs)) {
    const calls = scenario.calls?.map((call) => (call.label === label ? { ...call, delayMs: delayMs + ms } : call));
    const further = await observeOnce(pair.older, { ...scenario, calls }, 0);
    if (orderOfActions(further) === orderOfActions(newer) && reproduces(further, newer, older)) return true;
  }
  return false;
}

export function isAction(name: string): boolean {
  return name.startsWith("call ");
}

function orderOfActions({ facts }: Observation): string {
  return [...facts.keys()].filter(isAction).join();
}

/**
 * Whether a further run of the older version has the newer outcome. Equal changed facts are not enough, because it may have
 * reached them in another way. So it may differ only in facts that have varied before, and have had the newer value.
 */
export function reproduces(further: Observation, newer: Observation, older: readonly Observation[]): boolean {
  return [...further.facts.keys(), ...newer.facts.keys()].every((name) => {
    const wanted = newer.facts.get(name);
    const before = new Set(older.map(({ facts }) => facts.get(name)));
    return further.facts.get(name) === wanted || (before.size > 1 && before.has(wanted));
  });
}

/**
 * Takes the observations of both versions, by timing. A fact has changed if the versions share no value, or if the older
 * has only one, which the newer often lacks. That ignores a race whose outcome is open in both.
 */
export function changedFacts(older: readonly Observation[], newer: readonly Observation[]): Change[] {
  const names = new Set([...older[0].facts.keys(), ...newer[0].facts.keys()]);
  return [...names].flatMap((name) => {
    const [before, after] = [older, newer].map((runs) => runs.map(({ facts }) => facts.get(name) ?? ABSENT));
    const agreeing = after.filter((value) => before.includes(value)).length;
    const hasChanged = !before.includes(after[0]) && agreeing <= (new Set(before).size === 1 ? MAX_AGREEING : 0);
    return hasChanged ? [{ name, older: before[0], newer: after[0] }] : [];
  });
}

/** Other work has other costs, so they count only if the facts are equal. */
export function risenCosts(older: readonly Observation[], newer: readonly Observation[]): Change[] {
  if (changedFacts(older.slice(0, 1), newer.slice(0, 1)).length > 0) return [];
  return (Object.keys(SLACK) as Cost[]).flatMap((name) => {
    const before = Math.max(...older.map(({ costs }) => costs[name]));
    const after = Math.min(...newer.map(({ costs }) => costs[name]));
    return after > MAX_RATIO * before + SLACK[name]
      ? [{ name, older: `${before}`, newer: `${after}`, isCost: true }]
      : [];
  });
}

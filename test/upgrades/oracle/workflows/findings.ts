/** Traces the changes in a scenario to their cause, separates the intended ones, and shrinks the others. */
import { shrink } from "../../../workflows/generated/shrink.ts";
import { type Difference, INTENDED, type Intended, reconcile } from "../differences.ts";
import { type Change, compare, isAction, isOpenRace, observeOnce, type Pair } from "./compare.ts";
import { describe, type Scenario } from "./scenario.ts";

/**
 * `fact` is a cost, or the operator's action that makes the versions differ, or `NO_OPERATOR`. `older` and `newer` have a
 * line for each fact that has changed, and the action's own outcome is called "result".
 */
export interface Finding extends Difference {
  /** It ends with that action. */
  readonly plan: Scenario;
  /** The label of the action's call. */
  readonly call?: number;
}

export const NO_OPERATOR = "no operator";

/** Tell findings apart that have the same cause and the same ends. */
const SUBJECTS = [
  [/^step \S+ whose work was repeated.*$/, ", with a cleanup whose work was repeated"],
  [/^step \S+\/undo\b.*$/, ", with only a cleanup"],
  [/^race of \S+ with a late group/m, ", with a late group"],
  [/^start of /, ", with a start"],
] as const;

/**
 * Adds the operator's actions one at a time, in the order in which they happened, until the versions differ.
 * @param timings how many to try; default: all
 */
export async function findingsOf(pair: Pair, scenario: Scenario, timings?: number): Promise<Finding[]> {
  const changes = await compare(pair, scenario, timings);
  if (changes.every(({ isCost }) => isCost))
    return changes.map(({ name, older, newer }) => ({ ...planned(scenario), fact: name, older, newer }));
  const observations = [await observeOnce(pair.older, scenario, 0), await observeOnce(pair.newer, scenario, 0)];
  const actions = [...new Set(observations.flatMap(({ facts }) => [...facts.keys()]))].filter(isAction);
  for (let count = 0; count < actions.length; count++) {
    const plan = withActions(scenario, actions.slice(0, count));
    const earlier = (await compare(pair, plan, timings)).filter(({ isCost }) => !isCost);
    if (earlier.length > 0) return [await findingOf(pair, plan, actions[count - 1], earlier)];
  }
  return [await findingOf(pair, scenario, actions.at(-1), changes)];
}

/**
 * A call keeps its `resume()`, because its pause would hide what the actions in between have done.
 * @param names of facts, such as "call 2.1: order.wake()"
 */
function withActions(scenario: Scenario, names: readonly string[]): Scenario {
  const calls = scenario.calls?.flatMap((call) => {
    const count = names.filter((name) => name.startsWith(`call ${call.label}.`)).length;
    const actions = call.actions.filter((action, at) => at < count || action.endsWith(".resume()"));
    return count === 0 ? [] : [{ ...call, actions }];
  });
  return { ...scenario, calls };
}

function planned(plan: Scenario): Pick<Finding, "plan" | "scenario"> {
  return { plan, scenario: describe(plan) };
}

async function findingOf(pair: Pair, plan: Scenario, action: string | undefined, changes: Change[]): Promise<Finding> {
  const observations = [await observeOnce(pair.older, plan, 0), await observeOnce(pair.newer, plan, 0)];
  const noted = (name: string): string =>
    [name, ...new Set(observations.flatMap(({ notes }) => notes.get(name) ?? []))].join(" ");
  const lines = (side: "older" | "newer"): string =>
    changes.map((each) => `${each.name === action ? "result" : noted(each.name)}: ${each[side]}`).join("\n");
  const [, call, fact = NO_OPERATOR] = /^call (\d+)\S+ (.*)/.exec(noted(action ?? "")) ?? [];
  return { ...planned(plan), fact, older: lines("older"), newer: lines("newer"), ...(call && { call: Number(call) }) };
}

/** A call with an intended difference or an open race is dropped, and the rest of the scenario is compared again. */
export async function findUnlisted(
  pair: Pair,
  scenario: Scenario,
  intended: readonly Intended[] = INTENDED,
): Promise<Finding | undefined> {
  const findings = await findingsOf(pair, scenario);
  const [unlisted] = reconcile(pair.part, findings, intended).unlisted as Finding[];
  const explained = unlisted ? await explanationOf(pair, unlisted, intended) : findings[0];
  if (explained === undefined) return unlisted;
  if (explained.call === undefined) return undefined;
  const calls = scenario.calls?.filter(({ label }) => label !== explained.call);
  return await findUnlisted(pair, { ...scenario, calls }, intended);
}

/**
 * An intended difference that only some timings show is no change, but what follows from it can be one, and is then
 * traced to a later call. So this looks for the first difference in the first timing, and then for an open race.
 */
async function explanationOf(
  pair: Pair,
  finding: Finding,
  intended: readonly Intended[],
): Promise<Finding | undefined> {
  if (finding.call === undefined) return undefined;
  const [first] = await findingsOf(pair, finding.plan, 1);
  if (first?.call !== undefined && reconcile(pair.part, [first], intended).unlisted.length === 0) return first;
  return (await isOpenRace(pair, finding.plan, finding.call)) ? finding : undefined;
}

/** The cause of a finding, and how the first workflow ends on each version. Shrinking keeps it. */
export function kindOf({ fact, older, newer }: Finding): string {
  const ends = [older, newer].map((lines) => /^task w0(?: [^:]+)?: (\S+)/m.exec(lines)?.[1]);
  const subject = SUBJECTS.find(([line]) => line.test(older))?.[1] ?? "";
  return `${fact}${ends[0] === ends[1] ? "" : `: ${ends.join(" becomes ")}`}${subject}`;
}

/** Returns an unlisted finding of the same kind, from whose scenario no single part can be removed. */
export async function shrunk(pair: Pair, finding: Finding, intended: readonly Intended[] = INTENDED): Promise<Finding> {
  let smallest = finding;
  const fails = async (scenario: Scenario): Promise<boolean> => {
    if (scenario.calls?.some(({ delayMs, actions }) => delayMs === undefined || actions === undefined)) return false;
    const unlisted = reconcile(pair.part, await findingsOf(pair, scenario), intended).unlisted as Finding[];
    const same = unlisted.find((each) => kindOf(each) === kindOf(finding));
    smallest = same ?? smallest;
    return same !== undefined;
  };
  // Fewer workflows make every later candidate cheaper.
  for (let step = smallest.plan.copies ?? 0; step > 0; step >>= 1) {
    const { copies = 1 } = smallest.plan;
    if (copies > 1) await fails({ ...smallest.plan, copies: Math.max(1, copies - step) });
  }
  await shrink(smallest.plan, fails);
  return smallest;
}

export function report({ older, newer }: Pair, finding: Finding): string {
  const indented = (lines: string): string => lines.replace(/^/gm, "  ");
  return [
    kindOf(finding),
    `On ${older.name}:\n${indented(finding.older)}`,
    `On ${newer.name}:\n${indented(finding.newer)}`,
    finding.scenario,
    `// plan: ${JSON.stringify(finding.plan)}`,
  ].join("\n");
}

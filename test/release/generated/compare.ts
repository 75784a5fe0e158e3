/** Compares what a program does on two versions of the library. */
import { type History, positionIn } from "./history.ts";
import type { Library } from "./library.ts";
import type { Program } from "./program.ts";
import { check } from "./rules/index.ts";
import { type RunOptions, runPrograms } from "./runner.ts";
import { shrink } from "./shrink.ts";
import { mayAppear, mayVanish } from "./warning-changes.ts";

/** How often each version repeats a program that differs, for each jitter. */
const REPEATS = 5;
/** The larger one exceeds the time of the few writes by which two versions may differ. */
const JITTERS_MS = [0, 60];

export interface Version extends Pick<RunOptions, "plant"> {
  readonly library: Library;
  readonly history: History;
}

export interface Comparison {
  readonly verdict: "same" | "the release broke a rule" | "depends on timing" | "different";
  readonly differences: readonly string[];
}

/** A fact is a difference if it holds in every run of one version, and in no run of the other. */
export async function compare(release: Version, tree: Version): Promise<Comparison> {
  const [before, after] = [[release.history], [tree.history]];
  const differences = (): string[] => differencesOf(release.library, before, after);
  if (differences().length === 0) return { verdict: "same", differences: [] };
  const copiesOf = ({ history }: Version): Program[] => Array(REPEATS).fill(history.program);
  for (const jitterMs of [...JITTERS_MS, null]) {
    if (isExcused(release.library, before)) return { verdict: "the release broke a rule", differences: [] };
    if (differences().length === 0) return { verdict: "depends on timing", differences: [] };
    if (jitterMs === null) break;
    before.push(
      ...(await runPrograms(release.library, copiesOf(release), {
        jitterMs,
        ...(release.plant && { plant: release.plant }),
      })),
    );
    after.push(
      ...(await runPrograms(tree.library, copiesOf(tree), { jitterMs, ...(tree.plant && { plant: tree.plant }) })),
    );
  }
  return { verdict: "different", differences: differences() };
}

/** Whether a difference shows a task that fails, fails more often or stalls only on the tree. */
export function isWorse(difference: string): boolean {
  return /^only the tree: (the task had failure|\S+ is failed$|warned with QUORATE_NO_PROGRESS)/.test(difference);
}

/** Returns a smaller program that differs, as it runs on the tree. It tries only one timing. */
export async function shrunkDifference(
  release: Library,
  { library, history }: Version,
): Promise<{ history: History; differences: string[] }> {
  let smallest = { history, differences: [] as string[] };
  const differs = async (program: Program): Promise<boolean> => {
    const [before, after] = [await runPrograms(release, [program]), await runPrograms(library, [program])];
    const differences = isExcused(release, before) ? [] : differencesOf(release, before, after);
    if (differences.length > 0) smallest = { history: after[0] as History, differences };
    return differences.length > 0;
  };
  if (await differs(history.program)) await shrink(history.program, differs);
  return smallest;
}

function differencesOf(release: Library, before: readonly History[], after: readonly History[]): string[] {
  // Release 0.4 makes other guesses about the owners of these effects.
  const warned = (release.isLegacy ? after : []).flatMap((history) =>
    history.effects.filter(({ execution }) => history.isAmbiguous(execution)),
  );
  const vanished = onlyIn(before, after, codesOf).filter(
    (code) => !after.some((each) => mayVanish(release, code, each)),
  );
  const added = onlyIn(after, before, codesOf).filter((code) => !mayAppear(release, code));
  return [
    ...onlyIn(before, after, factsOf).map((fact) => `only the release: ${fact}`),
    ...onlyIn(after, before, factsOf).map((fact) => `only the tree: ${fact}`),
    ...vanished.map((code) => `only the release: warned with ${code}`),
    ...added.map((code) => `only the tree: warned with ${code}`),
  ].filter((fact) => !warned.some(({ key }) => fact.includes(`the effect ${key} is`)));
}

/** A broken rule excuses a difference, unless it is a false warning. For 0.4, any other finding does too. */
function isExcused({ isLegacy }: Library, histories: readonly History[]): boolean {
  return histories
    .flatMap(check)
    .some(({ kind, verdict }) => (isLegacy || verdict === "broken") && !kind.startsWith("path:"));
}

function onlyIn(
  these: readonly History[],
  others: readonly History[],
  read: (history: History) => Set<string>,
): string[] {
  const [[first = [], ...rest], excluded] = [these.map(read), others.map(read)];
  return [...first].filter(
    (fact) => rest.every((facts) => facts.has(fact)) && !excluded.some((facts) => facts.has(fact)),
  );
}

function codesOf({ warnings }: History): Set<string> {
  return new Set(warnings.map(({ code }) => code));
}

function factsOf({ executions, committed, tasks, runs, failures, messages }: History): Set<string> {
  return new Set([
    ...executions.map(({ id }) => `${id} ran`),
    ...Array.from(committed, ([key, { value }]) => `the effect ${key} is ${value}`),
    ...failures.map((_, index) => `the task had failure ${index + 1}`),
    ...messages.flatMap(({ answer }) => (answer === undefined ? [] : [`${answer} answered`])),
    ...[...tasks].flatMap(([id, { state, entries, published }]) => [
      `${runs.findLast(({ taskId }) => taskId === id)?.scope} is ${state}`,
      ...entries.flatMap(({ value }) => (positionIn(value) === value ? [`${value} was appended`] : [])),
      ...Array.from(published.values(), (value) => `${value} is published`),
    ]),
  ]);
}

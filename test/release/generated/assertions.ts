/** The check that the tests of generated programs share. */
import assert from "node:assert/strict";
import { compare } from "./compare.ts";
import { deploysOf, programsWith } from "./defaults.ts";
import { type History, ROOT_ID } from "./history.ts";
import { type Library, loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { check, knownFaultsOf, violationsOf } from "./rules/index.ts";
import { explain, runSeeds, shrunk } from "./seeds.ts";

/** The result of `knownFaultsOf` for each seed that has a known fault. */
export type PinnedFaults = Readonly<Record<number, readonly string[]>>;

/** Asserts that the seeds keep the rules, apart from exactly the pinned faults, and returns their histories. */
export async function assertRules(
  tree: Library,
  start: number,
  count: number,
  pinned: PinnedFaults,
): Promise<History[]> {
  const histories: History[] = [];
  for await (const [seed, history] of runSeeds(tree, start, count)) {
    const [violation] = violationsOf(history);
    if (violation) assert.fail(`${commandFor(seed)}\n${explain(await shrunk(tree, history, violation.kind))}`);
    histories.push(history);
  }
  assertPinned(histories, start, pinned);
  return histories;
}

/** Asserts that the seeds of `--memory --defaults 0.6` have no wrong result, and returns their histories. */
export async function assertDefaults(start: number, count: number, flag: "" | "--deploys" = ""): Promise<History[]> {
  const tree = inMemory(await loadMemoryLibrary());
  const histories: History[] = [];
  for await (const [seed, history] of runSeeds(tree, start, count, (flag ? deploysOf : programsWith)("0.6"))) {
    const wrong = check(history).find(({ verdict }) => verdict !== "tolerated");
    const command = `${commandFor(seed)} --memory --defaults 0.6 ${flag}`;
    if (wrong) assert.fail(`${command}\n${explain(await shrunk(tree, history, wrong.kind))}`);
    histories.push(history);
  }
  const done = histories.filter(({ tasks }) => tasks.get(ROOT_ID)?.state === "done");
  assert.ok(done.length > count / 2, `only ${done.length} of ${count} programs ended done`);
  return histories;
}

/** Fails if a known fault is new, or has vanished. */
export function assertPinned(histories: readonly History[], start: number, pinned: PinnedFaults): void {
  const faults = histories.map((history, index) => [start + index, knownFaultsOf(history)] as const);
  const found = Object.fromEntries(faults.filter(([, { length }]) => length > 0));
  const advice = "the known faults have changed: read docs/internals/generated-programs.md before you pin them";
  assert.deepEqual(found, pinned, `${advice}\nfound: ${JSON.stringify(found)}\npinned: ${JSON.stringify(pinned)}`);
}

/** Asserts that the release does the same for these seeds, unless it breaks a rule or timing explains it. */
export async function assertUnchanged(
  release: Library,
  tree: Library,
  start: number,
  histories: readonly History[],
): Promise<void> {
  let same = 0;
  for await (const [seed, before] of runSeeds(release, start, histories.length)) {
    const history = histories[seed - start] as History;
    const { verdict, differences } = await compare({ library: release, history: before }, { library: tree, history });
    if (verdict === "different") assert.fail([commandFor(seed), ...differences, explain(history)].join("\n"));
    if (verdict === "same") same++;
  }
  // 0.4 breaks rules in many programs.
  const share = release.isLegacy ? 0.75 : 0.85;
  assert.ok(same >= share * histories.length, `only ${same} of ${histories.length} programs needed no excuse`);
}

function commandFor(seed: number): string {
  return `node test/release/generated/main.ts --seed ${seed} --trace`;
}

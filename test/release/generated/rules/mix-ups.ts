/** Recognizes the two known faults in which a call takes the stored step of another call with its name. */
import { instructionsIn, type Script } from "../../../../src/simulator/cluster/steps/script.ts";
import type { History } from "../history.ts";
import { type Finding, knownFault } from "./finding.ts";

/** Turns the findings about such calls into known faults, and keeps all others as they are. */
export function explainMixUps(history: History, findings: readonly Finding[]): Finding[] {
  const catches = history.lossyReads.map(({ at }) => at).filter((at) => hasEqualBranches(history, at));
  const pairs = findings
    .filter(({ verdict }) => verdict === "broken")
    .map(({ positions }) => positions)
    .filter(([first = "", second]) => second !== undefined && areAlike(history, first, second));
  const branches = pairs.filter((pair) => catches.some((at) => areInBranches(history, at, pair))).flat();
  const items = pairs.filter((pair) => areAmbiguousItems(history, pair)).flat();
  return findings.map((finding) => {
    const { kind, detail, verdict, positions } = finding;
    if (verdict !== "broken" || positions.length === 0) return finding;
    if (positions.every((at) => catches.includes(at) || branches.includes(at)))
      return knownFault("swappedBranches", `${kind}: ${detail}`, ...positions);
    if (positions.every((at) => items.includes(at)))
      return knownFault("swappedItems", `${kind}: ${detail}`, ...positions);
    return finding;
  });
}

function areAlike(history: History, first: string, second: string): boolean {
  const scopeOf = (at: string): string => at.slice(0, at.lastIndexOf("/"));
  return scopeOf(first) === scopeOf(second) && history.nameAt(first) === history.nameAt(second);
}

/** If both branches of a catch begin with the same call, the second one does not leave the history. */
function hasEqualBranches(history: History, at: string): boolean {
  const [first, second] = branchesAt(history, at).map((branch) => callsIn(branch)[0]);
  return (
    first !== undefined &&
    first === second &&
    history.warnings.some(({ text }) => /a replay has read|is not declared/.test(text))
  );
}

function areInBranches(history: History, at: string, pair: readonly string[]): boolean {
  return branchesAt(history, at).every((branch) =>
    pair.some((call) => history.contains(at, call) && isIn(history, branch, call)),
  );
}

/** A limiter starts the next item after a failure. If the failed item's next step has that name too, the two look alike. */
function areAmbiguousItems(history: History, pair: readonly string[]): boolean {
  if (!history.warnings.some(({ code }) => code === "QUORATE_STEP_REUSED")) return false;
  return instructionsIn(history.program.script).some((map) => {
    if (map.kind !== "map" || map.limit === undefined) return false;
    const [first, ...rest] = callsIn(map.body);
    const hasFirstName = (at: string): boolean => `${history.instructionAt(at)?.kind} ${history.nameAt(at)}` === first;
    return rest.some((name) => name === first) && pair.every((at) => isIn(history, map.body, at) && hasFirstName(at));
  });
}

function branchesAt(history: History, at: string): Script[] {
  const instruction = history.instructionAt(at);
  return instruction?.kind === "try" ? [instruction.recovery ?? [], instruction.otherwise ?? []] : [];
}

function isIn(history: History, script: Script, at: string): boolean {
  return instructionsIn(script).some((each) => each === history.instructionAt(at));
}

function callsIn(script: Script): string[] {
  return instructionsIn(script).flatMap((each) => ("name" in each ? [`${each.kind} ${each.name}`] : []));
}

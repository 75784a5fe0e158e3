/** The rules that every generated program must keep. `docs/internals/generated-programs.md` lists their exemptions. */
import { instructionsIn, type Script } from "../../../../src/simulator/cluster/steps/script.ts";
import type { History } from "../history.ts";
import { attempts, cleanups, outcome } from "./endings.ts";
import { type Finding, type Findings, tolerated } from "./finding.ts";
import { messages, requests } from "./messages.ts";
import { decisions, identity, once, path } from "./replays.ts";
import { effects, outputs } from "./writes.ts";

export const RULES: Record<string, (history: History) => Findings> = {
  once,
  identity,
  decisions,
  effects,
  outputs,
  messages,
  requests,
  attempts,
  cleanups,
  outcome,
  path,
};

/** Returns the findings of all rules. Each `kind` begins with the name of its rule. */
export function check(history: History): Finding[] {
  const findings = Object.entries(RULES).flatMap(([name, rule]) =>
    Array.from(rule(history), (finding) => ({ ...finding, kind: `${name}: ${finding.kind}` })),
  );
  const changed = findings.find(({ kind }) => kind === "decisions: the test of an error changed");
  if (changed && hasEqualBranches(history, changed)) {
    return [
      tolerated(
        "decisions: a lost part of an error swapped branches with one step name, with a warning",
        changed.detail,
      ),
    ];
  }
  const swap = findings.find(({ kind }) => /a call got another's|two steps shared a key/.test(kind));
  // The other findings follow from that one.
  return swap && hasAmbiguousName(history)
    ? [tolerated("identity: a retry swapped two steps of one name under a limiter, with a warning", swap.detail)]
    : findings;
}

/** If both branches of a catch begin with the same call, the second one does not leave the history. */
function hasEqualBranches(history: History, { detail }: Finding): boolean {
  const instruction = history.instructionAt(detail.split(":")[0] ?? "");
  if (instruction?.kind !== "try" || history.lossyReads.length === 0) return false;
  const [first, second] = [instruction.recovery, instruction.otherwise].map((branch = []) => callsIn(branch)[0]);
  return (
    first !== undefined &&
    first === second &&
    history.warnings.some(({ text }) => /a replay has read|is not declared/.test(text))
  );
}

function callsIn(script: Script): string[] {
  return instructionsIn(script).flatMap((each) => ("name" in each ? [`${each.kind} ${each.name}`] : []));
}

/** A limiter starts the next item after a failure. If the failed item's next step has that name too, the two look alike. */
function hasAmbiguousName({ program, warnings }: History): boolean {
  if (!warnings.some(({ code }) => code === "QUORATE_STEP_REUSED")) return false;
  return instructionsIn(program.script).some((map) => {
    if (map.kind !== "map" || map.limit === undefined) return false;
    const [first, ...rest] = callsIn(map.body);
    return rest.some((name) => name === first);
  });
}

export function violationsOf(history: History): Finding[] {
  return check(history).filter(({ isTolerated }) => !isTolerated);
}

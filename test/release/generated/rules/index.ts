/** The rules that every generated program must keep. `docs/internals/generated-programs.md` lists their exemptions. */
import { instructionsIn } from "../../../../src/simulator/cluster/steps/script.ts";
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
  const swap = findings.find(({ kind }) => /a call got another's|two steps shared a key/.test(kind));
  // The other findings follow from that one.
  return swap && hasAmbiguousName(history)
    ? [tolerated("identity: a retry swapped two steps of one name under a limiter, with a warning", swap.detail)]
    : findings;
}

/** A limiter starts the next item after a failure. If the failed item's next step has that name too, the two look alike. */
function hasAmbiguousName({ program, warnings }: History): boolean {
  if (!warnings.some(({ code }) => code === "QUORATE_STEP_REUSED")) return false;
  return instructionsIn(program.script).some((map) => {
    if (map.kind !== "map" || map.limit === undefined) return false;
    const [first, ...rest] = instructionsIn(map.body).flatMap((each) =>
      "name" in each ? [`${each.kind} ${each.name}`] : [],
    );
    return rest.some((name) => name === first);
  });
}

export function violationsOf(history: History): Finding[] {
  return check(history).filter(({ isTolerated }) => !isTolerated);
}

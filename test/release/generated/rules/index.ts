/** The rules that every generated program must keep. `docs/internals/generated-programs.md` lists their exemptions. */
import type { History } from "../history.ts";
import { errors, refusals } from "./defaults.ts";
import { attempts, cleanups, outcome } from "./endings.ts";
import type { Finding, Findings } from "./finding.ts";
import { messages, requests } from "./messages.ts";
import { explainMixUps } from "./mix-ups.ts";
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

/** Returns the findings of all rules. Each `kind` begins with the name of its rule, unless it is a known fault. */
export function check(history: History): Finding[] {
  const findings = Object.entries(history.program.defaults ? { ...RULES, refusals, errors } : RULES).flatMap(
    ([name, rule]) =>
      Array.from(rule(history), (finding) =>
        finding.verdict === "known fault" ? finding : { ...finding, kind: `${name}: ${finding.kind}` },
      ),
  );
  if (!history.hasOnlyDefaults) return explainMixUps(history, findings);
  return findings.map((each) => (each.verdict === "known fault" ? { ...each, verdict: "broken" } : each));
}

/** Returns the wrong results that are not known faults. A test must also pin `knownFaultsOf`. */
export function violationsOf(history: History): Finding[] {
  return check(history).filter(({ verdict }) => verdict === "broken");
}

/** Returns each known fault with its positions, in the form that tests pin. */
export function knownFaultsOf(history: History): string[] {
  const faults = check(history).filter(({ verdict }) => verdict === "known fault");
  return Array.from(
    Map.groupBy(faults, ({ kind }) => kind),
    ([kind, group]) => {
      const positions = new Set(group.flatMap((each) => each.positions));
      return `${kind}: ${[...positions].sort().join(", ")}`;
    },
  ).sort();
}

/** The rules that every generated program must keep. `test/workflows/generated/README.md` lists their exemptions. */
import type { History } from "../history.ts";
import { attempts, cleanups, outcome } from "./endings.ts";
import { type Finding, type Findings, tolerated } from "./finding.ts";
import { locks } from "./locks.ts";
import { cancellations, snoozes, unhandled } from "./lost-work.ts";
import { messages, requests } from "./messages.ts";
import { refunds } from "./refunds.ts";
import { errors, refusals } from "./refusals.ts";
import { decisions, identity, once, path, sameNameInBothBranches } from "./replays.ts";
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
  refunds,
  cancellations,
  snoozes,
  unhandled,
  outcome,
  path,
  refusals,
  errors,
  locks,
};

/** Returns the findings of all rules. Each `kind` begins with the name of its rule. */
export function check(history: History): Finding[] {
  // It may then take another branch, which no later worker can repair.
  const guess = history.lossyReads.find(({ isByOldRelease }) => isByOldRelease);
  if (guess) return [tolerated("not checked: the release tested what an error's copy has lost", guess.at)];
  // Its calls are those of a handler that follows its history.
  const shared = sameNameInBothBranches(history);
  if (shared) return [tolerated("not checked: both branches for an unlisted class began with one name", shared.at)];
  return Object.entries(RULES).flatMap(([name, rule]) =>
    Array.from(rule(history), (finding) => ({ ...finding, kind: `${name}: ${finding.kind}` })),
  );
}

export function violationsOf(history: History): Finding[] {
  return check(history).filter(({ verdict }) => verdict === "broken");
}

/**
 * Checks the outcomes of calls and transfers against the committed sequences. They are linearizable if each change is committed
 * before its acknowledgement, and each other reply shows a state that was current at some moment of its call.
 */
import type { Attempt, EntityHistory, Run, Transfer } from "../../entities/history.ts";
import type { Violation } from "../../history.ts";
import { violation } from "../describe.ts";
import { type Commit, type Commits, LINEARIZABLE, lengthAt, runText } from "./commits.ts";

const ONCE = "each call of an entity takes effect once";
const ATOMIC = "transfers between entities are atomic";

export function checkCallsOnce({ attempts }: EntityHistory, { byRun }: Commits): Violation | null {
  const effects = Map.groupBy(byRun.values(), ({ run }) => run.operation);
  for (const [operation, own] of Map.groupBy(attempts, (attempt) => attempt.operation)) {
    const [effect, again] = effects.get(operation) ?? [];
    const lines = own.map(attemptText);
    if (again !== undefined) return violation(ONCE, `${runText(again.run)} has taken effect before`, lines);
    if (own.some(({ outcome }) => outcome.type === "changed" && outcome.run !== effect?.run.index))
      return violation(ONCE, `${operation} has returned a result that was not stored`, lines);
    if (effect !== undefined && !own.some(({ outcome }) => outcome.type === "changed" || outcome.type === "unknown"))
      return violation(ONCE, `${runText(effect.run)} has taken effect, although it failed`, lines);
  }
  return null;
}

export function checkTransfers({ transfers, runs }: EntityHistory, { byRun }: Commits): Violation | null {
  const stored = Map.groupBy(byRun.keys(), (index) => runs[index]?.operation.split(":")[0]);
  for (const { name, tries, outcome } of transfers) {
    const own = stored.get(name) ?? [];
    const last = tries.at(-1) ?? [];
    const isWhole = own.length > 0 && own.length === last.length && last.every((index) => byRun.has(index));
    if (own.length === 0 ? outcome !== "committed" : isWhole && outcome !== "aborted") continue;
    const lines = own.map((index) => runText(runs[index] as Run));
    return violation(ATOMIC, `${name} is ${outcome}, and ${own.length} of its ${last.length} calls were stored`, lines);
  }
  return null;
}

export function checkLinearizable(history: EntityHistory, commits: Commits): Violation | null {
  const visibleFrom = visibilityOf(history.transfers, commits);
  for (const attempt of history.attempts) {
    const problem = problemOf(attempt, history.runs, commits, visibleFrom);
    if (problem !== null) return violation(LINEARIZABLE, `${attemptText(attempt)} ${problem}`);
  }
  return null;
}

function problemOf(
  { operation, account, invoked, returned, outcome }: Attempt,
  runs: readonly Run[],
  commits: Commits,
  visibleFrom: (commit: Commit) => number,
): string | null {
  if (returned === null || outcome.type === "refused" || outcome.type === "unknown") return null;
  let head = outcome.type === "read" ? outcome.head : outcome.run;
  if (outcome.type === "unchanged") head = (runs[head] as Run).parent;
  const [sequence, length] = [commits.byAccount.get(account) ?? [], lengthAt(commits, head)];
  if (length === null) return `has seen the state of run ${head}, which was never stored`;
  if ((sequence[length - 1]?.committed.order ?? 0) > returned.order) return `has seen run ${head} before its commit`;
  // A repetition gets the first result, however old that is.
  if (outcome.type === "changed") return null;
  const missed = sequence.slice(length).find((commit) => visibleFrom(commit) < invoked.order);
  if (missed !== undefined) return `has missed ${runText(missed.run)}, of revision ${missed.revision}`;
  const first = sequence.slice(0, length).find(({ run }) => run.operation === operation);
  return first === undefined ? null : `has not got the result of ${runText(first.run)}`;
}

/** Returns from which event a commit must be seen. A transfer must be seen everywhere once any part or its caller shows it. */
function visibilityOf(transfers: readonly Transfer[], { byRun }: Commits): (commit: Commit) => number {
  const earlier = new Map<number, number>();
  for (const { tries, returned, outcome } of transfers) {
    const runs = tries.at(-1) ?? [];
    const orders = runs.flatMap((index) => byRun.get(index)?.committed.order ?? []);
    if (outcome === "committed" && returned !== null) orders.push(returned.order);
    for (const index of runs) earlier.set(index, Math.min(...orders));
  }
  return ({ run, committed }) => earlier.get(run.index) ?? committed.order;
}

function attemptText({ operation, account, client, invoked, returned, outcome }: Attempt): string {
  const times = `${invoked.at.toFixed(1)} to ${returned?.at.toFixed(1) ?? "-"} ms`;
  return `${operation} of ${account} by ${client} (${times}, ${JSON.stringify(outcome)})`;
}

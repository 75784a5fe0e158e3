/** Checks the workload of `entities/operations.ts` against the guarantees of entities. */
import type { Coverage } from "../../coverage.ts";
import { type EntityHistory, OPENING_BALANCE } from "../../entities/history.ts";
import type { ReferenceHistory, Violation } from "../../history.ts";
import { violation } from "../describe.ts";
import { checkCallsOnce, checkLinearizable, checkTransfers } from "./calls.ts";
import { type Commits, commitsOf } from "./commits.ts";
import { checkAlarms, checkMessages, checkTasks } from "./effects.ts";

/** Call it after all alarms, messages and transactions have ended. */
export function checkEntities(
  history: EntityHistory,
  reference: Pick<ReferenceHistory, "changes">,
  coverage: Coverage,
): Violation | null {
  const commits = commitsOf(history.runs, reference);
  if ("property" in commits) return commits;
  countPaths(history, commits, coverage);
  for (const check of [checkCallsOnce, checkTransfers, checkLinearizable, checkAlarms, checkMessages, checkTasks]) {
    const found = check(history, commits);
    if (found !== null) return found;
  }
  const excess = commits.states.values().reduce((sum, { balance }) => sum + balance - OPENING_BALANCE, 0);
  return excess === 0 ? null : violation("the total balance is constant", `the total has changed by ${excess}`);
}

function countPaths(history: EntityHistory, { byRun }: Commits, coverage: Coverage): void {
  const hit = (name: string): void => coverage.hit(`entities: ${name}`);
  const stored = new Set(byRun.values().map(({ run }) => run.operation));
  const returned = new Set<number>();
  for (const { operation, outcome } of history.attempts) {
    if (outcome.type === "unknown") hit(stored.has(operation) ? "unknown call stored" : "unknown call not stored");
    if (outcome.type === "refused") hit(`call refused with ${outcome.code}`);
    if (outcome.type !== "changed") continue;
    hit(returned.has(outcome.run) ? "first result repeated" : "call acknowledged");
    returned.add(outcome.run);
  }
  for (const { index, kind, operation } of history.runs) {
    if (byRun.has(index) && kind !== "call") hit(`${kind} stored`);
    if (!byRun.has(index) && stored.has(operation)) hit(`${kind} run again`);
  }
  for (const _ of history.failedMessages) hit("message failed");
  for (const { tries, outcome } of history.transfers) {
    const stores = new Set(tries.at(-1)?.map((index) => history.runs[index]?.account.includes("/")));
    hit(outcome === "committed" && stores.size > 1 ? "transfer between stores" : `transfer ${outcome}`);
  }
}

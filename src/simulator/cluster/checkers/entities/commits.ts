/** Derives from the committed records which runs have taken effect, and requires that they form one sequence for each account. */
import { textOf } from "../../../../shared/wire/byte-string.ts";
import { type AccountState, ENTITY_NAME, NO_RUN, type Run } from "../../entities/history.ts";
import type { EventTime, ReferenceHistory, Violation } from "../../history.ts";
import { violation } from "../describe.ts";

export interface Commit {
  readonly run: Run;
  /** Its index in the sequence of its account. */
  readonly position: number;
  readonly committed: EventTime;
  readonly revision: number;
}

export interface Commits {
  /** By the index of the run. */
  readonly byRun: ReadonlyMap<number, Commit>;
  readonly byAccount: ReadonlyMap<string, readonly Commit[]>;
  /** The last stored state of each account. */
  readonly states: ReadonlyMap<string, AccountState>;
}

export const LINEARIZABLE = "calls of entities are linearizable";
const RECORDS = `entity/${ENTITY_NAME}//state/`;

export function commitsOf(runs: readonly Run[], reference: Pick<ReferenceHistory, "changes">): Commits | Violation {
  const byRun = new Map<number, Commit>();
  const byAccount = new Map<string, Commit[]>();
  const states = new Map<string, AccountState>();
  for (const { events, committed, revision } of reference.changes) {
    for (const { type, kv } of events) {
      // The key of a lock ends with the key that it locks.
      if (type !== "put" || !kv.key.includes(RECORDS) || kv.key.includes("txn/")) continue;
      const account = kv.key.replace(RECORDS, "");
      const state = JSON.parse(textOf(kv.value.slice(kv.value.indexOf("\n") + 1))) as AccountState;
      const added = runsSince(states.get(account)?.head ?? NO_RUN, state.head, runs);
      if (added === null)
        return violation(LINEARIZABLE, `the write of ${account} at revision ${revision} has undone an earlier one`);
      const sequence = byAccount.get(account) ?? [];
      for (const run of added) {
        const commit = { run, position: sequence.length, committed, revision };
        sequence.push(commit);
        byRun.set(run.index, commit);
      }
      byAccount.set(account, sequence);
      states.set(account, state);
    }
  }
  return { byRun, byAccount, states };
}

/** Returns the runs that lead from one state to another, or null if the second does not follow from the first. */
function runsSince(from: number, to: number, runs: readonly Run[]): Run[] | null {
  const found: Run[] = [];
  for (let head = to; head !== from;) {
    const run = runs[head];
    if (run === undefined) return null;
    found.push(run);
    head = run.parent;
  }
  return found.reverse();
}

/** Returns how many commits of its account a state includes, or null if it was never committed. */
export function lengthAt({ byRun }: Commits, head: number): number | null {
  if (head === NO_RUN) return 0;
  const commit = byRun.get(head);
  return commit === undefined ? null : commit.position + 1;
}

export function runText({ index, operation, account, now }: Run): string {
  return `${operation} (run ${index} on ${account}, at ${now})`;
}

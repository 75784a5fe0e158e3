/** Extracts the transactions that each participant actually committed, in commit order. */
import type { ReferenceHistory } from "../../history.ts";
import { ACCOUNTS, OTHER_STORE, STORE, type TransactionHistory } from "../../transactions/history.ts";
import { STORE_PREFIX } from "../../transactions/prefixed-store.ts";
import type { Balance, DatabaseEntry } from "../../transactions/sim-database-state.ts";

/** The writes that one transaction committed in one participant. */
export interface Commit {
  readonly name: string;
  readonly writes: ReadonlyMap<string, Balance>;
}

export interface ParticipantCommits {
  readonly participant: string;
  readonly commits: readonly Commit[];
}

export function commitsByParticipant(
  { databases }: TransactionHistory,
  reference: ReferenceHistory,
): readonly ParticipantCommits[] {
  return [
    { participant: STORE, commits: commitsOfStore(reference, ACCOUNTS) },
    { participant: OTHER_STORE, commits: commitsOfStore(reference, `${STORE_PREFIX}${ACCOUNTS}`) },
    ...databases.map(({ name, entries }) => ({ participant: name, commits: commitsOfDatabase(entries) })),
  ];
}

function commitsOfStore({ changes }: ReferenceHistory, prefix: string): Commit[] {
  const commits: Commit[] = [];
  for (const { events } of changes) {
    const written = events.filter(({ type, kv }) => type === "put" && kv.key.startsWith(prefix));
    const byName = new Map<string, Map<string, Balance>>();
    for (const { kv } of written) {
      const balance = JSON.parse(kv.value) as Balance;
      const writes = byName.get(balance.by) ?? new Map<string, Balance>();
      byName.set(balance.by, writes.set(kv.key.slice(prefix.length), balance));
    }
    for (const [name, writes] of byName) commits.push({ name, writes });
  }
  return commits;
}

function commitsOfDatabase(entries: readonly DatabaseEntry[]): Commit[] {
  const prepared = new Map<string, Commit>();
  const commits: Commit[] = [];
  for (const entry of entries) {
    if (entry.is === "record") continue;
    const { name } = entry;
    const share = "share" in entry ? { name, writes: new Map(entry.share.writes) } : prepared.get(name);
    if (share === undefined) continue;
    if (entry.is === "prepared") prepared.set(name, share);
    else prepared.delete(name);
    if (entry.is === "committed" || entry.is === "committed alone") commits.push(share);
  }
  return commits.filter(({ writes }) => writes.size > 0);
}

/** What each place has really done: the commits of transactions in it, in their order. */
import type { Truth } from "../../history.ts";
import { ACCOUNTS, OTHER_STORE, STORE, type TransactionHistory } from "../../transactions/history.ts";
import { ANNEX } from "../../transactions/prefixed-store.ts";
import type { Balance, VaultEntry } from "../../transactions/sim-database-state.ts";

/** One transaction's share in one place. */
export interface Commit {
  readonly name: string;
  readonly writes: ReadonlyMap<string, Balance>;
}

export interface Book {
  readonly place: string;
  readonly commits: readonly Commit[];
}

export function booksOf({ vaults }: TransactionHistory, truth: Truth): readonly Book[] {
  return [
    { place: STORE, commits: commitsOfStore(truth, ACCOUNTS) },
    { place: OTHER_STORE, commits: commitsOfStore(truth, `${ANNEX}${ACCOUNTS}`) },
    ...vaults.map(({ name, entries }) => ({ place: name, commits: commitsOfVault(entries) })),
  ];
}

function commitsOfStore({ changes }: Truth, prefix: string): Commit[] {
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

function commitsOfVault(entries: readonly VaultEntry[]): Commit[] {
  const promised = new Map<string, Commit>();
  const commits: Commit[] = [];
  for (const entry of entries) {
    if (entry.is === "record") continue;
    const { name } = entry;
    const share = "share" in entry ? { name, writes: new Map(entry.share.writes) } : promised.get(name);
    if (share === undefined) continue;
    if (entry.is === "prepared") promised.set(name, share);
    else promised.delete(name);
    if (entry.is === "committed" || entry.is === "committed alone") commits.push(share);
  }
  return commits.filter(({ writes }) => writes.size > 0);
}

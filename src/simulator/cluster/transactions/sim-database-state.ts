/**
 * The state of a simulated database: its accounts and prepared branches. It is derived only from log entries, so
 * replaying the log after a crash restores the same state.
 */

/**
 * An account's balance `n`, and the transaction `by` that wrote it. Transaction names are unique, so `by` identifies
 * the version.
 */
export interface Balance {
  readonly n: number;
  readonly by: string;
}

/** The reads and writes of a transaction's branch in one database. */
export interface ReadWriteSet {
  /** Each account read, with the transaction that wrote that version (null if it had never been written). */
  readonly reads: readonly (readonly [account: string, by: string | null])[];
  readonly writes: readonly (readonly [account: string, balance: Balance])[];
}

/** A log entry, tagged by `is`. Entries are written as JSON, so a tag of another length would change every seed's run. */
export type DatabaseEntry =
  | { readonly is: "prepared"; readonly name: string; readonly share: ReadWriteSet }
  /** The end of a prepared branch. `by` is the process that requested it. */
  | { readonly is: "committed" | "aborted"; readonly name: string; readonly by?: string }
  /** A three-phase record was written, or deleted (null). */
  | { readonly is: "record"; readonly name: string; readonly text: string | null }
  /** A one-phase commit, without a preceding prepare. */
  | { readonly is: "committed alone"; readonly name: string; readonly share: ReadWriteSet };

export class SimDatabaseState {
  readonly entries: DatabaseEntry[] = [];
  readonly records: Map<string, string> = new Map();
  readonly finished: Set<string> = new Set();
  readonly #balances = new Map<string, Balance>();
  readonly #prepared = new Map<string, ReadWriteSet>();

  /** The names of the prepared branches, in the order in which they were prepared. */
  get prepared(): readonly string[] {
    return [...this.#prepared.keys()];
  }

  /** Returns the balances of the given accounts, omitting those that were never written. */
  balancesOf(accounts: readonly string[]): [account: string, balance: Balance][] {
    return accounts.flatMap((account): [string, Balance][] => {
      const balance = this.#balances.get(account);
      return balance === undefined ? [] : [[account, balance]];
    });
  }

  /** Returns the conflict that prevents a branch from being prepared, or null if there is none. */
  findConflict({ reads, writes }: ReadWriteSet): string | null {
    for (const [account, by] of reads) {
      if ((this.#balances.get(account)?.by ?? null) !== by) return `${account} was changed since it was read`;
    }
    const written = new Set(writes.map(([account]) => account));
    const touched = new Set([...written, ...reads.map(([account]) => account)]);
    for (const [name, other] of this.#prepared) {
      if (other.writes.some(([account]) => touched.has(account))) return `${name} is about to change it`;
      if (other.reads.some(([account]) => written.has(account))) return `${name} read it and is still pending`;
    }
    return null;
  }

  add(entry: DatabaseEntry): void {
    this.entries.push(entry);
    const { name } = entry;
    if (entry.is === "record") {
      if (entry.text === null) this.records.delete(name);
      else this.records.set(name, entry.text);
      return;
    }
    if (entry.is === "prepared") {
      this.#prepared.set(name, entry.share);
      return;
    }
    const share = entry.is === "committed alone" ? entry.share : this.#prepared.get(name);
    this.#prepared.delete(name);
    this.finished.add(name);
    if (entry.is === "aborted") return;
    for (const [account, balance] of share?.writes ?? []) this.#balances.set(account, balance);
  }
}

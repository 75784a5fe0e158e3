/**
 * What a vault knows: accounts, and branches that are prepared. Made of its entries alone, so that the same entries give
 * the same vault after a crash.
 */

/** What an account has, and the transaction that wrote it: unique, so it says which version this is. */
export interface Balance {
  readonly n: number;
  readonly by: string;
}

/** What a transaction did in a vault. */
export interface ReadWriteSet {
  /** Who wrote what was read; null: nobody had. */
  readonly reads: readonly (readonly [account: string, by: string | null])[];
  readonly writes: readonly (readonly [account: string, balance: Balance])[];
}

export type DatabaseEntry =
  | { readonly is: "prepared"; readonly name: string; readonly share: ReadWriteSet }
  /** The end of a prepared branch. `by` is the process that requested it. */
  | { readonly is: "committed" | "aborted"; readonly name: string; readonly by?: string }
  /** A three-phase record was written, or deleted (null). */
  | { readonly is: "record"; readonly name: string; readonly text: string | null }
  /** Without a promise before. */
  | { readonly is: "committed alone"; readonly name: string; readonly share: ReadWriteSet };

export class SimDatabaseState {
  readonly entries: DatabaseEntry[] = [];
  readonly records: Map<string, string> = new Map();
  readonly finished: Set<string> = new Set();
  readonly #balances = new Map<string, Balance>();
  readonly #prepared = new Map<string, ReadWriteSet>();

  /** In the order in which they were prepared. */
  get prepared(): readonly string[] {
    return [...this.#prepared.keys()];
  }

  /** Those that somebody has written. */
  balancesOf(accounts: readonly string[]): [account: string, balance: Balance][] {
    return accounts.flatMap((account): [string, Balance][] => {
      const balance = this.#balances.get(account);
      return balance === undefined ? [] : [[account, balance]];
    });
  }

  /** Why a share can't be promised; null: it can. */
  findConflict({ reads, writes }: ReadWriteSet): string | null {
    for (const [account, by] of reads) {
      if ((this.#balances.get(account)?.by ?? null) !== by) return `${account} was changed since it was read`;
    }
    const written = new Set(writes.map(([account]) => account));
    const touched = new Set([...written, ...reads.map(([account]) => account)]);
    for (const [name, other] of this.#prepared) {
      if (other.writes.some(([account]) => touched.has(account))) return `${name} is about to change it`;
      if (other.reads.some(([account]) => written.has(account))) return `${name} has read it and is still prepared`;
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

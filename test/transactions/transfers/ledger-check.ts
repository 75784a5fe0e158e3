/** What workers said of their transfers, and whether that is what the accounts say. */
import { ACCOUNTS_EACH, BALANCE, type Fate, type Move, PLACES, type Place, type Transfer } from "./messages.ts";

interface Entry {
  readonly transfer: Transfer;
  /** Null: its worker was killed before it heard. */
  fate: Fate | null;
}

/** What is in one place at the end. */
export interface Contents {
  /** By account. */
  readonly balances: ReadonlyMap<number, number>;
  /** Transfers that have touched it. */
  readonly made: ReadonlySet<string>;
}

export class Books {
  readonly #entries = new Map<string, Entry>();
  /** Why transfers were aborted, or are unknown. */
  readonly reasons: Map<string, number> = new Map();

  begins(transfer: Transfer): void {
    this.#entries.set(transfer.id, { transfer, fate: null });
  }

  ended(id: string, fate: Fate, why: string): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) throw new Error(`the transfer ${id} ended without a beginning`);
    entry.fate = fate;
    if (why === "") return;
    const reason = `${fate}: ${why.slice(0, 60)}`;
    this.reasons.set(reason, (this.reasons.get(reason) ?? 0) + 1);
  }

  /** `null`: of those who were killed. */
  count(fate: Fate | null): number {
    return [...this.#entries.values()].filter((entry) => entry.fate === fate).length;
  }

  /** How many committed transfers have touched so many places. */
  countOver(places: number): number {
    const over = [...this.#entries.values()].filter(
      ({ fate, transfer }) => fate === "committed" && placesOf(transfer).size === places,
    );
    return over.length;
  }

  /** Each is a sentence; none: all is well. */
  faults(contents: ReadonlyMap<Place, Contents>): readonly string[] {
    const faults: string[] = [];
    const made: Transfer[] = [];
    for (const { transfer, fate } of this.#entries.values()) {
      const places = [...placesOf(transfer)];
      const seen = places.filter((place) => contents.get(place)?.made.has(transfer.id) === true);
      const what = `${transfer.id} (${fate ?? "its worker was killed"}), over ${places.join(", ")}`;
      if (seen.length > 0 && seen.length < places.length) faults.push(`${what}: made only at ${seen.join(", ")}`);
      if (fate === "committed" && seen.length === 0) faults.push(`${what}: was acknowledged, and is lost`);
      if (fate === "aborted" && seen.length > 0) faults.push(`${what}: was aborted, and is made at ${seen.join(", ")}`);
      if (seen.length === places.length) made.push(transfer);
    }
    for (const [place, { balances, made: ids }] of contents) {
      for (const id of ids) if (!this.#entries.has(id)) faults.push(`${place} has ${id}, which nobody has begun`);
      for (let account = 0; account < ACCOUNTS_EACH; account++) {
        const expected = BALANCE + sum(made.flatMap(({ moves }) => moves.filter(isAt(place, account))));
        const found = balances.get(account);
        if (found !== expected) faults.push(`account ${account} of ${place} has ${found}, and should have ${expected}`);
      }
    }
    return faults;
  }

  /** Of the accounts of all places together. */
  static total(contents: ReadonlyMap<Place, Contents>): number {
    return [...contents.values()].flatMap(({ balances }) => [...balances.values()]).reduce((all, one) => all + one, 0);
  }

  static readonly TOTAL: number = PLACES.length * ACCOUNTS_EACH * BALANCE;
}

function placesOf({ moves }: Transfer): ReadonlySet<Place> {
  return new Set(moves.map(({ place }) => place));
}

function isAt(place: Place, account: number): (move: Move) => boolean {
  return (move) => move.place === place && move.account === account;
}

function sum(moves: readonly Move[]): number {
  return moves.reduce((all, { by }) => all + by, 0);
}

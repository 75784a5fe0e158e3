/** Records the transfer outcomes that workers report, and checks them against the final state of the accounts. */
import {
  ACCOUNTS_PER_PARTICIPANT,
  INITIAL_BALANCE,
  type Move,
  type Outcome,
  PARTICIPANTS,
  type ParticipantName,
  type Transfer,
} from "./messages.ts";

interface Entry {
  readonly transfer: Transfer;
  /** Null if the worker has reported no outcome, for example because it was killed first. */
  outcome: Outcome | null;
}

/** The final state of one participant. */
export interface Contents {
  /** Balances by account number. */
  readonly balances: ReadonlyMap<number, number>;
  /** IDs of the transfers that were applied in this participant. */
  readonly applied: ReadonlySet<string>;
}

export class Ledger {
  readonly #entries = new Map<string, Entry>();
  /** Number of aborted or unknown outcomes, by reason. */
  readonly reasons: Map<string, number> = new Map();

  recordStart(transfer: Transfer): void {
    this.#entries.set(transfer.id, { transfer, outcome: null });
  }

  recordOutcome(id: string, outcome: Outcome, cause: string): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) throw new Error(`transfer ${id} ended but was never started`);
    entry.outcome = outcome;
    if (cause === "") return;
    const reason = `${outcome}: ${cause.slice(0, 60)}`;
    this.reasons.set(reason, (this.reasons.get(reason) ?? 0) + 1);
  }

  /**
   * Counts the transfers with this outcome. `null` counts those without a reported outcome, such as those of killed
   * workers.
   */
  count(outcome: Outcome | null): number {
    return [...this.#entries.values()].filter((entry) => entry.outcome === outcome).length;
  }

  /** Counts the committed transfers that involved exactly `participantCount` participants. */
  countCommittedAcross(participantCount: number): number {
    const matching = [...this.#entries.values()].filter(
      ({ outcome, transfer }) => outcome === "committed" && participantsOf(transfer).size === participantCount,
    );
    return matching.length;
  }

  /** Returns a description of each inconsistency between the reported outcomes and `contents`, or an empty array. */
  findViolations(contents: ReadonlyMap<ParticipantName, Contents>): readonly string[] {
    const violations: string[] = [];
    const applied: Transfer[] = [];
    for (const { transfer, outcome } of this.#entries.values()) {
      const participants = [...participantsOf(transfer)];
      const seen = participants.filter((participant) => contents.get(participant)?.applied.has(transfer.id) === true);
      const description = `${transfer.id} (${outcome ?? "its worker was killed"}), across ${participants.join(", ")}`;
      if (seen.length > 0 && seen.length < participants.length)
        violations.push(`${description}: applied only in ${seen.join(", ")}`);
      if (outcome === "committed" && seen.length === 0)
        violations.push(`${description}: was acknowledged, but is lost`);
      if (outcome === "aborted" && seen.length > 0)
        violations.push(`${description}: was aborted, but is applied in ${seen.join(", ")}`);
      if (seen.length === participants.length) applied.push(transfer);
    }
    for (const [participant, { balances, applied: ids }] of contents) {
      for (const id of ids)
        if (!this.#entries.has(id)) violations.push(`${participant} has transfer ${id}, which no worker started`);
      for (let account = 0; account < ACCOUNTS_PER_PARTICIPANT; account++) {
        const expected =
          INITIAL_BALANCE + sum(applied.flatMap(({ moves }) => moves.filter(isAt(participant, account))));
        const found = balances.get(account);
        if (found !== expected)
          violations.push(`account ${account} of ${participant} has ${found}, and should have ${expected}`);
      }
    }
    return violations;
  }

  /** Returns the sum of all account balances in all participants. */
  static total(contents: ReadonlyMap<ParticipantName, Contents>): number {
    return [...contents.values()]
      .flatMap(({ balances }) => [...balances.values()])
      .reduce((total, balance) => total + balance, 0);
  }

  static readonly TOTAL: number = PARTICIPANTS.length * ACCOUNTS_PER_PARTICIPANT * INITIAL_BALANCE;
}

function participantsOf({ moves }: Transfer): ReadonlySet<ParticipantName> {
  return new Set(moves.map(({ participant }) => participant));
}

function isAt(participant: ParticipantName, account: number): (move: Move) => boolean {
  return (move) => move.participant === participant && move.account === account;
}

function sum(moves: readonly Move[]): number {
  return moves.reduce((total, { delta }) => total + delta, 0);
}

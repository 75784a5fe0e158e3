/**
 * Checks that every change in the log was caused by exactly one call or by the revocation of a lease:
 *
 * - An acknowledged write appears once, at its revision and with exactly its effect.
 * - A rejected write does not appear.
 * - A write with an unknown outcome appears at most once.
 *
 * This covers durability as clients observe it, and log integrity (no entry is applied twice or fabricated).
 */
import type { Call, CommittedChange, History, HistoryChecker, ReferenceHistory, Violation } from "../history.ts";
import { attribute, isEffect } from "./attribution.ts";
import {
  hasChanged,
  isRefused,
  isSuccessful,
  isSuccessfulKv,
  mayWrite,
  type SuccessfulKvCall,
} from "./client-calls.ts";
import { callTable, callText, kvText, quoted, violation } from "./describe.ts";
import { executeSuccessful, type KeyChange } from "./kv-execution.ts";
import { ReferenceStore } from "./reference-store.ts";

const NAME = "acknowledged writes";

export const acknowledgedWrites: HistoryChecker = {
  name: NAME,
  source: "etcd docs, API guarantees: durability; atomic broadcast: validity, integrity, agreement",
  check(history, reference) {
    return new WriteChecker(history, reference).check();
  },
};

class WriteChecker {
  readonly #calls: readonly Call[];
  readonly #reference: ReferenceHistory;
  readonly #store: ReferenceStore;
  /** The acknowledged call that created each revision. */
  readonly #writers = new Map<number, Call>();

  constructor({ calls }: History, reference: ReferenceHistory) {
    this.#calls = calls;
    this.#reference = reference;
    this.#store = new ReferenceStore(reference);
  }

  check(): Violation | null {
    return this.#checkNumbering() ?? this.#checkAcknowledged() ?? this.#checkUnacknowledged();
  }

  /** Checks that revisions are consecutive and not empty, which this checker and others rely on. */
  #checkNumbering(): Violation | null {
    for (const [at, { revision, events }] of this.#reference.changes.entries()) {
      if (revision !== at + 2) return violation(NAME, `the log's change ${at} has revision ${revision}, not ${at + 2}`);
      if (events.length === 0) return violation(NAME, `the log's revision ${revision} changes nothing`);
    }
    return null;
  }

  #checkAcknowledged(): Violation | null {
    for (const call of this.#calls) {
      if (!isSuccessfulKv(call) || !mayWrite(call.request)) continue;
      const found = hasChanged(call.outcome.result) ? this.#checkEffect(call) : this.#checkNoEffect(call);
      if (found !== null) return found;
    }
    return null;
  }

  #checkEffect(call: SuccessfulKvCall): Violation | null {
    const { revision } = call.outcome;
    const change = this.#store.change(revision);
    const fail = (text: string): Violation =>
      this.#report(`${callText(call)} was acknowledged, ${text}`, [call], change);
    if (change === null) return fail(`but the log has no revision ${revision}, only up to ${this.#store.revision}`);
    if (change.revokedLease !== null)
      return fail(`but revision ${revision} is the revocation of lease ${change.revokedLease}`);
    if (change.committed.order < call.invoked.order) return fail(`but revision ${revision} is older than the call`);
    if (change.committed.order > call.returned.order) return fail(`before revision ${revision} was committed`);
    const { changes, discrepancy } = executeSuccessful(this.#store.at(revision - 1), call);
    if (discrepancy !== null) return fail(`but on the store of revision ${revision - 1}: ${discrepancy.text}`);
    if (!isEffect(changes, change)) return fail(`but revision ${revision} has another effect in the log`);
    const writer = this.#writers.get(revision);
    if (writer !== undefined) return fail(`but revision ${revision} was ${callText(writer)}`);
    this.#writers.set(revision, call);
    return null;
  }

  #checkNoEffect(call: SuccessfulKvCall): Violation | null {
    const { revision } = call.outcome;
    const fail = (text: string): Violation => this.#report(`${callText(call)} was acknowledged, ${text}`, [call], null);
    if (revision > this.#store.revision) return fail(`but the log has no revision ${revision}`);
    const { changes, discrepancy } = executeSuccessful(this.#store.at(revision), call);
    if (discrepancy !== null) return fail(`but on the store of revision ${revision}: ${discrepancy.text}`);
    if (changes.length > 0) return fail(`as having changed nothing, but would have changed ${changeTexts(changes)}`);
    return null;
  }

  /**
   * Checks that every change without an acknowledged call comes from a lease revocation or from a call with an unknown
   * outcome, and that no such call made two changes.
   */
  #checkUnacknowledged(): Violation | null {
    const unattributed = this.#reference.changes.filter(
      ({ revision, revokedLease }) => revokedLease === null && !this.#writers.has(revision),
    );
    const assigned = attribute(unattributed, this.#calls, this.#store);
    const orphan = unattributed.find((_, at) => assigned[at] === null);
    return orphan === undefined ? null : this.#reportOrphan(orphan, unattributed, assigned);
  }

  /**
   * Reports a change that no call accounts for. Uses the call IDs in its values to name the call that should not be in
   * the log.
   */
  #reportOrphan(
    orphan: CommittedChange,
    unattributed: readonly CommittedChange[],
    assigned: readonly (Call | null)[],
  ): Violation {
    const { revision } = orphan;
    const writers = this.#calls.filter(({ id }) => orphan.events.some(({ kv }) => kv.value.includes(`#${id}#`)));
    const twice = writers.find((call) => assigned.includes(call));
    if (twice !== undefined) {
      const first = unattributed[assigned.indexOf(twice)]?.revision;
      return this.#report(`${callText(twice)} is in the log twice, at ${first} and at ${revision}`, [twice], orphan);
    }
    const refused = writers.find(isRefused);
    if (refused !== undefined) {
      return this.#report(`${callText(refused)} was refused, but is in the log at ${revision}`, [refused], orphan);
    }
    const other = writers.find(isSuccessful);
    if (other !== undefined) {
      const at = `acknowledged at ${other.outcome.revision}, but is in the log at ${revision}`;
      return this.#report(`${callText(other)} was ${at}, too`, [other], orphan);
    }
    return this.#report(`revision ${revision} of the log was made by no call`, writers, orphan);
  }

  #report(sentence: string, calls: readonly Call[], change: CommittedChange | null): Violation {
    const lines = calls.length === 0 ? [] : callTable(calls);
    const log =
      change === null ? [] : [`the log at ${change.revision} (index ${change.index}):`, ...eventTexts(change)];
    return violation(NAME, sentence, [...lines, ...log]);
  }
}

function eventTexts({ events }: CommittedChange): string[] {
  return events.map(({ type, kv }) => (type === "put" ? `put ${kvText(kv)}` : `delete ${quoted(kv.key)}`));
}

function changeTexts(changes: readonly KeyChange[]): string {
  return changes.map(({ key, kv }) => (kv === null ? `delete ${quoted(key)}` : `put ${kvText(kv)}`)).join(", ");
}

/**
 * Abort records, at `txn/outcome/<name>`.
 *
 * Presumed abort needs no such record, but manual resolution does: without one, an operator could commit the branches that
 * remain of a transaction whose other branches were rolled back. So the coordinator and recovery create the key before they
 * roll back any prepared branch. An operator's decision creates the same key, and the first writer wins.
 */

import type { Store } from "../../client/connection/store.ts";
import { getOp, isAbsent, putOp, rangeAt } from "../../client/kv/requests.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import { OutcomeLog } from "./outcome-log.ts";
import { encodeRecord, outcomeKey, outcomeRecordOf } from "./records.ts";

/** Retention of an outcome while a participant may still hold a prepared branch. */
export const IN_DOUBT_RETENTION_MS: number = 20 * 86_400_000;
/** Retention after every participant has rolled back. The audit log has the outcome by then. */
const COMPLETED_RETENTION_MS = 60_000;

export class AbortLog {
  /** Provides the lease for records that have to outlast a participant's outage. */
  readonly inDoubt: OutcomeLog;
  readonly #completed: OutcomeLog;
  readonly #store: Store;

  constructor(store: Store) {
    this.#store = store;
    this.inDoubt = new OutcomeLog(store, IN_DOUBT_RETENTION_MS);
    this.#completed = new OutcomeLog(store, COMPLETED_RETENTION_MS);
  }

  /** Records an abort and returns null, or returns the outcome that was recorded earlier. Safe to retry. */
  async record(name: TransactionName, by: "coordinator" | "recovery"): Promise<Outcome | null> {
    const key = outcomeKey(name);
    try {
      const { succeeded, responses } = await this.#store.txn({
        compare: [isAbsent(key)],
        success: [putOp(key, this.#encode(by), await this.inDoubt.lease())],
        failure: [getOp(key)],
      });
      const kv = succeeded ? undefined : rangeAt(responses, 0).kvs[0];
      return kv === undefined ? null : outcomeRecordOf(kv).outcome;
    } catch (error) {
      this.inDoubt.dropLeaseIfMissing(error);
      throw error;
    }
  }

  /**
   * Shortens the record's retention after every participant has rolled back. Never rejects; after a failure the record
   * expires later.
   */
  async complete(name: TransactionName): Promise<void> {
    await this.#completed.putWithRetention(outcomeKey(name), this.#encode("coordinator")).catch(() => undefined);
  }

  #encode(by: "coordinator" | "recovery"): ByteString {
    return encodeRecord({ outcome: "aborted", at: this.#store.clock.wallClock(), by, note: "" });
  }
}

/**
 * A slot's log, stored as one key. Each log record is merged into the key's value.
 *
 *     force ──▶ txn: key unchanged since our last write? ─ yes ─▶ put the whole record   durable
 *                                                        ─ no ──▶ SlotTaken              recovery or an operator took over
 *     lazy update ──▶ sent with the next write, or alone after a delay
 *
 * Writes go through the session's batcher (`client/session/txn-batcher.ts`). It resolves unknown outcomes, combines the
 * writes of many slots, and ensures that no delayed write is applied after the lease has expired.
 */

import type { Store } from "../../client/connection/store.ts";
import { comparison, getOp, putOp, rangeAt, rangeRequest } from "../../client/kv/requests.ts";
import type { TxnBatcher } from "../../client/session/txn-batcher.ts";
import type { Scheduled } from "../../environment.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { encodeRecord, type SlotRecord, slotRecordOf } from "./records.ts";

/**
 * Thrown if the slot's key has changed since its owner last wrote it, which means that recovery or an operator has
 * taken over.
 */
export class SlotTaken extends Error {
  override readonly name = "SlotTaken";
  /** The slot's current record, or null if its key does not exist. */
  readonly found: SlotRecord | null;

  constructor(found: SlotRecord | null) {
    super("the slot was taken over");
    this.found = found;
  }
}

/** Delay before a lazy update is written, if no forced write has included it by then. */
const LAZY_WRITE_DELAY_MS = 1_000;

export class SlotLog {
  readonly key: ByteString;
  readonly #store: Store;
  readonly #batcher: TxnBatcher;
  #record: SlotRecord;
  /** The key's mod revision after this process last wrote it; 0 before the first write. */
  #revision = 0;
  #dirty = false;
  #isStopped = false;
  /** The epoch of the last commit decision that is known to be durable. */
  #committed = 0;
  /** Set once a write that carried a new commit decision has failed. */
  #failure: { readonly error: unknown } | null = null;
  #lastWrite: Promise<void> = Promise.resolve();
  #flushTimer: Scheduled | null = null;

  constructor(store: Store, batcher: TxnBatcher, key: ByteString, record: SlotRecord) {
    this.#store = store;
    this.#batcher = batcher;
    this.key = key;
    this.#record = record;
  }

  get record(): SlotRecord {
    return this.#record;
  }

  /**
   * Changes the record, and resolves when the change is durable.
   * @throws SlotTaken, or any error of `TxnBatcher.add`
   */
  force(change: (record: SlotRecord) => SlotRecord): Promise<void> {
    this.#record = change(this.#record);
    const written = this.#lastWrite.then(() => this.#write());
    this.#lastWrite = written.catch(() => undefined);
    return written;
  }

  /** Changes the record in memory and writes it later. The caller does not wait for durability. */
  updateLazily(change: (record: SlotRecord) => SlotRecord): void {
    const changed = change(this.#record);
    if (JSON.stringify(changed) === JSON.stringify(this.#record)) return;
    this.#record = changed;
    this.#flushLater();
  }

  /**
   * Schedules a write of the record. A failed write is retried while the slot is in use, for example until a full store
   * has space again.
   */
  #flushLater(): void {
    if (this.#isStopped || this.#failure !== null || !this.#batcher.session.check()) return;
    this.#dirty = true;
    this.#flushTimer ??= this.#store.clock.after(LAZY_WRITE_DELAY_MS, () => {
      this.#flushTimer = null;
      if (this.#dirty) this.force((record) => record).catch(() => this.#flushLater());
    });
  }

  /**
   * Deletes the key unless another process has changed it. Never rejects; a failed delete is retried while the session
   * is alive.
   */
  async discard(): Promise<void> {
    this.#stop();
    await this.#lastWrite;
    if (this.#revision === 0) return;
    const compare = [comparison(this.key, { modRevision: this.#revision })];
    const success = [{ type: "deleteRange" as const, request: { key: this.key, rangeEnd: "", prevKv: false } }];
    await this.#batcher.add({ request: { compare, success, failure: [] } }).catch(() => {
      if (this.#batcher.session.check()) this.#store.clock.after(LAZY_WRITE_DELAY_MS, () => void this.discard());
    });
  }

  #stop(): void {
    this.#isStopped = true;
    this.#flushTimer?.cancel();
    this.#flushTimer = null;
  }

  /**
   * Writes the whole record, so any write may carry a new decision. After such a write has failed, all later writes
   * fail with the same error. Otherwise they could store a decision that was reported as refused, or hide an unknown
   * outcome.
   */
  async #write(): Promise<void> {
    if (this.#failure !== null) throw this.#failure.error;
    const { committed } = this.#record;
    try {
      await this.#put();
      this.#committed = committed;
    } catch (error) {
      if (committed !== this.#committed) this.#failure = { error };
      throw error;
    }
  }

  async #put(): Promise<void> {
    // This write includes all pending lazy updates.
    this.#dirty = false;
    const value = encodeRecord(this.#record);
    const result = await this.#batcher.add({
      request: {
        compare: [comparison(this.key, { modRevision: this.#revision })],
        success: [putOp(this.key, value)],
        failure: [getOp(this.key)],
      },
    });
    if (result.succeeded) {
      this.#revision = result.revision;
      return;
    }
    this.#stop();
    const { kvs } =
      result.responses === null ? await this.#store.range(rangeRequest(this.key)) : rangeAt(result.responses, 0);
    throw new SlotTaken(kvs[0] === undefined ? null : slotRecordOf(kvs[0]));
  }
}

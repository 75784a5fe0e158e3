/**
 * Holds the unconfirmed records of one partition. One batch is in flight at a time, and a retry sends identical bytes,
 * so the broker stores each record once and in order.
 */

import type { Pacer, TimedPublish } from "../../client/connection/overload/pacer.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { Published } from "../../work/api/topic-types.ts";
import { isKafkaError, unconfirmed } from "./errors.ts";
import { formatOffset } from "./layout.ts";
import type { Peer } from "./peer.ts";
import { AT, encodeBatch, type KafkaRecord } from "./records.ts";
import type { KafkaCompression } from "./types.ts";

export const SEQUENCE_LOST: readonly string[] = [
  "OUT_OF_ORDER_SEQUENCE_NUMBER",
  "UNKNOWN_PRODUCER_ID",
  "INVALID_PRODUCER_EPOCH",
];
const LAST_EPOCH = 2 ** 15 - 1;
const SEQUENCES = 2 ** 31;

export interface Outgoing {
  readonly record: KafkaRecord;
  /** An upper bound on the record's uncompressed size. */
  readonly size: number;
  /** The exact size of a batch that has only this record. `SizeLimit` sets it when needed. */
  storedSize?: number;
  /** The deadline, on the monotonic clock. */
  readonly deadline: number;
  /** Set if the caller gave a timeout. */
  readonly timed?: TimedPublish | undefined;
  state: "queued" | "sent" | "cancelled";
  /** Position among the records of one call, which share `resolve` and `reject`. */
  readonly index: number;
  resolve(published: Published, index: number): void;
  reject(error: unknown): void;
}

export class PartitionWriter {
  readonly partition: number;
  /** The ID of the idempotent producer. Null until `Producer` assigns one, and again when the epoch wraps around. */
  producerId: bigint | null = null;
  /** True while a request is in flight, and during the backoff after a failed one. */
  busy = false;
  /** True if an earlier attempt may have stored the current batch. */
  maybeStored = false;
  #queue: Outgoing[] = [];
  #batch: Outgoing[] = [];
  #bytes: Buffer | null = null;
  #epoch = 0;
  #sequence = 0;
  /**
   * The maximum number of records per batch. It is halved whenever the broker rejects a batch for an invalid record,
   * until that record is isolated, and doubled after each confirmed batch.
   */
  #maxRecords = Infinity;

  constructor(partition: number) {
    this.partition = partition;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0 && this.#batch.length === 0;
  }

  /** The least space that the next batch needs in a request. */
  get minBytes(): number {
    return this.#bytes?.length ?? AT.records + (this.#queue[0]?.size ?? 0);
  }

  /** The current batch's record, if it has exactly one. */
  get onlyRecord(): Outgoing | undefined {
    return this.#batch.length === 1 ? this.#batch[0] : undefined;
  }

  add(outgoing: Outgoing): void {
    this.#queue.push(outgoing);
  }

  /**
   * Returns the unconfirmed batch, or builds a new one. Returns null if there is nothing to send, or no producer ID
   * yet.
   */
  batch(peer: Peer, maxBytes: number, compression: KafkaCompression, pacer: Pacer): Buffer | null {
    const { producerId } = this;
    if (this.#bytes !== null || producerId === null) return this.#bytes;
    let count = 0;
    let bytes: number = AT.records;
    for (const outgoing of this.#queue) {
      const { size, state, timed } = outgoing;
      if (state !== "cancelled") {
        const { length } = this.#batch;
        if (length >= this.#maxRecords || (length > 0 && bytes + size > maxBytes)) break;
        const verdict = timed === undefined ? "send" : pacer.admit(timed, size);
        if (verdict === "wait") break;
        if (verdict === "send") {
          bytes += size;
          this.#batch.push(outgoing);
        }
      }
      count++;
    }
    this.#queue.splice(0, count);
    if (this.#batch.length === 0) return null;
    for (const outgoing of this.#batch) outgoing.state = "sent";
    const records = this.#batch.map(({ record }) => record);
    this.#bytes = encodeBatch(peer, records, { producerId, epoch: this.#epoch, next: this.#sequence }, compression);
    return this.#bytes;
  }

  confirm(baseOffset: number): void {
    this.#sequence = (this.#sequence + this.#batch.length) % SEQUENCES;
    this.#maxRecords *= 2;
    let offset = baseOffset;
    for (const outgoing of this.#takeBatch())
      outgoing.resolve({ offset: formatOffset(this.partition, offset++) }, outgoing.index);
  }

  /** Handles an error that sending the same bytes again cannot fix. */
  refuse(error: unknown): void {
    if (this.maybeStored) return this.#failBatch(error);
    if (isKafkaError(error, ...SEQUENCE_LOST)) this.#nextEpoch();
    else if (hasCode(error, "INVALID_ARGUMENT") && this.#batch.length > 1) this.#maxRecords = this.#batch.length / 2;
    else return this.#failBatch(error);
    this.#queue = this.#takeBatch().concat(this.#queue);
  }

  #failBatch(error: unknown): void {
    // A deleted topic has no records, whatever became of an earlier attempt.
    const reason = this.maybeStored && !hasCode(error, "NOT_FOUND") ? unconfirmed(error) : error;
    if (this.#batch.length > 0) this.#nextEpoch();
    for (const outgoing of this.#takeBatch()) outgoing.reject(reason);
  }

  /**
   * Rejects the queued records whose deadline is not after `now`. The current batch is rejected only once all of its
   * records have expired.
   */
  expire(now: number, error: unknown): void {
    if (this.#batch.every(({ deadline }) => deadline <= now)) this.#failBatch(error);
    this.#queue = withoutExpired(this.#queue, now, error);
  }

  #takeBatch(): Outgoing[] {
    this.#bytes = null;
    this.maybeStored = false;
    return this.#batch.splice(0);
  }

  /**
   * Starts a new producer epoch, and restarts the sequence numbers. The broker then refuses an abandoned batch that
   * arrives after a newer one (KIP-360).
   */
  #nextEpoch(): void {
    this.#sequence = 0;
    this.#epoch = (this.#epoch + 1) % LAST_EPOCH;
    if (this.#epoch === 0) this.producerId = null;
  }
}

/** Rejects the records whose deadline is not after `now`, and returns those that still have to be sent. */
export function withoutExpired(queue: readonly Outgoing[], now: number, error: unknown): Outgoing[] {
  for (const outgoing of queue) if (outgoing.deadline <= now) outgoing.reject(error);
  return queue.filter(({ deadline, state }) => deadline > now && state !== "cancelled");
}

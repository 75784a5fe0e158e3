import { failedPrecondition } from "./errors.ts";
import type { Peer } from "./peer.ts";
import { AT, decodeBatch, type StoredRecord } from "./records.ts";
import type { Fetched } from "./requests.ts";

/** Buffers the fetched, unread records of one partition. Skips transaction markers and aborted transactions. */
export class PartitionReader {
  readonly topic: string;
  readonly partition: number;
  /** Where the next fetch starts. */
  fetchOffset: number;
  /** Size of the batches that have not been opened. */
  bufferedBytes = 0;
  /** Called when `bufferedBytes` decreases. */
  onConsumed: (() => void) | undefined;
  readonly #peer: Peer;
  readonly #batches: { readonly bytes: Buffer; readonly from: number; readonly source: Buffer }[] = [];
  #records: Iterator<StoredRecord, undefined> | null = null;
  /** The fetched bytes that contain the open batch. */
  #source: Buffer | undefined;
  #next: StoredRecord | undefined;
  #failure: unknown = null;

  constructor(peer: Peer, topic: string, partition: number, offset: number) {
    this.#peer = peer;
    this.topic = topic;
    this.partition = partition;
    this.fetchOffset = offset;
  }

  /** The offset before which every record has been read. It skips the gaps that compaction and transactions leave. */
  get position(): number {
    return this.#peek()?.offset ?? this.fetchOffset;
  }

  read(): StoredRecord | undefined {
    const record = this.#peek();
    this.#next = undefined;
    return record;
  }

  /** Takes ownership of `batches`. */
  add({ batches, aborted }: Fetched): void {
    const upcoming = aborted.toSorted((a, b) => Number(a.firstOffset - b.firstOffset));
    const aborting = new Set<bigint>();
    for (let at = 0; at + AT.leaderEpoch <= batches.length;) {
      const end = at + AT.leaderEpoch + batches.readInt32BE(at + AT.length);
      if (end > batches.length) return;
      const bytes = batches.subarray(at, end);
      at = end;
      if (bytes[AT.magic] !== 2) {
        throw failedPrecondition(`${this.#where} has records in a format older than Kafka 0.11: seek past them`);
      }
      const last = Number(bytes.readBigInt64BE(AT.baseOffset)) + bytes.readInt32BE(AT.lastOffsetDelta);
      for (; upcoming[0] !== undefined && upcoming[0].firstOffset <= last; upcoming.shift()) {
        aborting.add(upcoming[0].producerId);
      }
      const attributes = bytes.readInt16BE(AT.attributes);
      const producerId = bytes.readBigInt64BE(AT.producerId);
      if (attributes & this.#peer.IS_CONTROL) aborting.delete(producerId);
      else if (!(attributes & this.#peer.IS_TRANSACTIONAL && aborting.has(producerId))) {
        this.#batches.push({ bytes, from: this.fetchOffset, source: batches });
        this.bufferedBytes += bytes.length;
      }
      this.fetchOffset = Math.max(this.fetchOffset, last + 1);
    }
  }

  get #where(): string {
    return `partition ${this.partition} of the topic ${this.topic}`;
  }

  #peek(): StoredRecord | undefined {
    // The position must never move past a damaged batch.
    if (this.#failure !== null) throw this.#failure;
    try {
      for (;;) {
        this.#next ??= this.#records?.next().value;
        if (this.#next !== undefined) return this.#next;
        this.#records = null;
        const batch = this.#batches.shift();
        if (this.#source !== undefined && this.#source !== batch?.source) free(this.#source);
        this.#source = batch?.source;
        if (batch === undefined) return undefined;
        this.bufferedBytes -= batch.bytes.length;
        this.onConsumed?.();
        this.#records = decodeBatch(this.#peer, batch.bytes, batch.from, this.#where);
      }
    } catch (error) {
      this.#failure = error;
      throw error;
    }
  }
}

/**
 * Frees a fetched buffer immediately. Such buffers outlive the young generation, and V8 would let about 64 MiB of them
 * accumulate before a full collection.
 */
function free({ buffer, length }: Buffer): void {
  // Free the memory only if the buffer covers all of it. A smaller view shares its memory with other data.
  if (length === buffer.byteLength) (buffer as ArrayBuffer & { transfer(length: number): unknown }).transfer(0);
}

/**
 * Merges the events of each watcher on a stream while the pacer delays them or the stream is full.
 *
 * The watch hub counts these events as delivered, so flush them before any progress notification or cancellation.
 */
import type { Clock } from "../../../environment.ts";
import type { WatchEvent } from "../../../shared/wire/kv.ts";
import { sizeOf, type WatchOutbox } from "./watch-outbox.ts";
import type { WatchPacer } from "./watch-pacer.ts";

/**
 * Limits on the bytes per batch and the batched events per stream. When either limit is reached, the batch is moved to
 * the outbox, whose backpressure can then pause the watcher.
 */
const MAX_BATCH_BYTES = 64 * 1024;
const MAX_STREAM_EVENTS = 250_000;

/** The unsent events of one watcher. */
export class WatchBatch {
  readonly watchId: number;
  readonly fragment: boolean;
  events: WatchEvent[] | null = null;
  bytes = 0;
  revision = 0;
  lastSentAt: number = Number.NEGATIVE_INFINITY;

  constructor(watchId: number, fragment: boolean) {
    this.watchId = watchId;
    this.fragment = fragment;
  }
}

export class WatchBatcher {
  readonly #clock: Clock;
  readonly #pacer: WatchPacer;
  readonly #outbox: WatchOutbox;
  readonly #open = new Set<WatchBatch>();
  #events = 0;

  constructor(clock: Clock, pacer: WatchPacer, outbox: WatchOutbox) {
    this.#clock = clock;
    this.#pacer = pacer;
    this.#outbox = outbox;
  }

  /**
   * Sends a watcher's events, or adds them to its batch if they must wait. `events`, `revision` and `fanOut` are the
   * arguments of `WatchSink.events`. Returns false if the watcher must pause until the outbox is empty.
   */
  add(batch: WatchBatch, events: readonly WatchEvent[], revision: number, fanOut: number): boolean {
    if (batch.events !== null) {
      this.#pacer.recordMerge();
    } else if (this.#shouldWait(batch, fanOut)) {
      batch.events = [];
      this.#open.add(batch);
    } else {
      return this.#outbox.sendEvents({ watchId: batch.watchId, events, revision, fragment: batch.fragment });
    }
    for (const event of events) {
      batch.events.push(event);
      batch.bytes += sizeOf(event);
    }
    batch.revision = revision;
    this.#events += events.length;
    if (batch.bytes < MAX_BATCH_BYTES && this.#events < MAX_STREAM_EVENTS) return true;
    this.flush(batch);
    return this.#outbox.isEmpty;
  }

  flush(batch: WatchBatch): void {
    const { watchId, events, revision, fragment } = batch;
    if (events === null) return;
    batch.events = null;
    batch.bytes = 0;
    batch.lastSentAt = this.#clock.now();
    this.#events -= events.length;
    this.#open.delete(batch);
    this.#outbox.sendEvents({ watchId, events, revision, fragment });
  }

  /**
   * Flushes all batches if the outbox is empty, and does nothing otherwise. If the outbox is empty afterwards, every
   * event has been written.
   */
  readonly flushAll = (): void => {
    if (this.#outbox.isEmpty) for (const batch of this.#open) this.flush(batch);
  };

  #shouldWait(batch: WatchBatch, fanOut: number): boolean {
    if (!this.#pacer.appliesTo(fanOut)) return false;
    const now = this.#clock.now();
    if (!this.#outbox.isEmpty || this.#pacer.tryDelay(fanOut, batch.lastSentAt, now, this.flushAll)) return true;
    batch.lastSentAt = now;
    return false;
  }
}

import type { QuorateError } from "../../../errors.ts";
import type { WatchEvent } from "../../../shared/wire/kv.ts";
import type { Watch, WatchBatch, WatchRequest } from "../store.ts";
import type { Freshness } from "./freshness.ts";

/** The approximate memory cost of an event or a batch in addition to its keys and values. */
const OVERHEAD_BYTES = 96;

export interface RemoteWatchPorts {
  readonly freshness: Freshness;
  readonly bufferBytes: number;
  /** Called when a paused watch has buffer space again. */
  onDrained(watch: RemoteWatch): void;
  /** Called when the consumer stops iterating. */
  onStopped(watch: RemoteWatch): void;
  /** Called when the watch has ended, for any reason. */
  onEnd(): void;
  /** See `Watch.requestProgress`. */
  requestProgress(watch: RemoteWatch, revision: number): boolean;
}

/**
 * One watch, which may outlive several streams. It tracks the revision to resume from and buffers batches for the
 * consumer.
 *
 * It delivers whole revisions, in order and exactly once. Revisions that are repeated after a resumption, or that
 * precede the start revision, are dropped here. Only a watch with `acceptsEarly` can get events out of order.
 */
export class RemoteWatch implements Watch {
  readonly request: WatchRequest;
  readonly ready: Promise<number>;
  readonly #ports: RemoteWatchPorts;
  readonly #ready = Promise.withResolvers<number>();
  /**
   * The first revision that has not been received yet. If the request has no start revision, this is 0 until a member
   * reports its revision.
   */
  #nextRevision: number;
  /**
   * The highest revision that the store had seen when the watch was created. A watch without a start revision begins
   * after it.
   */
  readonly #seenAtStart: number;
  /** The highest revision for which the consumer has requested progress. */
  #wantedRevision = 0;
  #queue: WatchBatch[] = [];
  #bytes = 0;
  /** The revisions of the events that `addEarly` has delivered, by `#nameOf`, until `addEvents` gets them too. */
  #early: Map<string, number> | null = null;
  #end: { readonly error: QuorateError | null } | null = null;
  #wake: (() => void) | null = null;
  /**
   * True while the watch is on no stream because its buffer filled up. It resumes once the consumer has drained half of
   * the buffer.
   */
  isPaused = false;
  /** True if a member denied this watch, and it is being retried with a new auth token. */
  deniedOnce = false;

  constructor(request: WatchRequest, ports: RemoteWatchPorts) {
    this.request = request;
    this.#ports = ports;
    this.#nextRevision = request.startRevision;
    this.#seenAtStart = ports.freshness.seen;
    this.ready = this.#ready.promise;
    // Avoids an unhandled rejection. A caller that does not await `ready` gets the error from the iterator.
    this.ready.catch(() => undefined);
  }

  /** The revision to resume from. 0 means the next revision of the member on which the watch is created. */
  get nextRevision(): number {
    return this.#nextRevision;
  }

  get hasEnded(): boolean {
    return this.#end !== null;
  }

  /** True if the buffer has reached its size limit. */
  get isFull(): boolean {
    return this.#bytes >= this.#ports.bufferBytes;
  }

  /** Called when a member has created the watch. `revision` is the member's revision at that time. */
  onCreated(revision: number): void {
    this.deniedOnce = false;
    if (this.#nextRevision === 0) this.#nextRevision = Math.max(revision, this.#seenAtStart) + 1;
    this.#ready.resolve(this.#nextRevision);
  }

  /** Buffers the events of one revision. `events` must be complete. */
  addEvents(revision: number, events: readonly WatchEvent[]): void {
    if (this.#end !== null || revision < this.#nextRevision) return;
    this.#nextRevision = revision + 1;
    const early = this.#early;
    if (early !== null) {
      events = events.filter((event) => {
        const name = this.#nameOf(event);
        const deliveredAt = early.get(name) ?? 0;
        if (deliveredAt <= revision) early.delete(name);
        return deliveredAt < revision;
      });
      if (events.length === 0) return;
    }
    this.#push({ revision, events }, OVERHEAD_BYTES + events.reduce((sum, event) => sum + sizeOf(event), 0));
  }

  /** Buffers an event ahead of its turn, unless it has been delivered or cannot be now. */
  addEarly(event: WatchEvent): void {
    const revision = event.kv.modRevision;
    if (this.#end !== null || this.#nextRevision === 0 || revision < this.#nextRevision || this.isFull) return;
    this.#early ??= new Map();
    const name = this.#nameOf(event);
    if ((this.#early.get(name) ?? 0) >= revision) return;
    this.#early.set(name, revision);
    const delivered = this.request.prevKv ? event : { ...event, prevKv: null };
    // The events of a write arrive one by one. A worker that saw only the first would claim it before a more urgent task.
    const last = this.#queue.at(-1)?.revision === revision ? this.#queue.pop() : undefined;
    const bytes = sizeOf(delivered) + (last === undefined ? OVERHEAD_BYTES : 0);
    this.#push({ revision, events: [...(last?.events ?? []), delivered] }, bytes);
  }

  #nameOf({ kv }: WatchEvent): string {
    return this.request.dropsOvertaken === true ? kv.key : `${kv.modRevision} ${kv.key}`;
  }

  /** Records that all events up to and including `revision` have been received. */
  recordProgress(revision: number): void {
    if (this.#end !== null || this.#nextRevision === 0 || revision < this.#nextRevision) return;
    const isWanted = this.request.progress || this.#nextRevision <= this.#wantedRevision;
    this.#nextRevision = revision + 1;
    if (isWanted) this.#pushProgress(revision);
  }

  requestProgress(revision: number): boolean {
    if (this.#end !== null || this.isPaused) return false;
    if (revision < this.#nextRevision) {
      this.#pushProgress(this.#nextRevision - 1);
      return true;
    }
    if (revision <= this.#wantedRevision) return true;
    if (!this.#ports.requestProgress(this, revision)) return false;
    this.#wantedRevision = revision;
    return true;
  }

  #pushProgress(revision: number): void {
    // Of consecutive progress notifications, only the latest is needed.
    if (this.#queue.at(-1)?.events.length === 0) this.#queue.pop();
    else this.#bytes += OVERHEAD_BYTES;
    this.#push({ revision, events: [] }, 0);
  }

  /**
   * Ends the watch. With an error, the consumer first receives the buffered batches. With null, they are discarded. If
   * `ready` is still pending, it rejects with `readyError`.
   */
  end(error: QuorateError | null, readyError: QuorateError): void {
    if (this.#end !== null) return;
    this.#end = { error };
    if (error === null) this.clear();
    this.#ports.onEnd();
    this.#ready.reject(readyError);
    this.#wake?.();
  }

  [Symbol.asyncIterator](): AsyncIterator<WatchBatch, void, undefined> {
    return {
      next: () => this.#nextBatch(),
      return: async () => {
        this.#ports.onStopped(this);
        return { done: true, value: undefined };
      },
    };
  }

  async #nextBatch(): Promise<IteratorResult<WatchBatch, void>> {
    for (;;) {
      const batch = this.#queue.shift();
      if (batch !== undefined) {
        this.#onConsumed(batch);
        return { done: false, value: batch };
      }
      if (this.#end !== null) {
        const { error } = this.#end;
        this.#end = { error: null };
        if (error !== null) throw error;
        return { done: true, value: undefined };
      }
      const { promise, resolve } = Promise.withResolvers<void>();
      const previous = this.#wake;
      this.#wake = () => {
        previous?.();
        resolve();
      };
      await promise;
    }
  }

  #push(batch: WatchBatch, bytes: number): void {
    this.#queue.push(batch);
    this.#bytes += bytes;
    const wake = this.#wake;
    this.#wake = null;
    wake?.();
  }

  #onConsumed({ revision, events }: WatchBatch): void {
    this.#ports.freshness.observe(revision);
    this.#bytes -= OVERHEAD_BYTES + events.reduce((sum, event) => sum + sizeOf(event), 0);
    // Resume only once the buffer is half empty, so that the watch is not recreated for every batch.
    if (!this.isPaused || this.#bytes > this.#ports.bufferBytes / 2) return;
    this.isPaused = false;
    this.#ports.onDrained(this);
  }

  /** Discards the buffered batches. */
  clear(): void {
    this.#queue = [];
    this.#bytes = 0;
  }
}

function sizeOf({ kv, prevKv }: WatchEvent): number {
  const previous = prevKv === null ? 0 : prevKv.key.length + prevKv.value.length;
  return OVERHEAD_BYTES + kv.key.length + kv.value.length + previous;
}

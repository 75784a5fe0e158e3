/** A watch of a `MemoryStore`. It buffers one batch per revision, in order, until the consumer reads it. */
import type { QuorateError } from "../../../errors.ts";
import type { WatchEvent } from "../../../shared/wire/kv.ts";
import { storeErrors } from "../errors.ts";
import type { Watch, WatchBatch } from "../store.ts";

export class MemoryWatch implements Watch {
  readonly ready: Promise<number>;
  readonly #ready = Promise.withResolvers<number>();
  readonly #onEnd: () => void;
  readonly #batches: WatchBatch[] = [];
  #end: { readonly error: QuorateError | null } | null = null;
  #wake: (() => void) | null = null;

  /** @param onEnd called once when the watch ends, for any reason */
  constructor(onEnd: () => void) {
    this.ready = this.#ready.promise;
    // Avoids an unhandled rejection if the caller does not await `ready`.
    this.ready.catch(() => undefined);
    this.#onEnd = onEnd;
  }

  get hasEnded(): boolean {
    return this.#end !== null;
  }

  onCreated(revision: number): void {
    this.#ready.resolve(revision);
  }

  /** Buffers the events of one or more whole revisions. An empty `events` is a progress notification for `revision`. */
  push(events: readonly WatchEvent[], revision: number): void {
    if (this.#end !== null) return;
    let begin = 0;
    for (let index = 1; index <= events.length; index++) {
      const modRevision = events[begin]?.kv.modRevision ?? 0;
      if (events[index]?.kv.modRevision === modRevision) continue;
      this.#batches.push({ revision: modRevision, events: events.slice(begin, index) });
      begin = index;
    }
    if (events.length === 0) this.#batches.push({ revision, events: [] });
    this.#wake?.();
  }

  end(error: QuorateError | null): void {
    if (this.#end !== null) return;
    this.#end = { error };
    this.#ready.reject(error ?? storeErrors.closed("watch"));
    this.#onEnd();
    this.#wake?.();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchBatch, void, undefined> {
    try {
      for (;;) {
        const batch = this.#batches.shift();
        if (batch !== undefined) {
          yield batch;
        } else if (this.#end === null) {
          const { promise, resolve } = Promise.withResolvers<void>();
          this.#wake = resolve;
          await promise;
          this.#wake = null;
        } else {
          if (this.#end.error !== null) throw this.#end.error;
          return;
        }
      }
    } finally {
      this.end(null);
    }
  }
}

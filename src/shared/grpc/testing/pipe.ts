/** An in-memory connection. Written bytes arrive at the other end in chunks, one per event-loop iteration. */
import type { Clock, Connection } from "../../../environment.ts";

export interface PipeOptions {
  readonly clock: Clock;
  /** Returns the size of the next chunk, which must be at least 1. */
  readonly nextChunkSize: () => number;
}

/** Creates a pipe and returns its two ends. */
export function pipe(options: PipeOptions): readonly [PipeEnd, PipeEnd] {
  const ends = [new PipeEnd(options), new PipeEnd(options)] as const;
  ends[0].other = ends[1];
  ends[1].other = ends[0];
  return ends;
}

export class PipeEnd implements Connection {
  readonly remote = "pipe:1";
  other: PipeEnd | null = null;
  isClosed = false;
  readonly #options: PipeOptions;
  #queue: Uint8Array[] = [];
  #isDeliveryScheduled = false;
  #onData: (chunk: Uint8Array) => void = () => undefined;
  #onClose: (reason: Error | null) => void = () => undefined;
  #onDrain: () => void = () => undefined;

  constructor(options: PipeOptions) {
    this.#options = options;
  }

  write(pieces: readonly Uint8Array[]): number {
    if (this.isClosed) return 0;
    this.#queue.push(...pieces);
    this.#scheduleDelivery();
    return this.#queue.reduce((sum, { length }) => sum + length, 0);
  }

  onData(handle: (chunk: Uint8Array) => void): void {
    this.#onData = handle;
  }

  onClose(handle: (reason: Error | null) => void): void {
    this.#onClose = handle;
  }

  onDrain(handle: () => void): void {
    this.#onDrain = handle;
  }

  pause(): void {
    throw new Error("pause() is not supported by this test connection");
  }

  resume(): void {
    throw new Error("resume() is not supported by this test connection");
  }

  destroy(reason?: Error): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#onClose(reason ?? null);
    const { other } = this;
    this.#options.clock.soon(() => other?.destroy());
  }

  /** Delivers one chunk per event-loop iteration until the queue is empty. */
  #scheduleDelivery(): void {
    if (this.#isDeliveryScheduled) return;
    this.#isDeliveryScheduled = true;
    this.#options.clock.soon(() => {
      this.#isDeliveryScheduled = false;
      const [first, ...rest] = this.#queue;
      if (first === undefined || this.isClosed) return;
      const piece = first.slice(0, this.#options.nextChunkSize());
      const left = first.subarray(piece.length);
      this.#queue = left.length > 0 ? [left, ...rest] : rest;
      if (this.other?.isClosed === false) this.other.#onData(piece);
      if (this.#queue.length > 0) this.#scheduleDelivery();
      else this.#onDrain();
    });
  }
}

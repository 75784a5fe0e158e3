/**
 * Limits the time that one event-loop iteration spends on client input. Node reads up to 2 MiB from every ready socket
 * before it runs a timer, so many busy connections would delay heartbeats beyond the election timeout.
 *
 * Once the time is used up, chunks wait in arrival order and their connections are paused, so TCP slows the clients.
 */
import type { Clock, Connection } from "../../environment.ts";

const SLICE_MS = 10;
/**
 * A time slice starts only after this many bytes of input, so that a light load needs no extra callback per request.
 */
const UNTIMED_BYTES = 64 * 1024;
/**
 * Input is split into chunks of at most this size, and the time is checked between them, because one read can hold
 * thousands of requests.
 */
const PIECE_BYTES = 64 * 1024;

export class ReadScheduler {
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #untimedBytes = 0;
  #sliceEndsAt: number | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Passes the connection's chunks to `handle` in order. A chunk that waited may arrive after the connection closed. */
  read(connection: Pick<Connection, "onData" | "pause" | "resume">, handle: (chunk: Uint8Array) => void): void {
    let deferred = 0;
    const take = (chunk: Uint8Array): void => {
      if (this.#admits(chunk.length)) return handle(chunk);
      if (deferred++ === 0) connection.pause();
      this.#waiting.push(() => {
        handle(chunk);
        if (--deferred === 0) connection.resume();
      });
    };
    connection.onData((chunk) => {
      if (chunk.length <= PIECE_BYTES) return take(chunk);
      for (let at = 0; at < chunk.length; at += PIECE_BYTES) take(chunk.subarray(at, at + PIECE_BYTES));
    });
  }

  #admits(bytes: number): boolean {
    if (this.#sliceEndsAt !== null) return this.#waiting.length === 0 && this.#clock.now() < this.#sliceEndsAt;
    this.#untimedBytes += bytes;
    if (this.#untimedBytes >= UNTIMED_BYTES) this.#startSlice();
    return true;
  }

  #startSlice(): number {
    this.#untimedBytes = 0;
    this.#sliceEndsAt = this.#clock.now() + SLICE_MS;
    this.#clock.soon(this.#endSlice);
    return this.#sliceEndsAt;
  }

  readonly #endSlice = (): void => {
    this.#sliceEndsAt = null;
    if (this.#waiting.length === 0) return;
    const endsAt = this.#startSlice();
    do this.#waiting.shift()?.();
    while (this.#waiting.length > 0 && this.#clock.now() < endsAt);
  };
}

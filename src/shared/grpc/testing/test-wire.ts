/** An in-memory connection for the server or client under test. The test acts as the peer. */
import type { Connection } from "../../../environment.ts";

export class TestWire implements Connection {
  readonly remote = "client:1";
  /** Simulates a full socket buffer: while true, written bytes stay queued. */
  isStalled = false;
  isClosed = false;
  /** Number of calls to `write`. */
  writes = 0;
  /** Passes written bytes to the test's end. */
  readonly #deliver: (bytes: Uint8Array) => void;
  #queue: Uint8Array[] = [];
  #onData: (chunk: Uint8Array) => void = () => undefined;
  #onClose: (reason: Error | null) => void = () => undefined;
  #onDrain: () => void = () => undefined;

  constructor(deliver: (bytes: Uint8Array) => void) {
    this.#deliver = deliver;
  }

  write(pieces: readonly Uint8Array[]): number {
    if (this.isClosed) return 0;
    this.writes += 1;
    if (!this.isStalled) {
      for (const piece of pieces) this.#deliver(piece.slice());
      return 0;
    }
    // Like a socket, queue the bytes without copying them. The writer must not modify them.
    this.#queue.push(...pieces);
    return this.#queue.reduce((sum, { length }) => sum + length, 0);
  }

  /** Delivers bytes from the test to the server or client under test. */
  receive(chunk: Uint8Array): void {
    if (!this.isClosed) this.#onData(chunk);
  }

  /** Ends a stall: delivers the queued bytes and calls the drain handler. */
  release(): void {
    this.isStalled = false;
    for (const piece of this.#queue.splice(0)) this.#deliver(piece.slice());
    this.#onDrain();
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
  }
}

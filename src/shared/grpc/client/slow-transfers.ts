/**
 * Notices that a connection is moving a large message slowly. Every other message then waits behind it, so a missing
 * response does not show that the server has stopped. Traffic on a fast link must not count, or it would hide a stuck call.
 *
 * - A download is slow if one chunk after another ends in the middle of a message.
 * - An upload disappears into the socket's buffer, so only the server's WINDOW_UPDATE frames show its progress. It is
 *   slow if they keep arriving while no call ends.
 */
import type { Clock } from "../../../environment.ts";
import { BULK_BYTES } from "../http2/frames.ts";

/** A transfer is slow once it has lasted this long. */
const SLOW_MS = 200;

export class SlowTransfers {
  /** When a slow transfer last made progress. */
  progressAt: number = -Infinity;
  readonly #clock: Clock;
  #downloadingSince: number | null = null;
  #uploadingSince: number | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  chunkRead(isIncomplete: boolean): void {
    this.#downloadingSince = isIncomplete ? this.#advance(this.#downloadingSince) : null;
  }

  windowUpdated(bytes: number): void {
    // etcd also acknowledges every small request.
    if (bytes >= BULK_BYTES) this.#uploadingSince = this.#advance(this.#uploadingSince);
  }

  responseEnded(): void {
    this.#uploadingSince = null;
  }

  /** Returns when the transfer began. */
  #advance(since: number | null): number {
    const now = this.#clock.now();
    if (since !== null && now - since >= SLOW_MS) this.progressAt = now;
    return since ?? now;
  }
}

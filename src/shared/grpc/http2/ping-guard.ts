/**
 * Enforces a minimum interval between a client's pings, like the keepalive enforcement policy of etcd's gRPC server.
 * Each early ping counts as a strike. Sending headers or data to the client resets the strikes, because its gRPC
 * library may respond with a ping to measure the round-trip time.
 */
import type { Limits } from "./limits.ts";

export class PingGuard {
  readonly #limits: Limits;
  #lastAt = Number.NEGATIVE_INFINITY;
  #strikes = 0;

  constructor(limits: Limits) {
    this.#limits = limits;
  }

  /**
   * Records a ping.
   * @param hasSentStreamFrames whether headers or data were sent to the client since its previous ping
   * @returns false if the client has exceeded `maxPingStrikes`
   */
  allows(now: number, hasSentStreamFrames: boolean): boolean {
    const sinceMs = now - this.#lastAt;
    this.#lastAt = now;
    if (hasSentStreamFrames) this.#strikes = 0;
    else if (sinceMs < this.#limits.minPingIntervalMs) this.#strikes += 1;
    return this.#strikes <= this.#limits.maxPingStrikes;
  }
}

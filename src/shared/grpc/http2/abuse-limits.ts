/**
 * Rate limits for one connection on frames that cause work but no progress. A client that exceeds a limit is
 * disconnected.
 */
import type { Clock } from "../../../environment.ts";
import { excessiveLoadError } from "./errors.ts";
import type { Limits } from "./limits.ts";
import { PingGuard } from "./ping-guard.ts";
import { TokenBucket } from "./token-bucket.ts";

export class AbuseLimits {
  readonly #clock: Clock;
  readonly #resets: TokenBucket;
  readonly #idleFrames: TokenBucket;
  readonly #settings: TokenBucket;
  readonly #pings: PingGuard;
  readonly #maxLateResets: number;
  /**
   * The remaining allowance for resets of streams that are already closed. A client may send such a reset before it
   * receives the end of the stream.
   */
  #lateResets = 0;

  constructor(clock: Clock, limits: Limits) {
    const now = clock.now();
    this.#clock = clock;
    this.#resets = new TokenBucket(limits.resets, now);
    this.#idleFrames = new TokenBucket(limits.idleFrames, now);
    this.#settings = new TokenBucket(limits.settings, now);
    this.#pings = new PingGuard(limits);
    this.#maxLateResets = limits.maxConcurrentStreams;
  }

  /**
   * Counts a stream that ended with a reset.
   * @throws ConnectionError if there were too many
   */
  recordReset(): void {
    if (!this.#resets.spend(this.#clock.now())) throw excessiveLoadError("too many streams were reset");
  }

  /**
   * Counts a stream whose response was completed. This allows the client one more late reset, up to
   * `maxConcurrentStreams`.
   */
  recordCompletion(): void {
    if (this.#lateResets < this.#maxLateResets) this.#lateResets += 1;
  }

  /**
   * Counts a late reset: a reset of a stream that is already closed. One is allowed per completed stream, and any
   * others count as frames that make no progress.
   * @throws ConnectionError if there were too many
   */
  recordLateReset(): void {
    if (this.#lateResets > 0) this.#lateResets -= 1;
    else this.recordIdleFrame();
  }

  /**
   * Counts a frame that makes no progress.
   * @throws ConnectionError if there were too many
   */
  recordIdleFrame(): void {
    if (!this.#idleFrames.spend(this.#clock.now())) throw excessiveLoadError("too many frames that make no progress");
  }

  /**
   * Counts a SETTINGS frame.
   * @throws ConnectionError if there were too many
   */
  recordSettings(): void {
    if (!this.#settings.spend(this.#clock.now())) throw excessiveLoadError("too many SETTINGS");
  }

  /**
   * Counts a PING. It also counts as a frame that makes no progress, unless the server has sent response data since the
   * previous PING: many libraries ping after each response to estimate the bandwidth-delay product.
   * @throws ConnectionError if there were too many
   */
  recordPing(hasResponded: boolean): void {
    if (!hasResponded) this.recordIdleFrame();
    // Clients recognize this text and reduce their ping rate (gRPC's "client-side keepalive").
    if (!this.#pings.allows(this.#clock.now(), hasResponded)) throw excessiveLoadError("too_many_pings");
  }
}

/** What one client has left of what it may do for nothing. Who has used it up loses the connection. */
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
  /** Resets that may have crossed the end of their stream on the network. */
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

  /** A stream ended by a reset. @throws ConnectionError if there were too many */
  recordReset(): void {
    if (!this.#resets.spend(this.#clock.now())) throw excessiveLoadError("too many streams were reset");
  }

  /** A stream was served to its end. */
  recordCompletion(): void {
    if (this.#lateResets < this.#maxLateResets) this.#lateResets += 1;
  }

  /** A closed stream was reset. One reset per completed stream is free. @throws ConnectionError if there were too many */
  recordLateReset(): void {
    if (this.#lateResets > 0) this.#lateResets -= 1;
    else this.recordIdleFrame();
  }

  /** A frame came that brings nothing on. @throws ConnectionError if there were too many */
  recordIdleFrame(): void {
    if (!this.#idleFrames.spend(this.#clock.now())) throw excessiveLoadError("too many frames that make no progress");
  }

  /** SETTINGS came. @throws ConnectionError if there were too many */
  recordSettings(): void {
    if (!this.#settings.spend(this.#clock.now())) throw excessiveLoadError("too many SETTINGS");
  }

  /**
   * A ping came: an idle frame, unless something was sent since the one before. Many libraries ask after each answer how
   * long its way was, to find out what the connection can carry.
   * @throws ConnectionError if there were too many
   */
  recordPing(hasResponded: boolean): void {
    if (!hasResponded) this.recordIdleFrame();
    // The text is known to clients: it makes them ping less often (gRPC's "client-side keepalive").
    if (!this.#pings.allows(this.#clock.now(), hasResponded)) throw excessiveLoadError("too_many_pings");
  }
}

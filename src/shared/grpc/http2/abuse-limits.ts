/** What one client has left of what it may do for nothing. Who has used it up loses the connection. */
import type { Clock } from "../../../environment.ts";
import { tooMuch } from "./errors.ts";
import type { Limits } from "./limits.ts";
import { PingGuard } from "./ping-guard.ts";
import { Budget } from "./token-bucket.ts";

export class Patience {
  readonly #clock: Clock;
  readonly #resets: Budget;
  readonly #idleFrames: Budget;
  readonly #settings: Budget;
  readonly #pings: PingGuard;
  readonly #maxLateResets: number;
  /** Resets that may have crossed the end of their stream on the network. */
  #lateResets = 0;

  constructor(clock: Clock, limits: Limits) {
    const now = clock.now();
    this.#clock = clock;
    this.#resets = new Budget(limits.resets, now);
    this.#idleFrames = new Budget(limits.idleFrames, now);
    this.#settings = new Budget(limits.settings, now);
    this.#pings = new PingGuard(limits);
    this.#maxLateResets = limits.maxConcurrentStreams;
  }

  /** A stream ended by a reset. @throws ConnectionError if there were too many */
  reset(): void {
    if (!this.#resets.spend(this.#clock.now())) throw tooMuch("too many streams were reset");
  }

  /** A stream was served to its end. */
  completed(): void {
    if (this.#lateResets < this.#maxLateResets) this.#lateResets += 1;
  }

  /** A closed stream was reset. One reset per completed stream is free. @throws ConnectionError if there were too many */
  lateReset(): void {
    if (this.#lateResets > 0) this.#lateResets -= 1;
    else this.idleFrame();
  }

  /** A frame came that brings nothing on. @throws ConnectionError if there were too many */
  idleFrame(): void {
    if (!this.#idleFrames.spend(this.#clock.now())) throw tooMuch("too many frames that make no progress");
  }

  /** SETTINGS came. @throws ConnectionError if there were too many */
  settings(): void {
    if (!this.#settings.spend(this.#clock.now())) throw tooMuch("too many SETTINGS");
  }

  /**
   * A ping came: an idle frame, unless something was sent since the one before. Many libraries ask after each answer how
   * long its way was, to find out what the connection can carry.
   * @throws ConnectionError if there were too many
   */
  ping(hasAnswered: boolean): void {
    if (!hasAnswered) this.idleFrame();
    // The text is known to clients: it makes them ping less often (gRPC's "client-side keepalive").
    if (!this.#pings.allows(this.#clock.now(), hasAnswered)) throw tooMuch("too_many_pings");
  }
}

import type { Clock, MemberId } from "../../environment.ts";
import type { Status } from "../consensus/engine.ts";

/**
 * Tracks the last known leader and whether the engine trusts its disk, in order to detect changes in the engine's
 * status. Also holds the status listeners.
 */
export class LeaderTracker {
  readonly #clock: Clock;
  readonly #listeners = new Set<() => void>();
  #leader: MemberId = 0n;
  #leaderlessSince: number;
  #isUntrusted: boolean;

  constructor(clock: Clock, { untrusted }: Status) {
    this.#clock = clock;
    this.#leaderlessSince = clock.now();
    this.#isUntrusted = untrusted;
  }

  get hasLeader(): boolean {
    return this.#leader !== 0n;
  }

  /** Milliseconds since a leader was last known, or 0 while one is known. */
  get leaderlessMs(): number {
    return this.hasLeader ? 0 : this.#clock.now() - this.#leaderlessSince;
  }

  /**
   * Records the current leader. Returns true if it differs from the previous one, including a change to or from no
   * leader.
   */
  leaderChanged({ leader }: Status): boolean {
    if (leader === this.#leader) return false;
    if (leader === 0n) this.#leaderlessSince = this.#clock.now();
    this.#leader = leader;
    return true;
  }

  /** Returns true once, when the engine first trusts the data on this member's disk after an untrusted start. */
  becameTrusted({ untrusted }: Status): boolean {
    if (!this.#isUntrusted || untrusted) return false;
    this.#isUntrusted = false;
    return true;
  }

  /** Registers a status listener. Returns a function that removes it. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  notifyListeners(): void {
    for (const listener of this.#listeners) listener();
  }
}

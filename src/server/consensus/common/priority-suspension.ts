/**
 * Suspends a member's priority after a follower has allowed an election because of its slow link (replica/slow-leader.ts).
 * Such a member keeps up as a follower, so it would otherwise receive the leadership back and lose it at the next large writes.
 * The suspension is not persisted, so a restart ends it.
 */

const FIRST_MS = 60_000;
const GROWTH = 4;
const MAX_MS = FIRST_MS * GROWTH ** 4;
/** A suspension that begins this long after the previous one ended is a first one again. */
const RESET_MS = 24 * 3_600_000;

export class PrioritySuspension {
  #durationMs = FIRST_MS;
  #until = Number.NEGATIVE_INFINITY;

  get durationMs(): number {
    return this.#durationMs;
  }

  isActive(now: number): boolean {
    return now < this.#until;
  }

  /** Begins a longer suspension and returns true, or restarts the active one, because several followers report one fault. */
  begin(now: number): boolean {
    const isNew = !this.isActive(now);
    if (isNew)
      this.#durationMs = now >= this.#until + RESET_MS ? FIRST_MS : Math.min(GROWTH * this.#durationMs, MAX_MS);
    this.#until = now + this.#durationMs;
    return isNew;
  }
}

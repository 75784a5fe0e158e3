import type { Scheduled } from "../../environment.ts";
import type { Ownership } from "./ownership.ts";

/** How many times per TTL the lease is polled. The lease is renewed three times per TTL. */
const POLLS_PER_TTL = 10;

export interface DeadlineEvents {
  /**
   * Called at the start and whenever the deadline changes. The lease is guaranteed to be valid for another
   * `remainingMs`.
   */
  onChange(remainingMs: number): void;
  /** Called once, when the lease has not been renewed and at most the grace period remains. */
  onExpiring(): void;
}

/**
 * Tracks the time until which a lease is guaranteed to be valid. Each renewal extends this deadline, and a graceful
 * shutdown must start before the deadline.
 */
export class Deadline implements Disposable {
  readonly #ownership: Pick<Ownership, "lease" | "clock">;
  readonly #graceMs: number;
  readonly #events: DeadlineEvents;
  #until = Number.NEGATIVE_INFINITY;
  #timer: Scheduled | null = null;

  /** @param graceMs how long before the deadline `onExpiring` is called */
  constructor(ownership: Pick<Ownership, "lease" | "clock">, graceMs: number, events: DeadlineEvents) {
    this.#ownership = ownership;
    this.#graceMs = graceMs;
    this.#events = events;
    this.#poll();
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
  }

  #poll(): void {
    const { lease, clock } = this.#ownership;
    const { heldUntil, ttlMs } = lease;
    const remainingMs = heldUntil - clock.now();
    if (heldUntil !== this.#until) {
      this.#until = heldUntil;
      this.#events.onChange(remainingMs);
    }
    const untilGraceMs = remainingMs - this.#graceMs;
    if (untilGraceMs <= 0) return this.#events.onExpiring();
    this.#timer = clock.after(Math.min(untilGraceMs, ttlMs / POLLS_PER_TTL), () => this.#poll());
  }
}

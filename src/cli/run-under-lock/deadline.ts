import type { Scheduled } from "../../environment.ts";
import type { Ownership } from "./ownership.ts";

/** Looks at a session this often in one time to live: it is renewed three times in that. */
const POLLS_PER_TTL = 10;

export interface DeadlineEvents {
  /** What hangs on the session is held for this long from now on, ms, whatever happens. Told at once, and when it has changed. */
  onChange(remainingMs: number): void;
  /** No renewal has come, and what is left is the time that an orderly end takes. Once. */
  onExpiring(): void;
}

/** The moment up to which a session lives for certain: a renewal moves it, and an orderly end has to begin before. */
export class Deadline implements Disposable {
  readonly #ownership: Pick<Ownership, "lease" | "clock">;
  readonly #graceMs: number;
  readonly #events: DeadlineEvents;
  #until = Number.NEGATIVE_INFINITY;
  #timer: Scheduled | null = null;

  /** @param graceMs how long before the moment to tell that it is near */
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

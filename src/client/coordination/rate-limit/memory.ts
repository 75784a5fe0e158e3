/**
 * What a client remembers of a limiter's single window, so that an admission needs no read. It only saves requests: a
 * transaction checks it (`counts.ts`), and no call is denied by it.
 */

import type { SingleWindow } from "./counts.ts";

/** The most counts that one transaction compares. */
const MAX_COMPARISONS = 16;
/** A client that only writes wins every compare-and-swap. Clients that need one can commit while it reads. */
const ADMISSIONS_PER_READ = 8;
/** The part of `#spread` that remains after each admission. */
const DECAY = 7 / 8;
/** A client that has had no admission in this many windows keeps its `#spread` in the next. */
const STARVED_WINDOWS = 5;

export class WindowMemory {
  readonly #windowMs: number;
  #window: SingleWindow | null = null;
  #endsBy = 0;
  /** The greatest common divisor of the window's counts, and so probably of the costs of all clients. */
  #unit = 0;
  /** The most that other clients have recently added between two of this client's requests. */
  #spread = 0;
  #recalls = 0;
  #windowsSinceCount = 0;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  /** Returns the window to count in, or null if the client should read first. */
  recall(now: number): SingleWindow | null {
    if (now >= this.#endsBy || this.#spread >= 2 * MAX_COMPARISONS * this.#unit) return null;
    return ++this.#recalls % ADMISSIONS_PER_READ === 0 ? null : this.#window;
  }

  /** Returns `count`, and the counts up to `highest` to which other clients may have raised it. */
  likelyCounts(count: number, highest: number): number[] {
    const counts = [count];
    const last = Math.min(highest, count + 3 * this.#spread);
    for (
      let next = count + this.#unit;
      next > count && next <= last && counts.length < MAX_COMPARISONS;
      next += this.#unit
    ) {
      counts.push(next);
    }
    return counts;
  }

  /** Records the window that a response has shown, or null if there was no single window. */
  saw(window: SingleWindow | null, now: number): void {
    const before = this.#window;
    this.#window = window;
    if (window === null) return;
    if (before?.lease === window.lease) this.#spread = Math.max(this.#spread, window.count - before.count);
    else this.#beginWindow(now);
    this.#unit = greatestCommonDivisor(this.#unit, window.count);
  }

  /** Records that this client has added `cost` to `window`. */
  counted(window: SingleWindow, cost: number, now: number): void {
    this.#spread = Math.floor(this.#spread * DECAY);
    this.saw(window, now);
    this.#window = { lease: window.lease, count: window.count + cost };
    this.#unit = greatestCommonDivisor(this.#unit, cost);
    this.#windowsSinceCount = 0;
  }

  #beginWindow(now: number): void {
    [this.#endsBy, this.#unit] = [now + this.#windowMs, 0];
    // Waiting clients wake together. With one comparison each, most conflict and back off, and a slower one can count.
    if (this.#windowsSinceCount++ < STARVED_WINDOWS) this.#spread = 0;
  }
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}

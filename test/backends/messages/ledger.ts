/** Tracks which numbered messages were sent, confirmed and handled. */
import assert from "node:assert/strict";

export interface SoakReport {
  readonly sent: number;
  readonly confirmed: number;
  /** The number of distinct messages handled, including unconfirmed ones that were stored. */
  readonly handled: number;
  readonly duplicates: number;
  /** The number of messages that were confirmed but not handled. */
  readonly missing: number;
}

export class Ledger {
  readonly #handled = new Set<number>();
  readonly #missing = new Set<number>();
  readonly #counts = { sent: 0, confirmed: 0, duplicates: 0 };

  get report(): SoakReport {
    return { ...this.#counts, handled: this.#handled.size, missing: this.#missing.size };
  }

  /** Returns the number of the next message to send. */
  next(): number {
    return this.#counts.sent++;
  }

  confirm(value: number): void {
    this.#counts.confirmed++;
    if (!this.#handled.has(value)) this.#missing.add(value);
  }

  handle(value: number): void {
    assert.ok(Number.isInteger(value) && value >= 0 && value < this.#counts.sent, `message ${value} was never sent`);
    if (this.#handled.has(value)) this.#counts.duplicates++;
    this.#handled.add(value);
    this.#missing.delete(value);
  }
}

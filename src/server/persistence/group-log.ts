/**
 * Tracks the index and epoch of each entry in one group's log, without the data. Epochs are run-length encoded, so the
 * structure stays small however long the log is.
 *
 *     before   first                     last
 *       |--------|---- epoch 3 ----|-- 5 --|      before = first - 1: its position is known, but it is not in the log
 */

import { InvariantViolation } from "../../errors.ts";
import type { Position } from "../consensus/engine.ts";

interface Run {
  /** Index of the first entry of this epoch. */
  readonly from: number;
  readonly epoch: number;
}

export class GroupLog {
  /** Position just before the first entry. The epoch is null if it is unknown. */
  #beforeIndex: number;
  #beforeEpoch: number | null;
  #lastIndex: number;
  readonly #runs: Run[] = [];

  /** Creates an empty log that starts after the position `before`. */
  constructor(before: Position) {
    this.#beforeIndex = before.index;
    this.#beforeEpoch = before.epoch;
    this.#lastIndex = before.index;
  }

  /** Index of the first entry, or of the next one if the log is empty. */
  get firstIndex(): number {
    return this.#beforeIndex + 1;
  }

  get lastIndex(): number {
    return this.#lastIndex;
  }

  /** Position of the last entry. Its epoch is 0 if it is unknown. */
  get last(): Position {
    return { index: this.#lastIndex, epoch: this.epochAt(this.#lastIndex) ?? 0 };
  }

  /** Returns the epoch at `index`, or null if it is unknown or the index is outside `firstIndex - 1` to `lastIndex`. */
  epochAt(index: number): number | null {
    if (index === this.#beforeIndex) return this.#beforeEpoch;
    if (index < this.#beforeIndex || index > this.#lastIndex) return null;
    for (let at = this.#runs.length - 1; at >= 0; at--) {
      const run = this.#runs[at];
      if (run !== undefined && run.from <= index) return run.epoch;
    }
    return null;
  }

  contains(position: Position): boolean {
    return this.epochAt(position.index) === position.epoch;
  }

  append(position: Position): void {
    const { index, epoch } = position;
    if (index !== this.#lastIndex + 1)
      throw new InvariantViolation(`entry ${index} does not follow entry ${this.#lastIndex}`);
    if (this.#runs.at(-1)?.epoch !== epoch) this.#runs.push({ from: index, epoch });
    this.#lastIndex = index;
  }

  /** Drops all entries from this index on. */
  truncate(from: number): void {
    if (from > this.#lastIndex) return;
    if (from <= this.#beforeIndex) {
      this.#beforeIndex = from - 1;
      this.#beforeEpoch = from === 1 ? 0 : null;
    }
    this.#lastIndex = from - 1;
    while ((this.#runs.at(-1)?.from ?? 0) >= from) this.#runs.pop();
  }

  /** Drops all entries and restarts the log after the position `before`. */
  reset(before: Position): void {
    this.#runs.length = 0;
    this.#beforeIndex = before.index;
    this.#beforeEpoch = before.epoch;
    this.#lastIndex = before.index;
  }

  /** Drops the entries up to and including `upTo`, which must not be past the last entry. */
  forget(upTo: number): void {
    if (upTo <= this.#beforeIndex) return;
    const epoch = this.epochAt(upTo);
    if (epoch === null) throw new InvariantViolation(`cannot forget up to ${upTo}: the log ends at ${this.#lastIndex}`);
    this.#beforeIndex = upTo;
    this.#beforeEpoch = epoch;
    while ((this.#runs[1]?.from ?? Number.POSITIVE_INFINITY) <= upTo + 1) this.#runs.shift();
    if (this.#lastIndex === upTo) this.#runs.length = 0;
  }
}

import { type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";

/** Options for ramping up traffic to a new instance. */
export interface SlowStartOptions {
  /** Time until a new instance reaches its full weight. Default 30,000 ms. */
  readonly windowMs?: number;
  /** The fraction of its weight that a new instance starts with. Default 0.1. */
  readonly leastPart?: number;
}

export const SLOW_START: Spec<SlowStartOptions> = {
  windowMs: is.positiveLimit,
  leastPart: is.numeric("a number above 0, at most 1", (part) => part > 0 && part <= 1),
};

/** Ramps up the weight of new instances, whose caches are cold and whose code is not yet JIT-compiled. */
export class SlowStart<Slot> {
  readonly #windowMs: number;
  readonly #leastPart: number;
  readonly #joinedAt = new Map<Slot, number>();

  constructor({ windowMs = 30_000, leastPart = 0.1 }: SlowStartOptions) {
    this.#windowMs = windowMs;
    this.#leastPart = leastPart;
  }

  add(slot: Slot, now: number): void {
    this.#joinedAt.set(slot, now);
  }

  remove(slot: Slot): void {
    this.#joinedAt.delete(slot);
  }

  /** Returns the fraction of its weight that the instance currently gets, from `leastPart` to 1. */
  weightFactor(slot: Slot, now: number): number {
    const joinedAt = this.#joinedAt.get(slot);
    if (joinedAt === undefined) return 1;
    const part = (now - joinedAt) / this.#windowMs;
    if (part < 1) return Math.max(this.#leastPart, part);
    this.#joinedAt.delete(slot);
    return 1;
  }
}

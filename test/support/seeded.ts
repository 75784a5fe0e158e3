/** A seeded random number generator. A chaos run prints its seed, so that it can be reproduced. */
import { randomInt } from "node:crypto";

export interface Seeded {
  readonly seed: number;
  /** Returns an integer from 0 up to but not including `limit`. */
  below(limit: number): number;
  pick<T>(choices: readonly T[]): T;
}

/**
 * Creates a Mulberry32 generator. The seed defaults to QUORATE_CHAOS_SEED. If that is unset, it is 1 in CI and random
 * elsewhere.
 */
export function seeded(seed: number = seedFromEnvironment()): Seeded {
  let state = seed >>> 0;
  const below = (limit: number): number => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32) * limit);
  };
  return { seed, below, pick: <T>(choices: readonly T[]) => choices[below(choices.length)] as T };
}

function seedFromEnvironment(): number {
  const text = process.env["QUORATE_CHAOS_SEED"] ?? (process.env["CI"] === "true" ? "1" : undefined);
  if (text === undefined) return randomInt(2 ** 31);
  const seed = Number(text);
  if (!Number.isSafeInteger(seed) || seed < 0) {
    throw new Error(`QUORATE_CHAOS_SEED is "${text}": use a non-negative integer`);
  }
  return seed;
}

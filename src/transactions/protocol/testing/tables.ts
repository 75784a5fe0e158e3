/** Interns recurring values as numbers, so that a global state is a short array of numbers. */
import type { Envelope, Process } from "./process.ts";

/** Assigns a number to each distinct value. Two values are equal if their JSON is equal. */
export class Interned<Value> {
  readonly values: Value[] = [];
  readonly #numbers = new Map<string, number>();

  numberOf(value: Value): number {
    const key = JSON.stringify(value);
    const known = this.#numbers.get(key);
    if (known !== undefined) return known;
    if (this.values.length > 0xffff) throw new Error(`more than ${0xffff} distinct values, including ${key}`);
    this.#numbers.set(key, this.values.length);
    return this.values.push(value) - 1;
  }

  at(number: number): Value {
    return this.values[number] as Value;
  }
}

export type Processes = Interned<Process>;
export type Envelopes = Interned<Envelope>;

/** A growable array of 32-bit integers. The state graph of a run can contain tens of millions of them. */
export class Int32List {
  #array = new Int32Array(1 << 16);
  length = 0;

  push(value: number): void {
    if (this.length === this.#array.length) {
      const larger = new Int32Array(2 * this.length);
      larger.set(this.#array);
      this.#array = larger;
    }
    this.#array[this.length++] = value;
  }

  at(index: number): number {
    return this.#array[index] as number;
  }
}

/**
 * The clock of exhaustive runs. Time never advances, and a state records only which timers are set, so it is identical
 * regardless of when it is reached.
 */
export const clock = { now: 0, resendDue: 1, limitDue: 2 } as const;

export function normalizeTimers(process: Process): Process {
  const { state } = process;
  if (state === null) return process;
  const resendAt = state.resendAt === null ? null : clock.resendDue;
  const limitAt = state.limitAt === null ? null : clock.limitDue;
  return { ...process, state: { ...state, resendAt, limitAt } };
}
